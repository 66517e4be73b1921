//! `api/group/redrive`: sends the dead letters of a share group back to their original topics.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use serde::Deserialize;
use strom_kafka_client::Deadline;
use strom_operations::redrive::{LetterPositions, Redrive, RedriveError, RedriveOptions, RedriveReport};
use strom_tasks::join;

use crate::app::App;
use crate::error::{ApiError, ErrorKind, Json};
use crate::input::Input;
use crate::sessions::Session;
use crate::user::User;

/// No further step begins after these times, because proxies end long requests.
const PREVIEW_TIME: Duration = Duration::from_secs(5);
const RUN_TIME: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
pub(super) struct RedriveRequest {
    group: String,
    dead_letter_topic: Option<String>,
    until: Option<LetterPositions>,
    #[serde(default)]
    skip_unsendable: bool,
    #[serde(default)]
    execute: bool,
}

impl From<RedriveError> for ApiError {
    fn from(error: RedriveError) -> Self {
        let kind = match error {
            RedriveError::Kafka(error) => return error.into(),
            RedriveError::NoDeadLetterTopic(_) => ErrorKind::NotFound,
            RedriveError::OpenTransaction(_) => ErrorKind::Busy,
            RedriveError::Unsendable { .. }
            | RedriveError::RecordRefused { .. }
            | RedriveError::Fenced
            | RedriveError::TopicReplaced(_) => ErrorKind::Conflict,
            RedriveError::NotCompacted(_) | RedriveError::InvalidCheckpoint(..) => ErrorKind::Refused,
        };
        ApiError::new(kind, error.to_string())
    }
}

pub(super) async fn redrive(
    State(app): State<Arc<App>>,
    user: User,
    Input(request): Input<RedriveRequest>,
) -> Result<Json<RedriveReport>, ApiError> {
    user.check_change(request.execute)?;
    let options = RedriveOptions {
        group: request.group,
        dead_letter_topic: request.dead_letter_topic,
        execute: request.execute,
        skip_unsendable: request.skip_unsendable,
        until: request.until,
    };
    // If the browser disconnects, the run must not leave its transaction open. So it has its own task.
    let task = tokio::spawn(Box::pin(run_steps(app, user.session, options)));
    join(task).await.map(Json)
}

async fn run_steps(
    app: Arc<App>,
    session: Arc<Session>,
    options: RedriveOptions,
) -> Result<RedriveReport, ApiError> {
    let _permit = app.reader_permit().await?;
    let client = session.client.with_own_connections(RUN_TIME);
    let mut redrive = Redrive::start(&client, &options, app.clock.wall()).await?;
    let deadline = Deadline::after(if options.execute { RUN_TIME } else { PREVIEW_TIME });
    let outcome = loop {
        match redrive.step(app.clock.wall()).await {
            Ok(true) if !deadline.has_passed() => {}
            outcome => break outcome,
        }
    };
    if options.execute {
        let (records, failed) = (redrive.records(), outcome.is_err());
        tracing::info!(group = ?options.group, user = ?session.user, records, failed, "dead letters were sent back in the console");
    }
    outcome?;
    Ok(redrive.finish().await)
}
