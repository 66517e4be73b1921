//! `strom backup`: reads and deletes backups in an object store. With the address of the store, it needs no running cluster.

mod address;
mod delete;
mod list;
mod verify;

use clap::{Args, Subcommand};
use strom_backup_reader::BackupError;

use self::address::AddressArgs;
use crate::args::ConnectionArgs;
use crate::exit::Error;
use crate::output::Output;

const EXAMPLES: &str = "\
Examples:
  strom backup list -b kafka:9092
  strom backup list --from s3://my-bucket/strom
  strom backup verify --config server.properties --time 2026-12-22T14:02:00Z

Credentials come from the environment, as for the brokers. docs/operating/restoring.md describes how to restore a topic or a cluster.";

/// Show, verify and delete backups in an object store, also if the cluster is lost
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub struct BackupArgs {
    #[command(subcommand)]
    verb: BackupVerb,
    #[command(flatten)]
    address: AddressArgs,
    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum BackupVerb {
    /// Show the times and the deleted topics that can be restored
    ///
    /// Without --from and --config, this asks the running cluster.
    #[command(visible_alias = "ls")]
    List,
    Verify(verify::VerifyArgs),
    Delete(delete::DeleteArgs),
}

pub(crate) async fn run(args: BackupArgs, output: &mut Output) -> Result<(), Error> {
    args.connect.apply(output);
    if matches!(args.verb, BackupVerb::List) && !args.address.is_given() {
        return list::of_cluster(&args.connect.client(), output).await;
    }
    let backup = args.address.open().await?;
    match &args.verb {
        BackupVerb::List => list::of_store(&backup, output).await,
        BackupVerb::Verify(args) => Box::pin(verify::run(args, &backup, output)).await,
        BackupVerb::Delete(delete) => Box::pin(delete::run(delete, &backup, &args.connect, output)).await,
    }
}

impl From<BackupError> for Error {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Settings(error) => Error::Usage(error.to_string()),
            BackupError::NoRestorePoint(_) => {
                Error::failed(error.to_string(), "`strom backup list` shows all times")
            }
            error => Error::Failed {
                message: error.to_string(),
                hint: None,
            },
        }
    }
}
