//! Named clusters in the configuration directory of the user. A profile is a file with client properties, so Kafka's
//! tools can read it, too.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use strom_config::{format_properties, nearest};
use strom_operations::client_properties::{ADMIN_SERVERS, ADMIN_TOKEN, BOOTSTRAP_SERVERS};
use strom_settings::read_text;
use thiserror::Error;

use crate::kafka::{Address, Bootstrap, ClientSecurity, Properties};

const ENDING: &str = ".properties";
const NAME_CHARS_MAX: usize = 64;
/// Only the user may read the files, because they contain passwords.
const FILE_MODE: u32 = 0o600;
const FOLDER_MODE: u32 = 0o700;

#[derive(Debug, Error)]
pub(crate) enum ProfileError {
    #[error("there is no profile {0}; `strom profile list` shows all profiles")]
    Unknown(String),
    #[error("there is no profile {0}; did you mean {1}?")]
    Similar(String, String),
    #[error("{0:?} is not a name for a profile: expected letters, digits, . _ or -")]
    InvalidName(String),
    #[error("profile {name}: {reason}")]
    InvalidProperty { name: String, reason: String },
    #[error("{path}: {source}")]
    File { path: String, source: io::Error },
}

fn file_error(path: &Path) -> impl FnOnce(io::Error) -> ProfileError {
    let path = path.display().to_string();
    |source| ProfileError::File { path, source }
}

/// The properties of a cluster.
#[derive(Clone, Debug)]
pub(crate) struct Profile {
    pub(crate) name: String,
    properties: Properties,
}

impl Profile {
    pub(crate) fn servers(&self) -> Result<Bootstrap, ProfileError> {
        let servers = self.properties.get(BOOTSTRAP_SERVERS).unwrap_or_default();
        servers.parse().map_err(|error| self.invalid(&error))
    }

    /// The admin HTTP servers of the nodes, which may be none.
    pub(crate) fn admin_servers(&self) -> Result<Vec<Address>, ProfileError> {
        let servers = self.properties.get(ADMIN_SERVERS).unwrap_or_default().split(',');
        let named = servers.filter(|server| !server.trim().is_empty());
        named
            .map(|server| server.parse().map_err(|error| self.invalid(&error)))
            .collect()
    }

    pub(crate) fn admin_token(&self) -> Option<&str> {
        self.properties.get(ADMIN_TOKEN)
    }

    /// All settings, including those of a schema registry and Kafka Connect.
    pub(crate) fn properties(&self) -> &Properties {
        &self.properties
    }

    pub(crate) fn security(&self) -> Result<ClientSecurity, ProfileError> {
        ClientSecurity::of(&self.properties).map_err(|error| self.invalid(&error))
    }

    fn invalid(&self, reason: &impl ToString) -> ProfileError {
        ProfileError::InvalidProperty {
            name: self.name.clone(),
            reason: reason.to_string(),
        }
    }
}

/// The profiles of a user.
#[derive(Clone, Debug)]
pub(crate) struct Profiles {
    folder: PathBuf,
}

impl Profiles {
    /// The profiles of the user who runs this process, in `~/.config/strom` unless `XDG_CONFIG_HOME` is set. `None` =
    /// the user has no home directory.
    pub(crate) fn of_user() -> Option<Self> {
        let folder = |name: &str| std::env::var_os(name).map(PathBuf::from);
        let config = folder("XDG_CONFIG_HOME").filter(|path| path.is_absolute());
        let config = config.or_else(|| Some(folder("HOME")?.join(".config")))?;
        Some(Self::new(config.join("strom")))
    }

    pub(crate) fn new(folder: PathBuf) -> Self {
        Self { folder }
    }

    fn path(&self, name: &str) -> Result<PathBuf, ProfileError> {
        let is_valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        let is_name = (1..=NAME_CHARS_MAX).contains(&name.len()) && !name.starts_with('.');
        match is_name && name.chars().all(is_valid) {
            true => Ok(self.folder.join("profiles").join(format!("{name}{ENDING}"))),
            false => Err(ProfileError::InvalidName(name.to_owned())),
        }
    }

    /// The file with the name of the profile that commands use by default.
    fn selection(&self) -> PathBuf {
        self.folder.join("current-profile")
    }

