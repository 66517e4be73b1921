//! What the systemd unit does to the paths in a node's configuration.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, StatVfsMountFlags, access, statvfs};
use strom_node::NodeConfig;
use strom_settings::{Settings, is_secret};

use crate::error::ProcessError;

/// The keys of the folders with records or metadata.
const DATA_KEYS: &[&str] = &[
    "log.dirs",
    "log.dir",
    "metadata.log.dir",
    "strom.object.store.url",
];
/// The key that can name a socket to create.
const SOCKET_KEY: &str = "strom.grpc.listener";
/// `ProtectHome=yes` replaces these by folders without any permissions.
const HIDDEN: &[&str] = &["/home", "/root", "/run/user"];
/// `ProtectSystem=full` mounts these read-only.
const READ_ONLY: &[&str] = &["/usr", "/etc", "/boot", "/efi"];
const TEMPORARY: &[&str] = &["/tmp", "/var/tmp", "/dev/shm"];
const EDIT: &str = "run `systemctl edit strom` and add";

/// A path that a key or a variable names.
pub(crate) struct ConfiguredPath {
    pub(crate) key: String,
    /// Absolute, and without symbolic links.
    path: PathBuf,
}

/// The paths in the settings and in the variables for credentials.
pub(crate) fn paths(settings: &Settings, environment: &[(String, String)]) -> Vec<ConfiguredPath> {
    let variables = environment.iter().map(|(name, value)| (name, value));
    let variables = variables.filter(|(name, _)| name.ends_with("_FILE") || name.ends_with("_CREDENTIALS"));
    let keys = settings.static_layer().iter().filter(|(key, _)| !is_secret(key));
    let all = keys.chain(variables);
    all.flat_map(|(key, value)| ConfiguredPath::all_in(key, value))
        .collect()
}

/// Like [`paths`], without the data folders in which this node stores nothing.
pub(crate) fn used_paths(node: &NodeConfig, environment: &[(String, String)]) -> Vec<ConfiguredPath> {
    let metadata = node.controller.as_ref().map(|_| resolve(&node.data_dir));
    let mut paths = paths(&node.settings, environment);
    paths.retain(|path| {
        let has_metadata = metadata.as_ref() == Some(&path.path);
        match path.key.as_str() {
            key if is_shadowed(key, &node.settings) => false,
            "log.dirs" | "log.dir" => node.broker.is_some() || has_metadata,
            "metadata.log.dir" => has_metadata,
            "strom.object.store.url" => node.broker.is_some() || node.controller.is_some(),
            _ => true,
        }
    });
    paths
}

/// Whether `log.dirs` takes precedence over this key.
pub(crate) fn is_shadowed(key: &str, settings: &Settings) -> bool {
    key == "log.dir" && !settings.list("log.dirs").is_empty()
}

/// The paths that this process cannot use because of the unit, each with its remedy.
pub(crate) fn obstacles(paths: &[ConfiguredPath]) -> Vec<String> {
    paths
        .iter()
        .filter_map(|path| path.obstacle(is_service()))
        .collect()
}

/// A service does not begin to use a temporary folder, which also keeps it from starting empty after a reboot. It
/// continues with data that is already there, and gets these warnings.
pub(crate) fn check_temporary<'a>(
    paths: impl IntoIterator<Item = &'a ConfiguredPath>,
    is_service: bool,
) -> Result<Vec<String>, ProcessError> {
    let mut warnings = Vec::new();
    for path in paths.into_iter().filter(|_| is_service) {
        match path.temporary().map(|cause| path.describe(&cause)) {
            Some(risk) if path.is_unused() => return Err(ProcessError::TemporaryFolder(risk)),
            risk => warnings.extend(risk),
        }
    }
    Ok(warnings)
}

/// Whether systemd has started this process as a service of the system. Children of a service inherit the variable.
pub(crate) fn is_service() -> bool {
    std::env::var_os("INVOCATION_ID").is_some() && std::os::unix::process::parent_id() == 1
}

