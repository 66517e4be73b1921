//! Why the process cannot start or go on, and its exit code.

use std::io;
use std::process::ExitCode;

use strom_node::{ConfigError, NodeError};
use strom_settings::LoadError;
use thiserror::Error;

/// `EX_USAGE` of sysexits.h: the configuration is wrong, so a restart does not help.
const EXIT_CONFIG: u8 = 64;
const EXIT_FAILED: u8 = 1;

#[derive(Debug, Error)]
pub(crate) enum ProcessError {
    #[error(transparent)]
    Load(#[from] LoadError),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("cannot start: {0}")]
    Io(#[from] io::Error),
    #[error(transparent)]
    Telemetry(#[from] strom_telemetry::AlreadySet),
    #[error(transparent)]
    Node(#[from] NodeError),
}

impl ProcessError {
    pub(crate) fn exit_code(&self) -> ExitCode {
        ExitCode::from(match self {
            ProcessError::Load(_) | ProcessError::Config(_) => EXIT_CONFIG,
            _ => EXIT_FAILED,
        })
    }
}
