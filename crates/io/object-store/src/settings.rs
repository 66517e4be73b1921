//! Combines the options of the object store with the environment, which has the credentials.

use http::Uri;
use strom_config::{ConfigError, ObjectStoreService};
use thiserror::Error;

/// Variables with credentials that the providers' own tools read and `object_store` does not, and what to use instead.
const IGNORED_VARIABLES: &[(&str, &str)] = &[
    ("AWS_PROFILE", AWS_KEYS),
    ("AWS_DEFAULT_PROFILE", AWS_KEYS),
    ("AWS_CONFIG_FILE", AWS_KEYS),
    ("AWS_SHARED_CREDENTIALS_FILE", AWS_KEYS),
    (
        "AWS_CONTAINER_AUTHORIZATION_TOKEN",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    ),
    (
        "AZURE_STORAGE_CONNECTION_STRING",
        "AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY",
    ),
    ("AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"),
    ("AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"),
    ("AZURE_CLIENT_CERTIFICATE_PATH", "AZURE_CLIENT_SECRET"),
    ("GOOGLE_CREDENTIALS", "GOOGLE_APPLICATION_CREDENTIALS"),
    ("GOOGLE_OAUTH_ACCESS_TOKEN", "GOOGLE_BEARER_TOKEN"),
];
const AWS_KEYS: &str = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

/// The messages name the key, and never contain secrets.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum SettingsError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("strom.object.store.options: az:// addresses need azure_storage_account_name=NAME{hint}")]
    NoAccount { hint: String },
    /// The client would silently ignore a setting, or the bucket.
    #[error("strom.object.store.options: {0}")]
    Conflict(String),
    /// The credentials in the environment are incomplete or unreadable, or there are no CA certificates.
    #[error("strom.object.store.url: cannot use {url}: {cause}")]
    Client { url: String, cause: String },
}

/// The settings of a service's client: what the environment has, overridden by the options.
pub(crate) fn client_settings(
    service: ObjectStoreService,
    options: Vec<(String, String)>,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<Vec<(String, String)>, SettingsError> {
    let is_for_service = |name: &str| match service {
        ObjectStoreService::S3 => name.starts_with("AWS_"),
        ObjectStoreService::GoogleCloudStorage => name.starts_with("GOOGLE_"),
        // Azure's App Service has a variable without the usual start.
        ObjectStoreService::AzureBlobStorage => name.starts_with("AZURE_") || name == "IDENTITY_ENDPOINT",
    };
    let variables = environment.into_iter().filter(|(name, _)| is_for_service(name));
    let variables = variables.map(|(name, value)| (name.to_ascii_lowercase(), value));
    let options = options.into_iter().map(|(name, value)| match name.as_str() {
        // Otherwise, the environment variable AWS_ENDPOINT_URL_S3 would take precedence.
        "aws_endpoint" => ("aws_endpoint_url_s3".to_owned(), value),
        _ => (name, value),
    });
    let settings: Vec<(String, String)> = variables.chain(options).collect();
    let has_account = value(&settings, "azure_storage_account_name").is_some();
    if service == ObjectStoreService::AzureBlobStorage && !has_account {
        let hint = credentials_hint(&settings);
        return Err(SettingsError::NoAccount { hint });
    }
    Ok(settings)
}

/// The last value counts, as in the client. An empty variable counts as not set.
fn value<'a>(settings: &'a [(String, String)], name: &str) -> Option<&'a str> {
    let (_, value) = settings.iter().rfind(|(of, _)| of.eq_ignore_ascii_case(name))?;
    (!value.is_empty()).then_some(value.as_str())
}

fn is_on(settings: &[(String, String)], name: &str) -> bool {
    value(settings, name).is_some_and(is_true)
}

/// Reads a switch as the client does.
pub(crate) fn is_true(value: &str) -> bool {
    ["1", "true", "on", "yes", "y"].contains(&value.to_ascii_lowercase().as_str())
}

