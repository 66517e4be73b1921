//! What a replica knows of the part of its log that is in the object store. The leader of a tiered or backed-up partition
//! has a [`RemoteLog`] as long as it leads. `tiering` drives it.

pub mod manifests;
mod segment_batches;
mod storage;

use strom_config::{RemoteLogMode, TopicConfig};
use strom_locks::Mutex;
use strom_remote_log::{Config, ConfirmedCopies, RemoteLog, RemoteMode};
use strom_replication::RemoteEnd;
use strom_types::{ErrorCode, LeaderEpoch, Mono, Offset};

pub use segment_batches::SegmentBatches;
pub use storage::RemoteStorage;

/// The remote part of one replica's log. Its lock may be taken while the partition's lock is held, but not the other way
/// round.
pub struct RemotePartition {
    state: Mutex<State>,
}

struct State {
    mode: RemoteLogMode,
    /// What the remote log of a leader has to do. `None` if leaders leave the object store alone.
    wanted: Option<RemoteMode>,
    led: Option<Box<LedRemoteLog>>,
}

/// The remote log of the current leadership.
pub struct LedRemoteLog {
    pub leader_epoch: LeaderEpoch,
    pub log: RemoteLog,
    /// What `log` knows of the topic's settings.
    pub config: Config,
    /// What `log` knows of the local log.
    pub local: LocalLogPosition,
    /// The scheduled tick.
    pub next_tick: Option<Mono>,
    pub copies: ConfirmedCopies,
}

impl LedRemoteLog {
    /// Whether an operator may have to repair the object store.
    pub fn is_waiting(&self) -> bool {
        self.log.is_waiting() || (self.copies.is_stalled() && self.config.mode.is_tiered())
    }
}

/// What has to change before more of the local log can be uploaded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LocalLogPosition {
    pub start: Offset,
    /// Where the active segment begins.
    pub complete_end: Offset,
    /// The last stable offset, but at most `complete_end`.
    pub uploadable_end: Offset,
    /// See [`LocalLog::compacted_end`](strom_remote_log::LocalLog::compacted_end).
    pub compacted_end: Offset,
}

impl State {
    /// Whether readers, retention and DeleteRecords depend on the object store.
    fn is_tiered(&self) -> bool {
        !matches!(self.mode, RemoteLogMode::Disabled | RemoteLogMode::Deleting)
    }

    /// The remote log of the leadership, once it knows that the topic is tiered. Before that, it may still have records
    /// that are deleted.
    fn tiered_log(&self) -> Option<&RemoteLog> {
        let led = self.led.as_ref().filter(|led| led.config.mode.is_tiered());
        led.map(|led| &led.log)
    }
}

impl RemotePartition {
    pub(crate) fn new(topic: &TopicConfig) -> Self {
        RemotePartition {
            state: Mutex::new(State {
                mode: topic.remote_log,
                wanted: remote_mode(topic),
                led: None,
            }),
        }
    }

    pub(crate) fn set_config(&self, topic: &TopicConfig) {
        let mut state = self.state.lock();
        (state.mode, state.wanted) = (topic.remote_log, remote_mode(topic));
    }

    /// Whether the log includes the records in the object store.
    pub fn is_tiered(&self) -> bool {
        self.state.lock().is_tiered()
    }

    /// Whether the topic has given up its records in the object store.
    pub(crate) fn was_tiered(&self) -> bool {
        self.state.lock().mode == RemoteLogMode::Deleting
    }

    /// Whether leaders upload this log, for tiered storage or for backups.
    pub fn is_uploaded(&self) -> bool {
        let state = self.state.lock();
        state.is_tiered() || state.wanted == Some(RemoteMode::BackedUp)
    }

    /// `None` unless this replica leads and has read the newest manifest.
    pub fn led<R>(&self, query: impl FnOnce(&RemoteLog) -> R) -> Option<R> {
        let state = self.state.lock();
        let ready = state.led.as_ref().filter(|led| led.log.is_ready());
        ready.map(|led| query(&led.log))
    }

    /// `None` if the topic is not tiered. KAFKA_STORAGE_ERROR if it is unknown what the object store has: this replica
    /// does not lead, or has not read the newest manifest yet.
    pub fn query<R>(&self, query: impl FnOnce(&RemoteLog) -> R) -> Result<Option<R>, ErrorCode> {
        let state = self.state.lock();
        if !state.is_tiered() {
            return Ok(None);
        }
        let ready = state.tiered_log().filter(|log| log.is_ready());
        Ok(Some(query(ready.ok_or(ErrorCode::KafkaStorageError)?)))
    }

