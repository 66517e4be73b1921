//! Combines the options of the object store with the environment, which has the credentials.

use strom_config::{ConfigError, ObjectStoreService};
use thiserror::Error;

/// The messages name the key, and never contain secrets.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum SettingsError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("strom.object.store.options: az:// addresses need azure_storage_account_name=NAME")]
    NoAccount,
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
    let has_account = settings
        .iter()
        .any(|(name, _)| name == "azure_storage_account_name");
    if service == ObjectStoreService::AzureBlobStorage && !has_account {
        return Err(SettingsError::NoAccount);
    }
    Ok(settings)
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
            Err(SettingsError::NoAccount)
        );
        let account = owned([("AZURE_STORAGE_ACCOUNT_NAME", "a")]);
        assert!(client_settings(service, Vec::new(), account).is_ok());
    }
}
