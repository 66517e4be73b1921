//! `strom log verify`: checks log files for damage.

use std::path::PathBuf;

use serde::Serialize;
use strom_log::inspect::{Fault, topic_of, verify};

use super::{damage_error, partitions};
use crate::exit::{Error, ExitCode};
use crate::output::{Block, Output, View, human_bytes, or_dash};

#[derive(Serialize)]
#[serde(transparent)]
struct Report {
    partitions: Vec<Partition>,
}

#[derive(Serialize)]
struct Partition {
    directory: PathBuf,
    topic: Option<String>,
    segments: u64,
    batches: u64,
    records: u64,
    bytes: u64,
    damage: Vec<Damage>,
    /// An incomplete batch after a crash, which the broker removes when it starts.
    torn_tail: Option<Damage>,
}

#[derive(Serialize)]
struct Damage {
    file: PathBuf,
    position: u64,
    what: String,
}

impl From<Fault> for Damage {
    fn from(fault: Fault) -> Self {
        Damage {
            file: fault.path,
            position: fault.position,
            what: fault.what,
        }
    }
}

impl View for Report {
    fn blocks(&self) -> Vec<Block> {
        let verdict = |partition: &Partition| match (&partition.damage[..], &partition.torn_tail) {
            ([], None) => "ok",
            ([], Some(_)) => "torn tail",
            _ => "damaged",
        };
        let row = |partition: &Partition| {
            vec![
                partition.directory.display().to_string(),
                or_dash(partition.topic.as_deref()),
                partition.segments.to_string(),
                partition.records.to_string(),
                human_bytes(partition.bytes),
                verdict(partition).to_owned(),
            ]
        };
        vec![Block::table(
            &["DIRECTORY", "TOPIC", "SEGMENTS", "RECORDS", "SIZE", "VERDICT"],
            self.partitions.iter().map(row).collect(),
        )]
    }
}

pub(super) fn run(paths: &[PathBuf], output: &mut Output) -> Result<(), Error> {
    let mut report = Report {
        partitions: Vec::new(),
    };
    for path in paths {
        if !path.is_dir() {
            let message = format!(
                "{}: not a directory; use `strom log dump` for single files",
                path.display()
            );
            return Err(Error::Usage(message));
        }
        for directory in partitions(path)? {
            let found = verify(&directory).map_err(|fault| damage_error(&fault))?;
            for fault in &found.faults {
                output.error(&damage_error(fault));
            }
            if let Some(torn) = &found.torn_tail {
                output.note(&format!("{torn}; the broker removes it when it starts"));
            }
            report.partitions.push(Partition {
                topic: topic_of(&directory),
                directory,
                segments: found.segments,
                batches: found.batches,
                records: found.records,
                bytes: found.bytes,
                damage: found.faults.into_iter().map(Damage::from).collect(),
                torn_tail: found.torn_tail.map(Damage::from),
            });
        }
    }
    output.show(&report)?;
    let damage_error = report
        .partitions
        .iter()
        .filter(|partition| !partition.damage.is_empty());
    match damage_error.count() {
        0 => Ok(()),
        failed => Err(Error::Partly {
            failed,
            total: report.partitions.len(),
            code: ExitCode::Failed,
        }),
    }
}
