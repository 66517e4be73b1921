//! A file with the controllers' last known endpoints. With it a restarted broker finds them even if all configured
//! controllers have been replaced.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use strom_grpc_client::ControllerClient;
use strom_tasks::Shutdown;
use tokio::time::sleep;
use tracing::warn;

const FILE: &str = "controllers";
const FILE_BYTES_MAX: u64 = 64 << 10;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Has one endpoint in each line, and is in the data directory. It is not needed while the configuration is up to
/// date.
pub(crate) struct KnownControllersFile {
    path: PathBuf,
    endpoints: Vec<String>,
}

impl KnownControllersFile {
    pub(crate) fn read(data_dir: &Path) -> Self {
        let path = data_dir.join(FILE);
        let endpoints = match read_endpoints(&path) {
            Ok(endpoints) => endpoints,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => {
                warn!(path = %path.display(), %error, "cannot read the file with the controllers' endpoints");
                Vec::new()
            }
        };
        KnownControllersFile { path, endpoints }
    }

    /// The configured endpoints, followed by other ones in the file.
    pub(crate) fn after_configured(&self, configured: &[String]) -> Vec<String> {
        let new = self.endpoints.iter().filter(|known| !configured.contains(known));
        configured.iter().chain(new).cloned().collect()
    }

    /// Keeps the file up to date with the endpoints in the metadata, if these differ from the configuration.
    pub(crate) async fn update(mut self, client: ControllerClient, configured: Vec<String>, stop: Shutdown) {
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                () = sleep(CHECK_INTERVAL) => {}
            }
            let endpoints = client.members();
            if endpoints.is_empty() || endpoints == self.endpoints || endpoints == configured {
                continue;
            }
            if let Err(error) = self.write(&endpoints) {
                warn!(path = %self.path.display(), %error, "cannot write the file with the controllers' endpoints");
            }
            self.endpoints = endpoints;
        }
    }

    fn write(&self, endpoints: &[String]) -> io::Result<()> {
        let temporary = self.path.with_extension("tmp");
        fs::write(&temporary, endpoints.join("\n"))?;
        fs::rename(&temporary, &self.path)
    }
}

fn read_endpoints(path: &Path) -> io::Result<Vec<String>> {
    let mut text = String::new();
    let file = File::open(path)?;
    if file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text)? as u64 > FILE_BYTES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(text.lines().map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_oversized_file_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let configured = ["a:1".to_owned()];
        let known = || KnownControllersFile::read(dir.path()).after_configured(&configured);
        assert_eq!(known(), ["a:1"]);
        fs::write(dir.path().join(FILE), "a:1\nb:1").unwrap();
        assert_eq!(known(), ["a:1", "b:1"]);
        fs::write(dir.path().join(FILE), "b:1\n".repeat(100_000)).unwrap();
        assert_eq!(known(), ["a:1"]);
    }
}
