//! The address and the options of the object store. Errors name the key, and never contain a password.

use std::fmt;
use std::path::PathBuf;

use http::Uri;

use crate::effective::Effective;
use crate::error::ConfigError;

pub(crate) const URL: &str = "strom.object.store.url";
pub(crate) const OPTIONS: &str = "strom.object.store.options";
const RESTORE_FROM: &str = "strom.restore.from";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ObjectStoreService {
    /// Amazon S3, and other services with its protocol.
    S3,
    GoogleCloudStorage,
    AzureBlobStorage,
}

/// The value of `strom.object.store.url`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ObjectStoreUrl {
    Bucket {
        service: ObjectStoreService,
        bucket: String,
        /// Without a slash at either end. Can be empty.
        prefix: String,
    },
    Folder(PathBuf),
}

impl fmt::Display for ObjectStoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ObjectStoreUrl::Bucket {
                service,
                bucket,
                prefix,
            } => {
                let slash = if prefix.is_empty() { "" } else { "/" };
                write!(f, "{}://{bucket}{slash}{prefix}", service.scheme())
            }
            ObjectStoreUrl::Folder(path) => write!(f, "file://{}", path.display()),
        }
    }
}

impl ObjectStoreUrl {
    pub fn parse(url: &str) -> Result<Self, ConfigError> {
        Self::parse_value(URL, url)
    }

    /// The same for another key or option, which errors name.
    pub fn parse_value(name: &str, url: &str) -> Result<Self, ConfigError> {
        let invalid = |problem: &str| {
            Err(ConfigError::Conflict(format!(
                "{name} {problem}. Use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///FOLDER"
            )))
        };
        if url.contains(['@', '?', '#']) {
            return invalid(
                "must not contain @, ? or #. Credentials come from the environment or workload identity",
            );
        }
        let Some((scheme, rest)) = url.split_once("://") else {
            return invalid(&format!("is not an address: {url:?}"));
        };
        let service = match scheme {
            "file" if rest.starts_with('/') => return Ok(ObjectStoreUrl::Folder(rest.into())),
            "file" => return invalid(&format!("needs an absolute path: {url:?}")),
            "s3" => ObjectStoreService::S3,
            "gs" => ObjectStoreService::GoogleCloudStorage,
            "az" => ObjectStoreService::AzureBlobStorage,
            _ => return invalid(&format!("has an unknown scheme: {url:?}")),
        };
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let prefix = prefix.strip_suffix('/').unwrap_or(prefix);
        if !is_name(bucket) {
            return invalid(&format!("has an invalid bucket name: {url:?}"));
        }
        if !prefix.is_empty() && !prefix.split('/').all(is_name) {
            return invalid(&format!("has an invalid prefix: {url:?}"));
        }
        Ok(ObjectStoreUrl::Bucket {
            service,
            bucket: bucket.to_owned(),
            prefix: prefix.to_owned(),
        })
    }

    /// Parses the elements of `strom.object.store.options` into names and values.
    pub fn parse_options(&self, options: &[String]) -> Result<Vec<(String, String)>, ConfigError> {
        match self {
            ObjectStoreUrl::Bucket { service, .. } => {
                let options = options.iter().enumerate();
                options
                    .map(|(index, option)| service.parse_option(index, option))
                    .collect()
            }
            ObjectStoreUrl::Folder(_) if options.is_empty() => Ok(Vec::new()),
            ObjectStoreUrl::Folder(_) => {
                let problem = format!("{OPTIONS}: there are no options for file:// addresses");
                Err(ConfigError::Conflict(problem))
            }
        }
    }
}

/// A bucket, or a folder in it. All services accept these characters as they are.
fn is_name(name: &str) -> bool {
    let is_valid = |c: char| c.is_ascii_alphanumeric() || ['-', '.', '_'].contains(&c);
    !["", ".", ".."].contains(&name) && name.chars().all(is_valid)
}

#[derive(Clone, Copy)]
enum OptionKind {
    Text,
    /// `true` or `false`.
    Switch,
    /// `http://…` or `https://…`.
    Address,
}

