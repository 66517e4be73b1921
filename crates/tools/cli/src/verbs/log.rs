//! `strom log`: reads the files in the log directories of a broker. It needs no running broker and changes nothing.

mod coordinator;
mod dump;
mod entry;
mod verify;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use strom_log::inspect::{self, Fault};

use crate::exit::Error;
use crate::output::{Format, Output};

const EXAMPLES: &str = "\
Examples:
  strom log verify /var/lib/strom                        checks every partition
  strom log dump DIR/00000000000000000000.log            prints batches
  strom log dump --records DIR/00000000000000000000.log  prints records

The last records of a running or killed broker may still be in its write-ahead log.";

/// Print and verify log files without a running broker
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub struct LogArgs {
    #[command(subcommand)]
    verb: LogVerb,
    /// Output format
    #[arg(long, short, value_enum, default_value_t, global = true)]
    output: Format,
}

#[derive(Subcommand, Clone, Debug)]
enum LogVerb {
    /// Print the contents of segments, indexes and snapshots
    Dump(dump::DumpArgs),
    /// Check the files of partitions for damage; exit code 1 if there is any
    Verify {
        /// Directory of a partition, or one that contains partitions
        #[arg(value_name = "DIR", required = true)]
        directories: Vec<PathBuf>,
    },
}

pub(crate) fn run(args: &LogArgs, output: &mut Output) -> Result<(), Error> {
    output.format = args.output;
    match &args.verb {
        LogVerb::Dump(args) => dump::run(args, output),
        LogVerb::Verify { directories } => verify::run(directories, output),
    }
}

/// The directories of partitions at or below `path`.
fn partitions(path: &Path) -> Result<Vec<PathBuf>, Error> {
    let found = inspect::partitions(path).map_err(|fault| damage_error(&fault))?;
    if found.is_empty() {
        return Err(Error::Usage(format!(
            "{}: the directory contains no logs; use a directory in log.dirs of a broker, or the directory of a partition",
            path.display()
        )));
    }
    Ok(found)
}

fn damage_error(fault: &Fault) -> Error {
    Error::Failed {
        message: fault.to_string(),
        hint: None,
    }
}
