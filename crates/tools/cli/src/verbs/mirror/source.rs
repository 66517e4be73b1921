//! The connection to the source cluster of a mirror from this machine.

use std::path::{Path, PathBuf};

use clap::Args;

use crate::args::{CLIENT_ID, ConnectionArgs};
use crate::exit::Error;
use crate::kafka::profiles::Profiles;
use crate::kafka::{Client, Options, Properties};

/// Where brokers look for the file by default.
const FOLDER: &str = "/etc/strom/mirrors";

#[derive(Args, Clone, Debug)]
pub(super) struct SourceArgs {
    /// File with bootstrap.servers of the source cluster and other client properties [default: the profile with the
    /// mirror's name, or /etc/strom/mirrors/NAME.properties]
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
}

impl SourceArgs {
    pub(super) fn client(&self, mirror: &str, connect: &ConnectionArgs) -> Result<Client, Error> {
        let file = match &self.source_config {
            Some(file) => file.clone(),
            None => match profile(mirror, connect)? {
                Some(options) => return Ok(Client::new(options)),
                None => Path::new(FOLDER).join(format!("{mirror}.properties")),
            },
        };
        let path = file.display().to_string();
        let unusable = |reason: String| {
            Error::failed(
                reason,
                format!("name a file with --source-config, or save the cluster: strom profile add {mirror}"),
            )
        };
        let properties = Properties::read(&path).map_err(unusable)?;
        let options = Options::of(&properties, CLIENT_ID.to_owned(), connect.timeout());
        let options = options.map_err(|error| unusable(format!("{path}: {error}")))?;
        Ok(Client::new(options))
    }
}

/// The saved cluster with this name, if there is one.
fn profile(name: &str, connect: &ConnectionArgs) -> Result<Option<Options>, Error> {
    let Some(profiles) = Profiles::of_user() else {
        return Ok(None);
    };
    if !profiles.names()?.iter().any(|known| known == name) {
        return Ok(None);
    }
    let profile = profiles.read(name)?;
    Ok(Some(Options {
        bootstrap: profile.servers()?,
        client_id: CLIENT_ID.to_owned(),
        security: profile.security()?,
        timeout: connect.timeout(),
    }))
}