/// Sentences to append to an error, about variables that are set and have no effect. Empty if there are none.
pub(crate) fn credentials_hint(settings: &[(String, String)]) -> String {
    let mut hint = String::new();
    for (name, instead) in IGNORED_VARIABLES {
        if value(settings, name).is_some() {
            hint.push_str(&format!(". Strom ignores {name}: use {instead}"));
        }
    }
    hint
}

/// Whether a listing can start after a name. S3's directory buckets and Azure's emulator do not support it.
pub(crate) fn can_seek(settings: &[(String, String)], bucket: &str) -> bool {
    let may_be_emulator = is_on(settings, "azure_storage_use_emulator")
        || value(settings, "azure_storage_endpoint").is_some()
        || value(settings, "azure_endpoint").is_some();
    !may_be_emulator && !is_on(settings, "aws_s3_express") && !bucket.ends_with("--x-s3")
}

/// Refuses settings of S3 that the client would silently ignore. The options alone do not show this, because the
/// environment can complete them.
pub(crate) fn check_conflicts(settings: &[(String, String)], bucket: &str) -> Result<(), SettingsError> {
    let conflict = |problem: &str| Err(SettingsError::Conflict(problem.to_owned()));
    let encryption = value(settings, "aws_server_side_encryption");
    if value(settings, "aws_sse_kms_key_id").is_some() && matches!(encryption, None | Some("sse-c")) {
        return conflict("aws_sse_kms_key_id has no effect without aws_server_side_encryption=aws:kms");
    }
    if value(settings, "aws_sse_customer_key_base64").is_some() && encryption != Some("sse-c") {
        return conflict(
            "AWS_SSE_CUSTOMER_KEY_BASE64 has no effect without aws_server_side_encryption=sse-c",
        );
    }
    let endpoints = ["aws_endpoint_url_s3", "aws_endpoint_url", "aws_endpoint"];
    let endpoint = endpoints.into_iter().find_map(|name| value(settings, name));
    if is_on(settings, "aws_virtual_hosted_style_request")
        && endpoint.is_some_and(|endpoint| !names_bucket(endpoint, bucket))
    {
        return conflict(&format!(
            "with aws_virtual_hosted_style_request=true, aws_endpoint must contain the bucket, as in \
             https://{bucket}.s3.example.com"
        ));
    }
    Ok(())
}

/// Whether requests to this endpoint reach the bucket, if nothing is added to it.
fn names_bucket(endpoint: &str, bucket: &str) -> bool {
    endpoint.parse::<Uri>().is_ok_and(|uri| {
        let host = format!("{}.", uri.host().unwrap_or_default()).to_ascii_lowercase();
        // An access point of S3 belongs to one bucket, and has a name of its own.
        host.starts_with(&format!("{}.", bucket.to_ascii_lowercase()))
            || host.contains("accesspoint.")
            || uri.path().split('/').any(|part| part == bucket)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owned<const N: usize>(pairs: [(&str, &str); N]) -> Vec<(String, String)> {
        pairs
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into()
    }

    #[test]
    fn options_override_the_environment() {
        let environment = owned([("AWS_REGION", "a"), ("AWS_ROLE_ARN", "r"), ("HOME", "/root")]);
        let settings = client_settings(ObjectStoreService::S3, owned([("aws_region", "b")]), environment);
        let expected = owned([("aws_region", "a"), ("aws_role_arn", "r"), ("aws_region", "b")]);
        assert_eq!(settings, Ok(expected));
    }

    #[test]
    fn azure_needs_an_account() {
        let service = ObjectStoreService::AzureBlobStorage;
        assert_eq!(
            client_settings(service, Vec::new(), []),
            Err(SettingsError::NoAccount { hint: String::new() })
        );
        let ignored = owned([("AZURE_STORAGE_CONNECTION_STRING", "hunter2")]);
        let error = client_settings(service, Vec::new(), ignored)
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("ignores AZURE_STORAGE_CONNECTION_STRING"),
            "{error}"
        );
        assert!(!error.contains("hunter2"), "{error}");
        let account = owned([("AZURE_STORAGE_ACCOUNT_NAME", "a")]);
        assert!(client_settings(service, Vec::new(), account).is_ok());
    }
}
