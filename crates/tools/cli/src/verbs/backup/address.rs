//! Where a backup is: an address, or the configuration file of a node.

use std::path::PathBuf;

use clap::Args;
use strom_backup_reader::Backup;
use strom_config::{ObjectStoreUrl, parse_properties, parse_toml};

use crate::exit::Error;

#[derive(Args, Clone, Debug)]
pub(super) struct AddressArgs {
    /// Address of the object store, as in strom.object.store.url; the id of a cluster may follow
    #[arg(long, value_name = "URL", global = true, conflicts_with = "config")]
    from: Option<String>,
    /// Configuration file of a node, which has the address and the options of the object store
    #[arg(long, value_name = "FILE", global = true)]
    config: Option<PathBuf>,
    /// Option of the object store, such as aws_region=eu-central-1; may be repeated
    #[arg(long = "option", value_name = "NAME=VALUE", global = true)]
    options: Vec<String>,
}

impl AddressArgs {
    pub(super) fn is_given(&self) -> bool {
        self.from.is_some() || self.config.is_some() || !self.options.is_empty()
    }

    pub(super) async fn open(&self) -> Result<Backup, Error> {
        let mut options = self.options.clone();
        let url = match (&self.from, &self.config) {
            (Some(url), _) => {
                let checked = ObjectStoreUrl::parse_value("--from", url);
                checked.map_err(|error| Error::Usage(error.to_string()))?;
                url.clone()
            }
            (None, Some(file)) => {
                let configured = ConfiguredStore::read(file)?;
                options.splice(0..0, configured.options);
                configured.url
            }
            (None, None) => {
                return Err(Error::Usage(
                    "use --from with the address of the object store, or --config with the configuration file of a node"
                        .to_owned(),
                ));
            }
        };
        Ok(Backup::open(&url, &options, None).await?)
    }
}

/// The object store in a node's configuration.
#[derive(Debug, PartialEq, Eq)]
struct ConfiguredStore {
    url: String,
    options: Vec<String>,
}

impl ConfiguredStore {
    fn read(file: &PathBuf) -> Result<Self, Error> {
        let content = std::fs::read(file).map_err(|source| Error::Input {
            what: format!("cannot read {}", file.display()),
            source,
        })?;
        let is_toml = file
            .extension()
            .is_some_and(|ending| ending.eq_ignore_ascii_case("toml"));
        let entries = if is_toml {
            parse_toml(&content)
        } else {
            parse_properties(&content)
        };
        let entries = entries.map_err(|error| Error::Usage(format!("{}: {error}", file.display())))?;
        let value = |key: &str| {
            let mut last = entries.iter().rev();
            let value = last
                .find(|(name, _)| name == key)
                .map(|(_, value)| value.as_str());
            value.filter(|value| !value.is_empty())
        };
        let Some(url) = value("strom.object.store.url") else {
            return Err(Error::Usage(format!(
                "{} has no strom.object.store.url",
                file.display()
            )));
        };
        let url = url.trim_end_matches('/');
        let options = value("strom.object.store.options").unwrap_or_default().split(',');
        let options = options.map(str::trim).filter(|option| !option.is_empty());
        Ok(ConfiguredStore {
            url: match value("strom.cluster.id") {
                Some(cluster_id) => format!("{url}/{cluster_id}"),
                None => url.to_owned(),
            },
            options: options.map(str::to_owned).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_file_has_the_address() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path().to_owned();
        let read = |content: &str| {
            std::fs::write(&path, content).unwrap();
            ConfiguredStore::read(&path)
        };
        let store = read(
            "strom.object.store.url=s3://b/strom/\nstrom.object.store.options=aws_region=a, aws_endpoint=b\n",
        );
        let expected = ConfiguredStore {
            url: "s3://b/strom".to_owned(),
            options: vec!["aws_region=a".to_owned(), "aws_endpoint=b".to_owned()],
        };
        assert_eq!(store.unwrap(), expected);
        let store = read("strom.object.store.url=s3://b\nstrom.cluster.id=mine\n").unwrap();
        assert_eq!(store.url, "s3://b/mine");
        let error = read("broker.id=1\n").unwrap_err();
        assert!(
            error.to_string().ends_with("has no strom.object.store.url"),
            "{error}"
        );
    }
}
