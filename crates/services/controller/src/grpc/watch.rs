//! WatchMetadata: streams a snapshot and then all new entries, while the watcher keeps up and this controller is in
//! contact with a quorum.

use std::time::Duration;

use strom_metadata::{FeatureRange, STROM_VERSION};
use strom_proto::convert::service_error;
use strom_proto::status::to_status;
use strom_proto::v1;
use strom_proto::v1::metadata_update::Update;
use strom_tasks::{OnFailure, Shutdown};
use strom_types::{ErrorCode, MetadataOffset};
use thiserror::Error;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::debug;

use super::Service;
use crate::state_machine::{MetadataLog, UpdatesSince};

/// Updates that are queued for a slow watcher. Each has at most about 1 MB.
const UPDATES_AHEAD: usize = 4;
const ENTRIES_AT_ONCE: usize = 64;
/// Interval of messages on an idle stream, so that watchers notice a broken one.
const KEEP_ALIVE: Duration = Duration::from_secs(3);
/// A watcher that reads nothing for this time is disconnected. It resumes at its position.
const STALL_MAX: Duration = Duration::from_secs(30);
/// A watch ends after this time without a quorum. It does not end at once, because some watchers reconnect without a
/// pause.
const QUORUM_LOST_MAX: Duration = Duration::from_secs(1);

type Sender = mpsc::Sender<Result<v1::MetadataUpdate, Status>>;

#[derive(Debug, Error)]
enum WatchEnd {
    #[error("the watcher disconnected")]
    Gone,
    #[error("the watcher reads nothing")]
    Stalled,
    #[error("this controller has no contact with a quorum")]
    NoQuorum,
}

impl Service {
    pub(super) fn watch(
        &self,
        request: v1::WatchMetadataRequest,
    ) -> Result<ReceiverStream<Result<v1::MetadataUpdate, Status>>, Status> {
        self.inner.check_cluster(&request.cluster_id)?;
        let log = self.inner.log.clone();
        let image = log.image();
        let level = image.feature_level();
        if !FeatureRange::from_proto(request.features).contains(level) {
            // The watcher would stop at the first record that it does not know, and continue to serve old metadata.
            return Err(to_status(&service_error(
                ErrorCode::UnsupportedVersion,
                format!(
                    "the cluster runs at {STROM_VERSION} {level}, which {:?} does not support",
                    request.client
                ),
            )));
        }
        let (sender, updates) = mpsc::channel(UPDATES_AHEAD);
        let position = MetadataOffset(request.applied);
        let client = request.client;
        let has_quorum = self.has_quorum.clone();
        self.inner.tasks.spawn(
            "metadata watch",
            OnFailure::Log,
            move |stop: Shutdown| async move {
                tokio::select! {
                    () = stop.cancelled() => {}
                    Err(ended) = feed(log, position, has_quorum, &sender) => {
                        debug!(client, %ended, "metadata watch ended");
                        if matches!(ended, WatchEnd::NoQuorum) {
                            let error = service_error(ErrorCode::ControllerUnavailable, ended.to_string());
                            // If this fails, the watcher still sees that the stream ends.
                            let _ = sender.try_send(Err(to_status(&error)));
                        }
                    }
                }
                Ok::<(), std::convert::Infallible>(())
            },
        );
        Ok(ReceiverStream::new(updates))
    }
}

/// Sends the entries that the watcher lacks. Committed entries are valid on any controller, but only a controller with
/// a quorum may report that there are no more.
async fn feed(
    log: MetadataLog,
    mut position: MetadataOffset,
    mut has_quorum: watch::Receiver<bool>,
    sender: &Sender,
) -> Result<(), WatchEnd> {
    let mut changes = log.changes();
    loop {
        changes.mark_unchanged();
        let since = log.updates_since(position, ENTRIES_AT_ONCE);
        for (index, update) in log.messages(&since) {
            send(sender, update).await?;
            position = index;
        }
        if let UpdatesSince::Nothing = since {
            tokio::select! {
                Ok(()) = changes.changed() => {}
                () = sleep(KEEP_ALIVE) => send(sender, Update::CaughtUp(position.get())).await?,
                () = sender.closed() => return Err(WatchEnd::Gone),
                () = quorum_lost(&mut has_quorum) => return Err(WatchEnd::NoQuorum),
            }
        }
    }
}

/// Returns after [`QUORUM_LOST_MAX`] without a quorum.
async fn quorum_lost(has_quorum: &mut watch::Receiver<bool>) {
    loop {
        let stopping = has_quorum.wait_for(|held| !held).await.is_err();
        let back = timeout(QUORUM_LOST_MAX, has_quorum.wait_for(|held| *held)).await;
        if stopping || !back.is_ok_and(|back| back.is_ok()) {
            return;
        }
    }
}

async fn send(sender: &Sender, update: Update) -> Result<(), WatchEnd> {
    let message = v1::MetadataUpdate { update: Some(update) };
    match timeout(STALL_MAX, sender.send(Ok(message))).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) => Err(WatchEnd::Gone),
        Err(_) => Err(WatchEnd::Stalled),
    }
}
