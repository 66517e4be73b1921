//! WatchMetadata: streams a snapshot and then all new entries, while the watcher keeps up and this controller is in
//! contact with a quorum.

use std::time::Duration;

use strom_metadata::{FeatureRange, STROM_VERSION};
use strom_proto::convert::service_error;
use strom_proto::status::to_status;
use strom_proto::v1;
use strom_proto::v1::metadata_update::Update;
use strom_raft_node::RaftStatus;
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
/// The same for a controller that is not a member. It gets no entries, and brokers cannot renew their leases without them.
const NOT_MEMBER_MAX: Duration = Duration::from_millis(50);

type Sender = mpsc::Sender<Result<v1::MetadataUpdate, Status>>;

#[derive(Debug, Error)]
enum WatchEnd {
    #[error("the watcher disconnected")]
    Gone,
    #[error("the watcher reads nothing")]
    Stalled,
    #[error("this controller has no contact with a quorum")]
    NoQuorum,
    #[error("this controller is not a member of the quorum")]
    NotMember,
}

impl Service {
    pub(super) fn watch(
        &self,
        request: v1::WatchMetadataRequest,
    ) -> Result<ReceiverStream<Result<v1::MetadataUpdate, Status>>, Status> {
        self.inner.check_cluster(&request.cluster_id)?;
        self.inner.recovery.check_current()?;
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
        let (has_quorum, status) = (self.has_quorum.clone(), self.inner.raft.status());
        self.inner.tasks.spawn(
            "metadata watch",
            OnFailure::Log,
            move |stop: Shutdown| async move {
                tokio::select! {
                    () = stop.cancelled() => {}
                    Err(ended) = feed(log, position, has_quorum, status, &sender) => {
                        debug!(client, %ended, "metadata watch ended");
                        if matches!(ended, WatchEnd::NoQuorum | WatchEnd::NotMember) {
                            let error = service_error(ErrorCode::ControllerUnavailable, ended.to_string());
                            // If this fails, the watcher still sees that the stream ends.
                            let _ = sender.try_send(Err(to_status(&error)));
                        }
                    }
                }
                Ok::<(), !>(())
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
    mut status: watch::Receiver<RaftStatus>,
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
                true = not_member(&mut status) => return Err(WatchEnd::NotMember),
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

/// Returns `true` after [`NOT_MEMBER_MAX`] outside the quorum, or `false` if raft has stopped.
async fn not_member(status: &mut watch::Receiver<RaftStatus>) -> bool {
    while status.wait_for(|status| !status.is_member).await.is_ok() {
        sleep(NOT_MEMBER_MAX).await;
        if !status.borrow().is_member {
            return true;
        }
    }
    false
}

async fn send(sender: &Sender, update: Update) -> Result<(), WatchEnd> {
    let message = v1::MetadataUpdate { update: Some(update) };
    match timeout(STALL_MAX, sender.send(Ok(message))).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) => Err(WatchEnd::Gone),
        Err(_) => Err(WatchEnd::Stalled),
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use strom_raft_node::RaftRole;

    use super::*;
    use crate::state_machine::{LogLimits, MetadataStateMachine};

    #[tokio::test(start_paused = true)]
    async fn a_removed_controller_ends_a_watch_before_it_misses_the_quorum() {
        let (_machine, log) = MetadataStateMachine::new(LogLimits::default());
        let (sender, _updates) = mpsc::channel(UPDATES_AHEAD);
        let has_quorum = watch::Sender::new(true);
        let status = watch::Sender::new(RaftStatus {
            role: RaftRole::Follower,
            term: 1,
            leader: None,
            commit: 0,
            applied: 0,
            is_member: true,
            ready_to_lead: false,
            feature_level_max: 1,
        });
        let (quorum, raft) = (has_quorum.subscribe(), status.subscribe());
        let mut fed = pin!(feed(log, MetadataOffset(0), quorum, raft, &sender));
        assert!(timeout(KEEP_ALIVE, &mut fed).await.is_err(), "a member goes on");
        status.send_modify(|status| status.is_member = false);
        let ended = timeout(NOT_MEMBER_MAX * 2, fed).await;
        assert!(matches!(ended, Ok(Err(WatchEnd::NotMember))), "{ended:?}");
    }
}
