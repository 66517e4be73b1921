//! The results of a command that changes several resources.

use serde::Serialize;

use crate::exit::{Error, ExitCode};
use crate::kafka::KafkaError;
use crate::output::{Block, Output, View};

/// The result for one resource.
#[derive(Debug, Serialize)]
pub(crate) struct Outcome {
    name: String,
    /// The change that was made, such as `deleted`, or `failed`.
    result: String,
    error: Option<String>,
}

/// The results of one command, in order.
#[derive(Debug, Default, Serialize)]
#[serde(transparent)]
pub(crate) struct Outcomes {
    list: Vec<Outcome>,
    #[serde(skip)]
    failures: Vec<KafkaError>,
}

impl View for Outcomes {
    fn blocks(&self) -> Vec<Block> {
        table(self.list.iter())
    }

    fn terminal_blocks(&self) -> Vec<Block> {
        let (failed, done): (Vec<_>, Vec<_>) = self.list.iter().partition(|outcome| outcome.error.is_some());
        table(failed.into_iter().chain(done))
    }
}

fn table<'a>(outcomes: impl Iterator<Item = &'a Outcome>) -> Vec<Block> {
    let rows = outcomes.map(|outcome| vec![outcome.name.clone(), outcome.result.clone()]);
    vec![Block::table(&["NAME", "RESULT"], rows.collect())]
}

impl Outcomes {
    /// Records that `name` was `done`, or the error.
    pub(crate) fn add(&mut self, name: &str, done: &str, result: Result<(), KafkaError>) {
        let name = name.to_owned();
        match result {
            Ok(()) => self.list.push(Outcome {
                name,
                result: done.to_owned(),
                error: None,
            }),
            Err(error) => {
                self.list.push(Outcome {
                    name,
                    result: "failed".to_owned(),
                    error: Some(error.to_string()),
                });
                self.failures.push(error);
            }
        }
    }

    /// Shows the results. Fails if there was an error.
    pub(crate) fn finish(self, output: &mut Output) -> Result<(), Error> {
        output.show(&self)?;
        report_failures(self.list.len(), self.failures, output)
    }
}

/// Reports the failures, those with the same cause together. Returns an error if there is at least one.
pub(crate) fn report_failures(
    total: usize,
    failures: Vec<KafkaError>,
    output: &mut Output,
) -> Result<(), Error> {
    let failed = failures.len();
    if total == 1 || failed == 0 {
        return failures
            .into_iter()
            .next()
            .map_or(Ok(()), |failure| Err(failure.into()));
    }
    let code = if failures.iter().all(KafkaError::is_timeout) {
        ExitCode::Timeout
    } else {
        ExitCode::Failed
    };
    let mut distinct: Vec<KafkaError> = Vec::new();
    for failure in failures {
        if !distinct.iter_mut().any(|known| known.merge(&failure)) {
            distinct.push(failure);
        }
    }
    for failure in distinct {
        output.error(&failure.into());
    }
    Err(Error::Partly { failed, total, code })
}