impl ObjectStoreService {
    const fn scheme(self) -> &'static str {
        match self {
            ObjectStoreService::S3 => "s3",
            ObjectStoreService::GoogleCloudStorage => "gs",
            ObjectStoreService::AzureBlobStorage => "az",
        }
    }

    /// The names are those of the crate `object_store`. Credentials are missing on purpose.
    const fn options(self) -> &'static [(&'static str, OptionKind)] {
        match self {
            ObjectStoreService::S3 => &[
                ("aws_endpoint", OptionKind::Address),
                ("aws_region", OptionKind::Text),
                ("aws_allow_http", OptionKind::Switch),
                ("aws_virtual_hosted_style_request", OptionKind::Switch),
                ("aws_server_side_encryption", OptionKind::Text),
                ("aws_sse_kms_key_id", OptionKind::Text),
                ("aws_sse_bucket_key_enabled", OptionKind::Switch),
                ("aws_checksum_algorithm", OptionKind::Text),
                ("aws_unsigned_payload", OptionKind::Switch),
                ("aws_request_payer", OptionKind::Switch),
            ],
            ObjectStoreService::GoogleCloudStorage => &[("google_base_url", OptionKind::Address)],
            ObjectStoreService::AzureBlobStorage => &[
                ("azure_storage_account_name", OptionKind::Text),
                ("azure_storage_endpoint", OptionKind::Address),
                ("azure_allow_http", OptionKind::Switch),
            ],
        }
    }

    fn parse_option(self, index: usize, option: &str) -> Result<(String, String), ConfigError> {
        let invalid = |problem: String| Err(ConfigError::Conflict(format!("{OPTIONS}: {problem}")));
        let Some((name, value)) = option.split_once('=') else {
            // It is not shown, since it may be a password.
            return invalid(format!("element {} does not have the form NAME=VALUE", index + 1));
        };
        let known = self.options();
        let Some((_, kind)) = known.iter().find(|(known, _)| *known == name) else {
            let credentials = ["secret", "key", "token", "password", "credential"];
            if credentials.iter().any(|word| name.contains(word)) {
                let variable = name.to_ascii_uppercase();
                return invalid(format!(
                    "{name} does not belong here, because this key is not secret. Set the environment variable \
                     {variable}, or use workload identity"
                ));
            }
            let known: Vec<&str> = known.iter().map(|(known, _)| *known).collect();
            return invalid(format!(
                "{name} is unknown. The options for {}:// addresses are {}",
                self.scheme(),
                known.join(", ")
            ));
        };
        match kind.demand(value) {
            Some(demand) => invalid(format!("{name} must {demand}, not {value:?}")),
            None => Ok((name.to_owned(), value.to_owned())),
        }
    }
}

impl OptionKind {
    /// What the value has to be, if it is invalid.
    fn demand(self, value: &str) -> Option<&'static str> {
        let is_address = || {
            let uri = value.parse::<Uri>().ok();
            uri.is_some_and(|uri| uri.host().is_some() && matches!(uri.scheme_str(), Some("http" | "https")))
        };
        match self {
            OptionKind::Text if value.is_empty() => Some("not be empty"),
            OptionKind::Switch if !["true", "false"].contains(&value) => Some("be true or false"),
            OptionKind::Address if !is_address() => Some("be an http:// or https:// address"),
            _ => None,
        }
    }
}