impl ConfiguredPath {
    pub(crate) fn all_in(key: &str, value: &str) -> Vec<ConfiguredPath> {
        let is_folder = key.ends_with(".dir") || key == "log.dirs";
        let items = value.split(',').map(str::trim).filter(|item| !item.is_empty());
        let items = items.map(|item| item.trim_start_matches("file:").trim_start_matches("unix:"));
        let paths = items.filter(|item| is_folder || item.starts_with('/'));
        let configured = |path| ConfiguredPath {
            key: key.to_owned(),
            path: resolve(Path::new(path)),
        };
        paths.map(configured).collect()
    }

    fn has_data(&self) -> bool {
        DATA_KEYS.contains(&self.key.as_str())
    }

    fn is_written(&self) -> bool {
        self.has_data() || self.key == SOCKET_KEY
    }

    fn below(&self, folders: &[&'static str]) -> Option<&'static str> {
        folders
            .iter()
            .copied()
            .find(|folder| self.path.starts_with(folder))
    }

    fn hidden(&self) -> Option<String> {
        let folder = self.below(HIDDEN)?;
        Some(format!(
            "strom.service hides {folder} with ProtectHome=yes: use another place, or {EDIT} ProtectHome=no"
        ))
    }

    fn read_only(&self) -> Option<String> {
        let folder = self.below(READ_ONLY).filter(|_| self.is_written())?;
        let written = self
            .path
            .parent()
            .filter(|_| !self.has_data())
            .unwrap_or(&self.path);
        Some(format!(
            "strom.service makes {folder} read-only with ProtectSystem=full: use another place, or create the folder, \
             {EDIT} ReadWritePaths={}",
            written.display()
        ))
    }

    fn temporary(&self) -> Option<String> {
        let folder = self.below(TEMPORARY).filter(|_| self.has_data())?;
        Some(format!(
            "{folder} is temporary, and the system deletes its files: use a folder such as /var/lib/strom"
        ))
    }

    /// Why this process cannot use the path, if the unit explains it.
    fn obstacle(&self, is_service: bool) -> Option<String> {
        let existing = self.path.ancestors().find(|folder| folder.exists())?;
        let is_hidden = fs::metadata(existing).is_ok_and(|about| about.mode() & 0o777 == 0);
        let is_read_only =
            statvfs(existing).is_ok_and(|about| about.f_flag.contains(StatVfsMountFlags::RDONLY));
        let is_denied = is_service && self.is_written() && access(existing, Access::WRITE_OK).is_err();
        let cause = match (is_hidden, is_read_only) {
            (true, _) => self.hidden(),
            (_, true) => self.read_only(),
            _ => is_denied.then(|| {
                format!(
                    "the user of the service (User=strom) may not write to {}: mount its disk, create the folder, and \
                     give it to that user with chown",
                    existing.display()
                )
            }),
        };
        cause.map(|cause| self.describe(&cause))
    }

    /// Whether a node has not stored anything here, or the system has deleted it.
    fn is_unused(&self) -> bool {
        // Kafka may have used the same folder.
        let has_node = ["broker", "controller"]
            .iter()
            .any(|role| self.path.join(role).is_dir());
        match self.key.as_str() {
            "strom.object.store.url" => {
                !fs::read_dir(&self.path).is_ok_and(|mut files| files.next().is_some())
            }
            _ => !has_node,
        }
    }

    fn describe(&self, cause: &str) -> String {
        format!("{} has the path {}, but {cause}", self.key, self.path.display())
    }
}

/// Also works for a path that does not exist, and for a link into a hidden folder.
fn resolve(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let resolved = path.ancestors().find_map(|start| {
        let mut real = fs::canonicalize(start).or_else(|_| fs::read_link(start)).ok()?;
        real.extend(path.strip_prefix(start).ok()?);
        Some(real)
    });
    resolved.unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conflict(key: &str, value: &str) -> String {
        let paths = ConfiguredPath::all_in(key, value);
        let causes = paths
            .iter()
            .flat_map(|path| [path.hidden(), path.read_only(), path.temporary()]);
        causes.flatten().collect()
    }

    #[test]
    fn conflicts_name_the_setting_of_the_unit() {
        for (key, value, expected) in [
            ("log.dirs", "/srv/a, /home/kafka/logs", "ProtectHome=no"),
            ("ssl.keystore.location", "/root/kafka.p12", "ProtectHome=no"),
            ("log.dirs", "/usr/kafka/logs", "ReadWritePaths=/usr/kafka/logs"),
            ("metadata.log.dir", "/var/tmp/metadata", "is temporary"),
            ("strom.object.store.url", "file:///tmp/store", "is temporary"),
        ] {
            assert!(conflict(key, value).contains(expected), "{key}={value}");
        }
        for (key, value) in [
            ("log.dirs", "/var/lib/strom,/tmpdisk,/homes"),
            ("ssl.keystore.location", "/etc/strom/kafka.p12"),
            ("strom.grpc.listener", "unix:/tmp/strom.sock"),
            ("strom.object.store.url", "s3://tmp/home"),
        ] {
            assert_eq!(conflict(key, value), "", "{key}={value}");
        }
    }

    #[test]
    fn links_are_followed_even_if_their_target_is_hidden() {
        let folder = tempfile::tempdir().unwrap();
        let link = folder.path().join("data");
        std::os::unix::fs::symlink("/home/no-such-user/data", &link).unwrap();
        assert_eq!(resolve(&link.join("a")), Path::new("/home/no-such-user/data/a"));
    }

    #[test]
    fn a_service_uses_a_temporary_folder_only_if_its_data_is_there() {
        let folder = tempfile::tempdir_in("/tmp").unwrap();
        let paths = ConfiguredPath::all_in("log.dirs", folder.path().to_str().unwrap());
        fs::write(folder.path().join("meta.properties"), "").unwrap();
        assert_eq!(check_temporary(&paths, false).unwrap(), [""; 0]);
        let refusal = check_temporary(&paths, true).unwrap_err().to_string();
        assert!(refusal.contains("/tmp is temporary"), "{refusal}");
        fs::create_dir(folder.path().join("broker")).unwrap();
        assert_eq!(check_temporary(&paths, true).unwrap().len(), 1);
        assert_eq!(obstacles(&paths), [""; 0]);
    }

    #[test]
    fn only_folders_that_the_node_uses_are_checked() {
        let keys = |flags: &[(&str, &str)]| {
            let sources = strom_settings::Sources {
                flags: Vec::from_iter(
                    flags
                        .iter()
                        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned())),
                ),
                presets: vec![("process.roles".to_owned(), "controller,broker,gateway".to_owned())],
                ..Default::default()
            };
            let mut node = NodeConfig::from_settings(strom_settings::load(&sources).unwrap(), true).unwrap();
            let temporary = |node: &NodeConfig| {
                let paths = used_paths(node, &[]).into_iter();
                Vec::from_iter(
                    paths
                        .filter(|path| path.temporary().is_some())
                        .map(|path| path.key),
                )
                .join(",")
            };
            let combined = temporary(&node);
            node.broker = None;
            [combined, temporary(&node)]
        };
        let (kept, temporary) = ("/srv/no-such-strom", "/tmp/no-such-strom");
        assert_eq!(keys(&[("log.dirs", kept), ("log.dir", temporary)]), ["", ""]);
        assert_eq!(keys(&[("log.dir", temporary)]), ["log.dir"; 2]);
        assert_eq!(
            keys(&[("log.dirs", temporary), ("metadata.log.dir", kept)]),
            ["log.dirs", ""]
        );
        assert_eq!(
            keys(&[("log.dirs", kept), ("metadata.log.dir", temporary)]),
            ["metadata.log.dir"; 2]
        );
    }

    /// A new setting can hide or delete a folder. Decide what it does to a user's paths before you add it here.
    #[test]
    fn the_unit_has_only_the_known_sandbox() {
        let unit = include_str!("../../../deploy/package/debian/strom.service");
        let is_sandbox = |line: &&str| {
            let parts = [
                "Protect",
                "Private",
                "Dynamic",
                "Paths=",
                "Temporary",
                "Directory=",
            ];
            !line.starts_with('#') && parts.iter().any(|part| line.contains(part))
        };
        let settings: Vec<&str> = unit.lines().filter(is_sandbox).collect();
        assert_eq!(
            settings,
            ["StateDirectory=strom", "ProtectSystem=full", "ProtectHome=yes"]
        );
    }
}
