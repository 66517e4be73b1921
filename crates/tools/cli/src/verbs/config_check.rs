//! `strom config check`: how a node would read configuration files.

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;

use crate::exit::Error;
use crate::output::{Block, Output, View, or_dash};
use crate::verbs::local_node::LocalNodeExaminer;

/// Check a node's configuration files without starting the node
#[derive(Args, Clone, Debug)]
pub(crate) struct CheckArgs {
    /// Configuration files: server.properties, or TOML with the suffix .toml; later files take precedence
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
}

/// The result of checking configuration files.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ConfigReport {
    pub keys: Vec<CheckedKey>,
    /// Why a node does not start with these files, apart from invalid keys.
    pub problem: Option<String>,
}

#[derive(Clone, Debug, Serialize)]
pub struct CheckedKey {
    pub key: String,
    /// `None` if the value is secret.
    pub value: Option<String>,
    pub verdict: KeyVerdict,
    pub reason: Option<String>,
    pub file: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyVerdict {
    Honoured,
    Ignored,
    Unknown,
    Wrong,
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
pub(crate) fn run(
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
