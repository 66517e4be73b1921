//! `strom log dump`: prints the contents of log files.

use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;
use strom_log::inspect::{Batches, Contents, Fault, entries, open, topic_of};
use strom_records::MAX_STORED_BATCH_BYTES;

use super::entry::{
    AbortedEntry, BatchEntry, Entry, EpochEntry, OffsetEntry, ProducerEntry, RecordEntry, SealEntry,
    TimeEntry,
};
use super::{damage_error, partitions};
use crate::exit::{Error, ExitCode};
use crate::output::{Block, Output, Table};

/// Rows whose columns are aligned together.
const ROWS_MAX: usize = 1_000;

#[derive(Args, Clone, Debug)]
pub(super) struct DumpArgs {
    /// Files, directories of partitions, or directories that contain partitions
    #[arg(value_name = "PATH", required = true)]
    paths: Vec<PathBuf>,
    /// Print the records of segments instead of their batches, and decode those of __consumer_offsets
    #[arg(long, short)]
    records: bool,
    /// Topic of the records, if it is not in the directory of the file
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
}

pub(super) fn run(args: &DumpArgs, output: &mut Output) -> Result<(), Error> {
    let mut files = Vec::new();
    for path in &args.paths {
        if path.is_dir() {
            for partition in partitions(path)? {
                files.extend(entries(&partition).map_err(|fault| damage_error(&fault))?);
            }
        } else {
            files.push(path.clone());
        }
    }
    let (mut total, mut failed) = (0, 0);
    for file in &files {
        let result = match open(file) {
            Ok(Some(contents)) => args.file(file, contents, output),
            Ok(None) if args.paths.contains(file) => {
                return Err(Error::Usage(format!(
                    "{}: the name is not that of a segment, index or snapshot, such as 00000000000000000000.log",
                    file.display()
                )));
            }
            Ok(None) => continue,
            Err(fault) => Err(damage_error(&fault)),
        };
        total += 1;
        match result {
            // Continue with the other files.
            Err(error @ Error::Failed { .. }) => {
                output.error(&error);
                failed += 1;
            }
            other => other?,
        }
    }
    output.flush()?;
    match failed {
        0 => Ok(()),
        failed => Err(Error::Partly {
            failed,
            total,
            code: ExitCode::Failed,
        }),
    }
}

impl DumpArgs {
    fn file(&self, path: &Path, contents: Contents, output: &mut Output) -> Result<(), Error> {
        let mut lines = Lines::new(path, output);
        match contents {
            Contents::Batches(batches) if self.records => {
                let topic = self
                    .topic
                    .clone()
                    .or_else(|| topic_of(path.parent().unwrap_or(Path::new("."))));
                self::records(batches, topic.as_deref(), &mut lines)?;
            }
            Contents::Batches(batches) => {
                for placed in batches {
                    match placed {
                        Ok(placed) => lines.push(&BatchEntry::from(&placed))?,
                        Err(fault) => return lines.fail(&fault),
                    }
                }
            }
            Contents::Offsets(entries) => {
                let entry = |(last_offset, position)| OffsetEntry {
                    last_offset,
                    position,
                };
                lines.all(entries.into_iter().map(entry))?;
            }
            Contents::Times(entries) => {
                let entry = |(timestamp, offset)| TimeEntry { timestamp, offset };
                lines.all(entries.into_iter().map(entry))?;
            }
            Contents::Aborted(entries) => lines.all(entries.into_iter().map(AbortedEntry::from))?,
            Contents::Seal { log_bytes } => lines.push(&SealEntry { log_bytes })?,
            Contents::Producers(entries) => lines.all(entries.into_iter().map(ProducerEntry::from))?,
            Contents::Epochs(entries) => lines.all(entries.into_iter().map(EpochEntry::from))?,
        }
        lines.flush()
    }
}

fn records(batches: Batches, topic: Option<&str>, lines: &mut Lines<'_>) -> Result<(), Error> {
    let path = batches.path().to_owned();
    for placed in batches {
        let placed = match placed {
            Ok(placed) => placed,
            Err(fault) => return lines.fail(&fault),
        };
        let fault = |what: String| Fault {
            path: path.clone(),
            position: placed.position,
            what,
        };
        match placed.batch.records(MAX_STORED_BATCH_BYTES) {
            Err(error) => return lines.fail(&fault(error.to_string())),
            Ok(records) => {
                for record in records {
                    match record {
                        Ok(record) => lines.push(&RecordEntry::new(&record, topic))?,
                        Err(error) => return lines.fail(&fault(error.to_string())),
                    }
                }
            }
        }
    }
    Ok(())
}

/// Prints the lines of one file in blocks, since a segment may have too many for the memory.
struct Lines<'a> {
    path: PathBuf,
    output: &'a mut Output,
    columns: &'static [&'static str],
    optional: &'static [&'static str],
    rows: Vec<Vec<String>>,
    has_title: bool,
}

#[derive(Serialize)]
struct InFile<'a, T> {
    file: &'a Path,
    #[serde(flatten)]
    entry: &'a T,
}

impl<'a> Lines<'a> {
    fn new(path: &Path, output: &'a mut Output) -> Self {
        Lines {
            path: path.to_owned(),
            output,
            columns: &[],
            optional: &[],
            rows: Vec::new(),
            has_title: false,
        }
    }

    fn push<T: Entry>(&mut self, entry: &T) -> Result<(), Error> {
        if self.output.format.is_data() {
            let file = &self.path;
            return self.output.item(&InFile { file, entry });
        }
        (self.columns, self.optional) = (T::COLUMNS, T::OPTIONAL);
        self.rows.push(entry.cells());
        if self.rows.len() < ROWS_MAX {
            return Ok(());
        }
        self.flush()
    }

    fn all<T: Entry>(&mut self, entries: impl Iterator<Item = T>) -> Result<(), Error> {
        for entry in entries {
            self.push(&entry)?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), Error> {
        if self.output.format.is_data() {
            return Ok(());
        }
        if !std::mem::replace(&mut self.has_title, true) {
            self.output.block(Block::Line(self.path.display().to_string()))?;
        }
        let rows = std::mem::take(&mut self.rows);
        if rows.is_empty() {
            return Ok(());
        }
        let table = Table::new(self.columns, rows).optional(self.optional);
        self.output.block(Block::Table(table))
    }

    /// Prints the lines before the damage, and returns the damage as an error.
    fn fail(&mut self, fault: &Fault) -> Result<(), Error> {
        self.flush()?;
        Err(damage_error(fault))
    }
}
