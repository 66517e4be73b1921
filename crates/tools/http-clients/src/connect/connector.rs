//! A connector with its tasks, as the workers return it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::secrets::Secrets;

/// Stack traces can contain long quotes.
const TRACE_CHARS_MAX: usize = 100_000;
const LINE_CHARS_MAX: usize = 500;
const FAILED: &str = "FAILED";

/// The response to `GET /connectors?expand=info&expand=status`, for one connector.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct ConnectorResponse {
    pub(super) info: Info,
    pub(super) status: Status,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct Info {
    pub(super) name: String,
    #[serde(default)]
    pub(super) config: BTreeMap<String, String>,
    #[serde(rename = "type")]
    kind: Option<String>,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct Status {
    connector: State,
    #[serde(default)]
    tasks: Vec<State>,
}

#[derive(Clone, Debug, Deserialize)]
struct State {
    /// Only of a task.
    #[serde(default)]
    id: u32,
    state: String,
    #[serde(default)]
    worker_id: String,
    trace: Option<String>,
}

/// A connector. It contains no secrets.
#[derive(Clone, Debug, Serialize)]
pub struct Connector {
    pub connector: String,
    /// `source` or `sink`.
    #[serde(rename = "type")]
    pub kind: String,
    pub class: String,
    pub state: String,
    pub worker: String,
    pub error: Option<TaskError>,
    pub tasks: Vec<Task>,
    /// The consumer group of a sink.
    pub group: Option<String>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Task {
    pub id: u32,
    pub state: String,
    pub worker: String,
    pub error: Option<TaskError>,
}

/// Why a connector or a task has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TaskError {
    /// The first line of the stack trace.
    pub summary: String,
    /// The innermost cause, which usually says what to do.
    pub cause: Option<String>,
    pub trace: String,
}

impl Status {
    pub(super) fn has_failed(&self) -> bool {
        let mut states = std::iter::once(&self.connector).chain(&self.tasks);
        states.any(|one| one.state == FAILED)
    }
}

impl Connector {
    pub(super) fn of(response: ConnectorResponse, secrets: &Secrets) -> Self {
        let ConnectorResponse { info, status } = response;
        let setting = |key: &str| info.config.get(key).cloned();
        let kind = info.kind.unwrap_or_default();
        // Connect's default for the group of a sink (KIP-458 allows other ids).
        let group = || {
            let own = setting("consumer.override.group.id");
            own.unwrap_or_else(|| format!("connect-{}", info.name))
        };
        let group = (kind == "sink").then(group);
        Connector {
            kind,
            class: setting("connector.class").unwrap_or_default(),
            error: status.connector.error(secrets),
            state: status.connector.state,
            worker: status.connector.worker_id,
            tasks: status
                .tasks
                .into_iter()
                .map(|task| Task {
                    id: task.id,
                    error: task.error(secrets),
                    state: task.state,
                    worker: task.worker_id,
                })
                .collect(),
            group,
            connector: info.name,
        }
    }

    pub fn failed_tasks(&self) -> usize {
        self.tasks.iter().filter(|task| task.state == FAILED).count()
    }

    pub fn has_failed(&self) -> bool {
        self.state == FAILED || self.failed_tasks() > 0
    }

    /// The error of the connector, or of the first task that has failed.
    pub fn first_error(&self) -> Option<&TaskError> {
        let of_tasks = || self.tasks.iter().find_map(|task| task.error.as_ref());
        self.error.as_ref().or_else(of_tasks)
    }
}

impl State {
    fn error(&self, secrets: &Secrets) -> Option<TaskError> {
        let trace = self.trace.as_deref().filter(|trace| !trace.trim().is_empty())?;
        Some(TaskError::of(&secrets.hide_in_trace(trace)))
    }
}

impl TaskError {
    fn of(trace: &str) -> Self {
        let line = |text: &str| text.trim().chars().take(LINE_CHARS_MAX).collect::<String>();
        let mut causes = trace
            .lines()
            .filter_map(|line| line.trim().strip_prefix("Caused by: "));
        TaskError {
            summary: trace.trim().lines().next().map(line).unwrap_or_default(),
            cause: causes.next_back().map(line),
            trace: trace.chars().take(TRACE_CHARS_MAX).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_cause_is_found() {
        let error = TaskError::of(
            "org.apache.kafka.connect.errors.ConnectException: Exiting WorkerSinkTask\n\tat Worker.run(Worker.java:1)\n\
             Caused by: org.apache.kafka.connect.errors.DataException: orders\n\t... 3 more\n\
             Caused by: java.net.ConnectException: Connection refused\n\t... 9 more\n",
        );
        assert_eq!(
            error.summary,
            "org.apache.kafka.connect.errors.ConnectException: Exiting WorkerSinkTask"
        );
        assert_eq!(
            error.cause.as_deref(),
            Some("java.net.ConnectException: Connection refused")
        );
        assert_eq!(TaskError::of("java.lang.Error").cause, None);
    }
}
