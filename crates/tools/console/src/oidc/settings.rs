//! The configuration of the identity provider.

use std::sync::Arc;

use http::Uri;
use http::uri::Scheme;
use rustls::ClientConfig;
use strom_kafka_client::Properties;

const PREFIX: &str = "oidc.";
const ISSUER: &str = "oidc.issuer";
const CLIENT_ID: &str = "oidc.client.id";
const CLIENT_SECRET: &str = "oidc.client.secret";
const REDIRECT_URL: &str = "oidc.redirect.url";
const SCOPE: &str = "oidc.scope";
const CLUSTER_TOKEN: &str = "oidc.cluster.token";
const PARAMETERS: &str = "oidc.authorization.parameters";

const DEFAULT_SCOPE: &str = "openid profile email";
const LOCAL_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "[::1]"];

/// The token that clusters get from the console.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClusterToken {
    Access,
    /// For providers whose access tokens only they can read, such as Google.
    Id,
}

#[derive(Clone)]
pub struct OidcConfig {
    pub(super) issuer: String,
    pub(super) client_id: String,
    /// `None` for a client that the provider has registered as public.
    pub(super) client_secret: Option<String>,
    pub(super) scope: String,
    pub(super) cluster_token: ClusterToken,
    /// Additional parameters of the login page, as a query string.
    pub(super) parameters: Option<String>,
    /// The address of the console, to which the provider returns users after the login.
    pub(super) redirect_url: String,
    /// The attributes of cookies that all pages of the console share.
    pub(super) cookie_attributes: String,
    pub(super) tls: Arc<ClientConfig>,
}

impl std::fmt::Debug for OidcConfig {
    /// Without the secret.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OidcConfig")
            .field("issuer", &self.issuer)
            .field("client_id", &self.client_id)
            .finish_non_exhaustive()
    }
}

impl OidcConfig {
    /// `client_secret` applies if the properties contain none.
    pub fn of(properties: &Properties, client_secret: Option<String>) -> Result<Self, String> {
        let set = |key: &str| {
            properties
                .get(key)
                .map(str::trim)
                .filter(|value| !value.is_empty())
        };
        let required = |key: &str| set(key).ok_or_else(|| format!("{key} is missing"));
        let issuer = required(ISSUER)?;
        web_address(issuer).map_err(|problem| format!("{ISSUER}={issuer}: {problem}"))?;
        let redirect_url = required(REDIRECT_URL)?;
        let console = console_address(redirect_url)
            .map_err(|problem| format!("{REDIRECT_URL}={redirect_url}: {problem}"))?;
        let is_https = console.scheme() == Some(&Scheme::HTTPS);
        let secure = if is_https { "; Secure" } else { "" };
        Ok(OidcConfig {
            issuer: issuer.to_owned(),
            client_id: required(CLIENT_ID)?.to_owned(),
            client_secret: set(CLIENT_SECRET).map(str::to_owned).or(client_secret),
            scope: set(SCOPE).unwrap_or(DEFAULT_SCOPE).to_owned(),
            cluster_token: match set(CLUSTER_TOKEN) {
                None | Some("access_token") => ClusterToken::Access,
                Some("id_token") => ClusterToken::Id,
                Some(other) => {
                    return Err(format!(
                        "{CLUSTER_TOKEN}={other}: expected access_token or id_token"
                    ));
                }
            },
            parameters: set(PARAMETERS).map(str::to_owned),
            redirect_url: redirect_url.to_owned(),
            cookie_attributes: format!("; Path={}{secure}", console.path()),
            tls: Arc::clone(properties.under(PREFIX).tls()?.config()),
        })
    }

    /// Whether browsers reach the console with TLS: its own, or that of a proxy.
    pub(crate) fn returns_to_https(&self) -> bool {
        web_address(&self.redirect_url).is_ok_and(|address| address.scheme() == Some(&Scheme::HTTPS))
    }

    /// The provider's host, for users.
    pub(super) fn provider_name(&self) -> String {
        let host = self.issuer.parse::<Uri>().ok();
        let host = host.and_then(|issuer| issuer.host().map(str::to_owned));
        host.unwrap_or_else(|| self.issuer.clone())
    }
}

fn web_address(text: &str) -> Result<Uri, &'static str> {
    let address: Uri = text.parse().map_err(|_| "it is not a URL")?;
    match address.scheme_str() {
        Some("http" | "https") if address.host().is_some() => Ok(address),
        _ => Err("it must start with https:// or http://"),
    }
}

/// Without TLS, others in the network could take over the sessions of users.
fn console_address(text: &str) -> Result<Uri, &'static str> {
    let address = web_address(text)?;
    let is_local = address.host().is_some_and(|host| LOCAL_HOSTS.contains(&host));
    if address.scheme() != Some(&Scheme::HTTPS) && !is_local {
        return Err("it must start with https://, unless the console only serves this machine");
    }
    if !text.ends_with('/') || text.contains(['?', '#']) {
        return Err("it must be the address of the console, and end with /");
    }
    Ok(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUIRED: &str = "oidc.issuer=https://idp.example/realms/a\noidc.client.id=console\n";

    fn config(more: &str) -> Result<OidcConfig, String> {
        OidcConfig::of(&Properties::parse(&format!("{REQUIRED}{more}")), None)
    }

    #[test]
    fn cookies_apply_to_all_pages_of_the_console() {
        let attributes = |url: &str| {
            config(&format!("oidc.redirect.url={url}\n"))
                .unwrap()
                .cookie_attributes
        };
        assert_eq!(
            attributes("https://kafka.example/strom/"),
            "; Path=/strom/; Secure"
        );
        assert_eq!(attributes("http://localhost:8080/"), "; Path=/");
    }

    #[test]
    fn secrets_are_not_logged() {
        let url = "oidc.redirect.url=https://kafka.example/\n";
        let found = config(&format!("{url}oidc.client.secret=hidden\n")).unwrap();
        assert_eq!(found.client_secret.as_deref(), Some("hidden"));
        assert!(!format!("{found:?}").contains("hidden"));
        let properties = Properties::parse(&format!("{REQUIRED}{url}"));
        let found = OidcConfig::of(&properties, Some("from the environment".to_owned())).unwrap();
        assert_eq!(found.client_secret.as_deref(), Some("from the environment"));
        assert_eq!(found.provider_name(), "idp.example");
    }

    #[test]
    fn invalid_settings_are_rejected() {
        for (more, reason) in [
            ("", "oidc.redirect.url is missing"),
            (
                "oidc.redirect.url=http://kafka.example/",
                "must start with https://",
            ),
            ("oidc.redirect.url=https://kafka.example", "end with /"),
            ("oidc.redirect.url=https://kafka.example/?a=b", "end with /"),
            ("oidc.redirect.url=https://kafka.example/#/", "end with /"),
            ("oidc.redirect.url=kafka.example", "must start with https://"),
            (
                "oidc.issuer=idp.example",
                "oidc.issuer=idp.example: it must start",
            ),
            (
                "oidc.redirect.url=https://kafka.example/\noidc.cluster.token=refresh_token",
                "expected access_token or id_token",
            ),
            (
                "oidc.redirect.url=https://kafka.example/\noidc.ssl.truststore.location=/nowhere/ca.pem",
                "/nowhere/ca.pem",
            ),
        ] {
            let error = config(more).unwrap_err();
            assert!(error.contains(reason), "{more}: {error}");
        }
    }
}
