//! `strom fill-secret`: stores the ids, passwords and certificates that a job of the Helm chart generates.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};

use clap::Args;
use strom_operator::{ExistingKeys, fill_secret};

use crate::args::kubernetes::KubernetesArgs;
use crate::exit::Error;

/// The most that Kubernetes stores in a Secret.
const VALUE_BYTES_MAX: u64 = 1 << 20;

/// Add files to a Secret in Kubernetes
///
/// A key that the Secret already has keeps its value, and the file gets that value. The Helm chart runs this command.
#[derive(Args, Clone, Debug)]
#[command(hide = true)]
pub struct FillSecretArgs {
    /// Secret in the namespace of the service account
    name: String,
    /// Files in the current directory, whose names are the keys
    #[arg(required = true)]
    files: Vec<String>,
    /// Replace the values of existing keys
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    kubernetes: KubernetesArgs,
}

pub(crate) async fn run(args: FillSecretArgs) -> Result<(), Error> {
    let unusable = |file: &str, error| {
        Error::failed(
            format!("cannot use {file}: {error}"),
            "check the file's size and permissions",
        )
    };
    let mut values = BTreeMap::new();
    for file in args.files {
        let value = read_value(&file).map_err(|error| unusable(&file, error))?;
        values.insert(file, value);
    }
    let existing = match args.replace {
        true => ExistingKeys::Replace,
        false => ExistingKeys::Keep,
    };
    let filled = fill_secret(&args.kubernetes.api_server(), &args.name, &mut values, existing).await;
    filled.map_err(|error| {
        let what = format!("cannot fill the Secret {}: {error}", args.name);
        Error::failed(
            what,
            "check that it exists, and that the service account may get and update it",
        )
    })?;
    for (file, value) in values {
        fs::write(&file, value).map_err(|error| unusable(&file, error))?;
    }
    Ok(())
}

fn read_value(file: &str) -> io::Result<Vec<u8>> {
    let mut value = Vec::new();
    let mut limited = File::open(file)?.take(VALUE_BYTES_MAX + 1);
    limited.read_to_end(&mut value)?;
    match limited.limit() {
        0 => Err(io::Error::other("a Secret holds at most 1 MiB")),
        _ => Ok(value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_no_secret_can_hold_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = || read_value(file.path().to_str().unwrap());
        file.as_file().set_len(VALUE_BYTES_MAX).unwrap();
        assert_eq!(read().unwrap().len(), 1 << 20);
        file.as_file().set_len(VALUE_BYTES_MAX + 1).unwrap();
        assert_eq!(read().unwrap_err().to_string(), "a Secret holds at most 1 MiB");
    }
}
