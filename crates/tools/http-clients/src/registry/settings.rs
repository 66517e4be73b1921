//! Address and credentials of the schema registry.

use strom_kafka_client::Properties;

use crate::RestClient;

const URL: &str = "schema.registry.url";
const CREDENTIALS_SOURCE: &str = "basic.auth.credentials.source";
/// Confluent's clients have used both names.
const USER_INFO: [&str; 2] = ["basic.auth.user.info", "schema.registry.basic.auth.user.info"];

#[derive(Clone, Debug)]
pub struct SchemaRegistry {
    pub(super) client: RestClient,
}

impl SchemaRegistry {
    /// Uses `url`, or `schema.registry.url` from the properties. The properties have the same names as in Confluent's
    /// clients. Returns `None` if no URL is set.
    pub fn of(url: Option<&str>, properties: &Properties) -> Result<Option<Self>, String> {
        let Some(urls) = url.or(properties.get(URL)) else {
            return Ok(None);
        };
        if properties.get(CREDENTIALS_SOURCE) == Some("SASL_INHERIT") {
            return Err(format!(
                "{CREDENTIALS_SOURCE}=SASL_INHERIT is not supported, because the console has no user of its own; \
                 set {} instead",
                USER_INFO[0]
            ));
        }
        let user = USER_INFO.iter().find_map(|key| properties.get(key));
        let client = RestClient::of(urls, user, properties, &properties.under("schema.registry."));
        let client = client.map_err(|error| format!("schema registry: {error}"))?;
        Ok(client.map(|client| SchemaRegistry { client }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn registry(url: Option<&str>, text: &str) -> Result<Option<SchemaRegistry>, String> {
        SchemaRegistry::of(url, &Properties::parse(text))
    }

    #[test]
    fn properties_of_confluent_clients_are_supported() {
        let text = "schema.registry.url=http://one.example/sr/, http://[::1]:8081\nbasic.auth.credentials.source=USER_INFO\n\
                    basic.auth.user.info=ann:pass:word\n";
        let found = registry(None, text).unwrap().unwrap();
        assert!(format!("{found:?}").contains(r#"["http://one.example/sr", "http://[::1]:8081"]"#));
        assert!(registry(None, "security.protocol=PLAINTEXT").unwrap().is_none());
    }

    #[test]
    fn invalid_settings_are_rejected() {
        for (url, text, reason) in [
            (
                "127.0.0.1:8081",
                "",
                "schema registry: 127.0.0.1:8081: expected http://HOST:PORT",
            ),
            ("ftp://127.0.0.1", "", "expected http://HOST:PORT"),
            (
                "http://127.0.0.1",
                "basic.auth.credentials.source=SASL_INHERIT",
                "SASL_INHERIT",
            ),
            (
                "https://127.0.0.1",
                "schema.registry.ssl.truststore.location=/nowhere/ca.pem",
                "/nowhere/ca.pem",
            ),
        ] {
            let error = registry(Some(url), text).unwrap_err();
            assert!(error.contains(reason), "{url}: {error}");
        }
    }
}