/// The mistake in a node's static configuration, if any, with its key. Addresses and options are checked before they are
/// logged, because a mistake may be a password.
pub(crate) fn mistake(broker: Effective<'_>) -> Option<(&'static str, ConfigError)> {
    let restore_from = broker.text(RESTORE_FROM);
    if let Some(Err(error)) = restore_from.map(|url| ObjectStoreUrl::parse_value(RESTORE_FROM, &url)) {
        return Some((RESTORE_FROM, error));
    }
    match ObjectStoreUrl::parse(&broker.text(URL)?) {
        Ok(url) => Some((OPTIONS, url.parse_options(&broker.list(OPTIONS)).err()?)),
        Err(error) => Some((URL, error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layers::{BrokerLayers, ConfigMap};

    #[test]
    fn addresses_are_parsed() {
        for (url, shown) in [
            ("s3://logs", "s3://logs"),
            ("s3://logs/", "s3://logs"),
            ("s3://my.logs-1/a/b/", "s3://my.logs-1/a/b"),
            ("gs://logs/strom", "gs://logs/strom"),
            ("az://logs/strom", "az://logs/strom"),
            ("file:///data/a bucket", "file:///data/a bucket"),
        ] {
            assert_eq!(ObjectStoreUrl::parse(url).unwrap().to_string(), shown);
        }
    }

    #[test]
    fn invalid_addresses_get_an_explanation() {
        for (url, hint) in [
            ("", "is not an address: \"\""),
            ("s3:/logs", "is not an address"),
            ("s3://", "bucket name"),
            ("s3:///logs", "bucket name"),
            ("s3://lögs/a", "bucket name"),
            ("s3://logs/a//b", "prefix"),
            ("s3://logs/../b", "prefix"),
            ("ftp://logs", "unknown scheme"),
            ("S3://logs", "unknown scheme"),
            ("file://data", "absolute path"),
        ] {
            let error = ObjectStoreUrl::parse(url).unwrap_err().to_string();
            assert!(error.starts_with("strom.object.store.url "), "{error}");
            assert!(
                error.contains(hint) && error.contains("s3://BUCKET/PREFIX"),
                "{error}"
            );
        }
    }

    fn found(url: &str, options: &str) -> String {
        let own = [(URL, url), (OPTIONS, options)].map(|(name, value)| (name.to_owned(), value.to_owned()));
        let own = ConfigMap::from(own);
        let found = mistake(Effective::broker(BrokerLayers::of_static(&own)));
        found.map(|(_, error)| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn invalid_options_get_an_explanation() {
        for (url, options, hint) in [
            (
                "s3://logs",
                "aws_endpoint=localhost:9000",
                "aws_endpoint must be an http:// or https://",
            ),
            (
                "s3://logs",
                "aws_endpoint=http://",
                "aws_endpoint must be an http://",
            ),
            (
                "s3://logs",
                "aws_allow_http=yes",
                "aws_allow_http must be true or false, not \"yes\"",
            ),
            ("s3://logs", "aws_region=", "aws_region must not be empty"),
            (
                "s3://logs",
                "aws_regoin=a",
                "The options for s3:// addresses are aws_endpoint, aws_region",
            ),
            (
                "gs://logs",
                "aws_region=a",
                "The options for gs:// addresses are google_base_url",
            ),
            ("file:///logs", "aws_region=a", "no options for file://"),
        ] {
            let problem = found(url, options);
            assert!(problem.starts_with("strom.object.store.options: "), "{problem}");
            assert!(problem.contains(hint), "{problem}");
        }
        assert_eq!(
            found("s3://logs", "aws_region=a,aws_endpoint=http://127.0.0.1:9000"),
            ""
        );
        assert_eq!(found("file:///logs", ""), "");
    }

    #[test]
    fn the_address_of_a_backup_is_checked() {
        let found = |url: &str| {
            let own = ConfigMap::from([(RESTORE_FROM.to_owned(), url.to_owned())]);
            mistake(Effective::broker(BrokerLayers::of_static(&own)))
        };
        assert_eq!(found("s3://logs/strom/5L6g3nShT-eMCtK--X86sw"), None);
        let (key, error) = found("backup").expect("not an address");
        assert_eq!(key, RESTORE_FROM);
        assert!(
            error
                .to_string()
                .starts_with("strom.restore.from is not an address"),
            "{error}"
        );
    }

    #[test]
    fn passwords_are_not_shown() {
        for (url, options, hint) in [
            ("s3://AKIA:hunter2@logs", "", "workload identity"),
            ("s3://logs", "hunter2", "element 1"),
            (
                "s3://logs",
                "aws_secret_access_key=hunter2",
                "AWS_SECRET_ACCESS_KEY",
            ),
            ("s3://logs", "unknown=hunter2", "unknown is unknown"),
        ] {
            let problem = found(url, options);
            assert!(
                problem.contains(hint) && !problem.contains("hunter2"),
                "{problem}"
            );
        }
    }
}