    /// The log start that clients see.
    pub fn log_start(&self, local_start: Offset) -> Result<Offset, ErrorCode> {
        match self.query(|log| log.log_start(local_start)) {
            Ok(remote) => Ok(remote.unwrap_or(local_start)),
            // The object store cannot have older records, so consumers need not wait for it.
            Err(_) if local_start == 0 => Ok(0),
            Err(code) => Err(code),
        }
    }

    /// Local records may be deleted below this offset. `Offset::MAX` = no limit.
    pub(crate) fn local_deletion_end(&self) -> Offset {
        let state = self.state.lock();
        match &state.led {
            // Without `remote.log.storage.system.enable`, nobody will upload them.
            _ if !state.is_tiered() || state.mode == RemoteLogMode::Unavailable => Offset::MAX,
            // After a change of the mode, the old limit does not count any more.
            Some(led) if Some(led.config.mode) == state.wanted => led.log.local_deletion_end(),
            _ => 0,
        }
    }

    /// Local copies of tiered records must stay from this offset on, because the store may have lost their segments, or
    /// other brokers may use another store.
    pub(crate) fn confirmed_copies_end(&self) -> Offset {
        let state = self.state.lock();
        let led = state.led.as_ref();
        led.map_or(0, |led| led.copies.deletable_end(led.config.has_witness))
    }

    /// What the replica's state machine has to know.
    pub(crate) fn remote_end(&self) -> RemoteEnd {
        let state = self.state.lock();
        if !state.is_tiered() {
            return RemoteEnd::NotTiered;
        }
        let end = state.tiered_log().and_then(RemoteLog::confirmed_end);
        end.map_or(RemoteEnd::Unknown, RemoteEnd::Known)
    }

    /// The records below this offset are uploaded for a backup. `None` if the topic is tiered or not backed up.
    pub fn backed_up_end(&self) -> Option<Offset> {
        let state = self.state.lock();
        let led = state
            .led
            .as_ref()
            .filter(|led| led.config.mode == RemoteMode::BackedUp);
        let end = led.map_or(0, |led| led.log.local_deletion_end());
        (state.wanted == Some(RemoteMode::BackedUp)).then_some(end)
    }

    /// The records below this offset will also be deleted for later leaders. `Offset::MAX` if that does not depend on the
    /// object store.
    pub(crate) fn deleted_end(&self) -> Offset {
        let state = self.state.lock();
        if !state.is_tiered() {
            return Offset::MAX;
        }
        let stored = state.tiered_log().and_then(RemoteLog::stored);
        stored.map_or(0, |range| range.log_start)
    }

    /// Call this under the partition's lock, while the replica leads in this epoch.
    pub(crate) fn begin_leadership(&self, led: LedRemoteLog) {
        self.state.lock().led = Some(Box::new(led));
    }

    /// Call this under the partition's lock, so that no reader uses the state of an old leadership.
    pub(crate) fn end_leadership(&self) {
        let ended = self.state.lock().led.take();
        drop(ended);
    }

    pub fn leader_epoch(&self) -> Option<LeaderEpoch> {
        self.state.lock().led.as_ref().map(|led| led.leader_epoch)
    }

    /// Changes the remote log of a leadership, unless that has ended.
    pub fn change<R>(
        &self,
        leader_epoch: LeaderEpoch,
        change: impl FnOnce(&mut LedRemoteLog) -> R,
    ) -> Option<R> {
        let mut state = self.state.lock();
        let led = state.led.as_deref_mut();
        led.filter(|led| led.leader_epoch == leader_epoch).map(change)
    }
}

/// `None` if leaders leave the object store alone.
pub fn remote_mode(topic: &TopicConfig) -> Option<RemoteMode> {
    let backup = topic.backup;
    match topic.remote_log {
        RemoteLogMode::Unavailable => None,
        RemoteLogMode::Enabled => Some(RemoteMode::Enabled),
        // Restore points need the newer records, too.
        RemoteLogMode::ReadOnly if backup.is_enabled() => Some(RemoteMode::Enabled),
        RemoteLogMode::ReadOnly => Some(RemoteMode::CopyDisabled),
        // Backups have whole copies of compacted logs instead.
        _ if backup.is_enabled() && !topic.cleanup_policy.compact => Some(RemoteMode::BackedUp),
        // The topic may have been backed up before.
        _ if backup.has_backups => Some(RemoteMode::Disabled),
        // Later uploads must not continue these segments: they would lack the tombstones that belong to their records.
        _ if backup.had_backups && topic.cleanup_policy.compact => Some(RemoteMode::Disabled),
        RemoteLogMode::Deleting => Some(RemoteMode::Disabled),
        RemoteLogMode::Disabled => None,
    }
}
