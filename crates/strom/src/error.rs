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
    #[error("a service must not store data in a temporary folder: {0}")]
    TemporaryFolder(String),
    #[error("{error}. {obstacles}")]
    Sandbox {
        error: Box<ProcessError>,
        obstacles: String,
    },
}

impl ProcessError {
    /// Adds what the systemd unit has to do with the error.
    pub(crate) fn with_obstacles(self, obstacles: &[String]) -> ProcessError {
        match obstacles {
            [] => self,
            _ => ProcessError::Sandbox {
                error: Box::new(self),
                obstacles: obstacles.join(". "),
            },
        }
    }

    pub(crate) fn exit_code(&self) -> ExitCode {
        ExitCode::from(match self {
            ProcessError::Load(_) | ProcessError::Config(_) | ProcessError::TemporaryFolder(_) => EXIT_CONFIG,
            ProcessError::Sandbox { error, .. } => return error.exit_code(),
            _ => EXIT_FAILED,
        })
    }
}
