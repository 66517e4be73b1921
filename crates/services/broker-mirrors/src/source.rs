//! The connection to the source cluster of a mirror, with the client properties in a file on this broker.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use strom_broker_core::broker_context::Images;
use strom_kafka_client::{Client, Options, Properties};
use strom_locks::Mutex;

use crate::source_identity::SourceIdentity;

/// Limit for one request to the source, including its retries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads the file again when it changes, so that a password can be replaced while the mirror runs.
pub(crate) struct SourceCluster {
    mirror: Arc<str>,
    file: PathBuf,
    pub(crate) identity: Arc<SourceIdentity>,
    /// The contents of the file and the client that was created from it.
    current: Mutex<Option<(Vec<u8>, Arc<Client>)>>,
}

impl SourceCluster {
    pub(crate) fn new(folder: &Path, mirror: &Arc<str>, images: Images) -> Self {
        SourceCluster {
            mirror: Arc::clone(mirror),
            file: folder.join(format!("{mirror}.properties")),
            identity: Arc::new(SourceIdentity::new(mirror, images)),
            current: Mutex::default(),
        }
    }

    /// The same client until the file changes. The error is meant for operators.
    pub(crate) fn client(&self) -> Result<Arc<Client>, String> {
        let contents =
            fs::read(&self.file).map_err(|error| format!("cannot read {}: {error}", self.file.display()))?;
        let mut current = self.current.lock();
        if self.identity.adopt_stored() {
            *current = None;
        }
        if let Some((known, client)) = &*current
            && *known == contents
        {
            return Ok(Arc::clone(client));
        }
        let client_id = format!("strom-mirror-{}", self.mirror);
        let properties = Properties::decode(&contents);
        let properties = properties.map_err(|error| format!("{}: {error}", self.file.display()))?;
        let options = Options::of(&properties, client_id, REQUEST_TIMEOUT);
        let options = options.map_err(|error| format!("{}: {error}", self.file.display()))?;
        let client = Arc::new(Client::of_cluster(options, self.identity.clone()));
        *current = Some((contents, Arc::clone(&client)));
        Ok(client)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_file_replaces_the_client() {
        let folder = tempfile::tempdir().unwrap();
        let source = SourceCluster::new(folder.path(), &Arc::from("old"), Arc::new(Arc::default));
        let file = folder.path().join("old.properties");
        assert!(source.client().unwrap_err().contains("cannot read"));
        fs::write(&file, "security.protocol=PLAINTEXT").unwrap();
        assert!(
            source
                .client()
                .unwrap_err()
                .ends_with("bootstrap.servers is missing")
        );
        fs::write(&file, "bootstrap.servers=kafka:9092").unwrap();
        let first = source.client().unwrap();
        assert!(Arc::ptr_eq(&first, &source.client().unwrap()));
        fs::write(&file, "bootstrap.servers=kafka:9092\nsecurity.protocol=SASL_SSL").unwrap();
        assert!(source.client().is_err(), "there is no password");
        fs::write(&file, "bootstrap.servers=kafka:9093").unwrap();
        assert!(!Arc::ptr_eq(&first, &source.client().unwrap()));
    }

    #[test]
    fn the_file_can_have_any_encoding_and_its_mistakes_are_named() {
        let folder = tempfile::tempdir().unwrap();
        let source = SourceCluster::new(folder.path(), &Arc::from("old"), Arc::new(Arc::default));
        let file = folder.path().join("old.properties");
        fs::write(&file, b"# Z\xfcrich\nbootstrap.servers=kafka:9092").unwrap();
        assert!(source.client().is_ok());
        fs::write(&file, "bootstrap.servers=kafka:9092\npath=C:\\users\n").unwrap();
        let error = source.client().unwrap_err();
        assert!(!error.contains("bootstrap.servers is missing"), "{error}");
    }
}