    /// The names of all profiles, sorted.
    pub(crate) fn names(&self) -> Result<Vec<String>, ProfileError> {
        let folder = self.folder.join("profiles");
        let entries = match fs::read_dir(&folder) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(file_error(&folder))?,
        };
        let names = entries.flatten().filter_map(|entry| {
            let name = entry.file_name().into_string().ok()?;
            Some(name.strip_suffix(ENDING)?.to_owned())
        });
        let mut names: Vec<String> = names.filter(|name| self.path(name).is_ok()).collect();
        names.sort();
        Ok(names)
    }

    /// The file of a profile. Fails if there is none.
    pub(crate) fn existing(&self, name: &str) -> Result<PathBuf, ProfileError> {
        let path = self.path(name)?;
        match path.exists() {
            true => Ok(path),
            false => Err(self.unknown(name)),
        }
    }

    pub(crate) fn read(&self, name: &str) -> Result<Profile, ProfileError> {
        let path = self.existing(name)?;
        let properties = Properties::read(&path.display().to_string());
        let invalid = |reason| ProfileError::InvalidProperty {
            name: name.to_owned(),
            reason,
        };
        Ok(Profile {
            name: name.to_owned(),
            properties: properties.map_err(invalid)?,
        })
    }

    fn unknown(&self, name: &str) -> ProfileError {
        let names = self.names().unwrap_or_default();
        match nearest(name, names.iter().map(String::as_str)) {
            Some(similar) => ProfileError::Similar(name.to_owned(), similar.to_owned()),
            None => ProfileError::Unknown(name.to_owned()),
        }
    }

    /// Creates or replaces a profile.
    pub(crate) fn write(&self, name: &str, properties: &[(String, String)]) -> Result<(), ProfileError> {
        let path = self.path(name)?;
        let pairs = properties
            .iter()
            .map(|(key, value)| (key.as_str(), value.as_str()));
        self.replace(&path, &format_properties(pairs))
    }

    #[expect(clippy::disallowed_methods, reason = "removes a file of the profiles")]
    pub(crate) fn remove(&self, name: &str) -> Result<(), ProfileError> {
        let path = self.existing(name)?;
        fs::remove_file(&path).map_err(file_error(&path))?;
        match self.selected()?.as_deref() == Some(name) {
            true => self.select(None),
            false => Ok(()),
        }
    }

    /// The name of the profile that commands use by default.
    pub(crate) fn selected(&self) -> Result<Option<String>, ProfileError> {
        let path = self.selection();
        match read_text(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            text => {
                let text = text.map_err(file_error(&path))?;
                Ok(Some(text.trim().to_owned()).filter(|name| !name.is_empty()))
            }
        }
    }

    /// Sets the profile that commands use by default.
    #[expect(clippy::disallowed_methods, reason = "removes a file of the profiles")]
    pub(crate) fn select(&self, name: Option<&str>) -> Result<(), ProfileError> {
        let path = self.selection();
        match name {
            Some(name) => self.existing(name).and_then(|_| self.replace(&path, name)),
            None => match fs::remove_file(&path) {
                Err(error) if error.kind() != ErrorKind::NotFound => Err(file_error(&path)(error)),
                _ => Ok(()),
            },
        }
    }

    /// Replaces a file at once, so that other processes never read a part of it.
    fn replace(&self, path: &Path, text: &str) -> Result<(), ProfileError> {
        let folder = path.parent().unwrap_or(&self.folder);
        let new = path.with_extension("new");
        let write = || {
            DirBuilder::new()
                .recursive(true)
                .mode(FOLDER_MODE)
                .create(folder)?;
            let mut options = OpenOptions::new();
            let mut file = options
                .write(true)
                .create(true)
                .truncate(true)
                .mode(FILE_MODE)
                .open(&new)?;
            // The mode above applies only to a new file.
            file.set_permissions(fs::Permissions::from_mode(FILE_MODE))?;
            file.write_all(text.as_bytes())?;
            fs::rename(&new, path)
        };
        write().map_err(file_error(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn property(key: &str, value: &str) -> (String, String) {
        (key.to_owned(), value.to_owned())
    }

    #[test]
    fn profiles_are_stored_with_their_secrets_for_the_user_only() {
        let home = tempfile::tempdir().unwrap();
        let profiles = Profiles::new(home.path().join("strom"));
        assert_eq!(
            (profiles.names().unwrap(), profiles.selected().unwrap()),
            (vec![], None)
        );
        let jaas = r#"ScramLoginModule required username="Jürgen" password="a\\b = c";"#;
        let properties = [
            property(BOOTSTRAP_SERVERS, "kafka-1:9092,kafka-2:9092"),
            property(ADMIN_SERVERS, "kafka-1:9644"),
            property("security.protocol", "SASL_PLAINTEXT"),
            property("sasl.mechanism", "SCRAM-SHA-512"),
            property("sasl.jaas.config", jaas),
        ];
        profiles.write("prod", &properties).unwrap();
        profiles.select(Some("prod")).unwrap();
        assert_eq!(profiles.selected().unwrap().as_deref(), Some("prod"));
        let read = profiles.read("prod").unwrap();
        assert_eq!(read.servers().unwrap().to_string(), "kafka-1:9092,kafka-2:9092");
        assert_eq!(read.admin_servers().unwrap().len(), 1);
        let security = read.security().unwrap();
        assert_eq!(security.credentials(), Some(("Jürgen", r"a\b = c")));
        let path = home.path().join("strom/profiles/prod.properties");
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(
            (mode(&path), mode(path.parent().unwrap())),
            (FILE_MODE, FOLDER_MODE)
        );
        profiles.remove("prod").unwrap();
        assert_eq!(
            (profiles.names().unwrap(), profiles.selected().unwrap()),
            (vec![], None)
        );
    }

    #[test]
    fn errors_name_the_profile() {
        let home = tempfile::tempdir().unwrap();
        let profiles = Profiles::new(home.path().to_owned());
        profiles.write("production", &[]).unwrap();
        let error = |name: &str| profiles.read(name).unwrap_err().to_string();
        assert!(error("producton").contains("did you mean production?"));
        assert!(error("other").contains("strom profile list"));
        for name in ["", "../x", ".hidden", "a b", "a/b"] {
            assert!(error(name).contains("not a name"), "{name:?}");
        }
        let profile = profiles.read("production").unwrap();
        assert!(
            profile
                .servers()
                .unwrap_err()
                .to_string()
                .contains("profile production")
        );
    }
}
