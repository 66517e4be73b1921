//! Errors of the commands, and the exit codes they lead to.

use std::io;

use strom_operations::passwords::PasswordFileError;
use thiserror::Error;

use crate::kafka::KafkaError;
use crate::profiles::ProfileError;

/// The exit codes of all commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitCode {
    /// Success.
    Ok,
    /// Complete or partial failure.
    Failed,
    /// The command line or the input is invalid. Nothing was changed.
    Usage,
    /// A health check failed.
    Unhealthy,
    /// Timeout. The operation may still complete.
    Timeout,
}

impl ExitCode {
    /// The exit code of the process.
    pub const fn code(self) -> u8 {
        match self {
            Self::Ok => 0,
            Self::Failed => 1,
            Self::Usage => 2,
            Self::Unhealthy => 3,
            Self::Timeout => 4,
        }
    }
}

impl From<ExitCode> for std::process::ExitCode {
    fn from(code: ExitCode) -> Self {
        Self::from(code.code())
    }
}

/// Why a command failed.
#[derive(Debug, Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Kafka(#[from] KafkaError),
    #[error("{0}")]
    Usage(String),
    #[error(transparent)]
    Profile(#[from] ProfileError),
    #[error("{message}")]
    Failed { message: String, hint: Option<String> },
    /// The command has stopped waiting. The operation may still complete.
    #[error("{message}")]
    Stalled { message: String, hint: String },
    #[error("{0}")]
    Unhealthy(String),
    #[error("{what}: {source}")]
    Input { what: String, source: io::Error },
    #[error(transparent)]
    PasswordFile(#[from] PasswordFileError),
    #[error("cannot write the output: {0}")]
    Output(#[source] io::Error),
    /// `apply --dry-run --exit-code` found differences, which were shown.
    #[error("there are differences")]
    Differs,
    /// `apply --dry-run --exit-code` could not compare.
    #[error(transparent)]
    Unknown(Box<Error>),
    /// Each failure was already reported.
    #[error("{failed} of {total} failed")]
    Partly {
        failed: usize,
        total: usize,
        code: ExitCode,
    },
}

impl From<strom_declarations::Error> for Error {
    fn from(error: strom_declarations::Error) -> Self {
        match error {
            strom_declarations::Error::Invalid(message) => Self::Usage(message),
            strom_declarations::Error::Kafka(error) => Self::Kafka(error),
            other => Self::Failed {
                message: other.to_string(),
                hint: other.hint().map(str::to_owned),
            },
        }
    }
}

impl Error {
    pub(crate) fn failed(message: impl Into<String>, hint: impl Into<String>) -> Self {
        Self::Failed {
            message: message.into(),
            hint: Some(hint.into()),
        }
    }

    pub(crate) fn exit_code(&self) -> ExitCode {
        match self {
            Self::Kafka(error) if error.is_timeout() => ExitCode::Timeout,
            Self::Kafka(_)
            | Self::Failed { .. }
            | Self::Input { .. }
            | Self::PasswordFile(_)
            | Self::Output(_)
            | Self::Differs => ExitCode::Failed,
            Self::Unknown(error) => match error.exit_code() {
                ExitCode::Failed => ExitCode::Usage,
                other => other,
            },
            Self::Usage(_) | Self::Profile(_) => ExitCode::Usage,
            Self::Stalled { .. } => ExitCode::Timeout,
            Self::Unhealthy(_) => ExitCode::Unhealthy,
            Self::Partly { code, .. } => *code,
        }
    }

    /// What the user can try next.
    pub(crate) fn hint(&self) -> Option<&str> {
        match self {
            Self::Kafka(error) => error.hint(),
            Self::Failed { hint, .. } => hint.as_deref(),
            Self::Stalled { hint, .. } => Some(hint),
            Self::Unknown(error) => error.hint(),
            _ => None,
        }
    }

    /// Whether the reader of the output has closed the pipe, which is not a failure (`strom consume … | head`).
    pub(crate) fn is_closed_pipe(&self) -> bool {
        matches!(self, Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }
}
