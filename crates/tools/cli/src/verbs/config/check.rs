//! `strom config check`: how a node would read configuration files.

use std::path::PathBuf;

use clap::Args;

use crate::exit::Error;
use crate::local_node::{CheckedKey, ConfigReport, KeyVerdict, LocalNodeExaminer};
use crate::output::{Block, Output, View, or_dash};

/// Check a node's configuration files without starting the node
#[derive(Args, Clone, Debug)]
pub(super) struct CheckArgs {
    /// Configuration files: server.properties, or TOML with the suffix .toml; later files take precedence
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
}

impl KeyVerdict {
    const fn name(self) -> &'static str {
        match self {
            KeyVerdict::Honoured => "honoured",
            KeyVerdict::Ignored => "ignored",
            KeyVerdict::Unknown => "unknown",
            KeyVerdict::Wrong => "wrong",
        }
    }
}

impl View for ConfigReport {
    fn blocks(&self) -> Vec<Block> {
        let row = |key: &CheckedKey| {
            vec![
                key.verdict.name().to_owned(),
                key.key.clone(),
                key.value.clone().unwrap_or_else(|| "(hidden)".to_owned()),
                or_dash(key.reason.as_deref()),
            ]
        };
        vec![Block::table(
            &["VERDICT", "KEY", "VALUE", "REASON"],
            self.keys.iter().map(row).collect(),
        )]
    }
}

/// Fails if a node would not start with these files.
pub(super) fn run(
    args: &CheckArgs,
    examiner: Option<&dyn LocalNodeExaminer>,
    output: &mut Output,
) -> Result<(), Error> {
    let examiner = examiner.ok_or_else(|| {
        Error::Usage("this program cannot load a node's configuration: use the strom binary".to_owned())
    })?;
    let report = examiner.examine(&args.files).config;
    output.show(&report)?;
    let wrong = report
        .keys
        .iter()
        .filter(|key| key.verdict == KeyVerdict::Wrong)
        .count();
    let message = match (wrong, &report.problem) {
        (0, None) => return Ok(()),
        (0, Some(problem)) => problem.clone(),
        (1, _) => "1 key is invalid".to_owned(),
        (count, _) => format!("{count} keys are invalid"),
    };
    Err(Error::Failed {
        message: format!("a node cannot start with this configuration: {message}"),
        hint: None,
    })
}
