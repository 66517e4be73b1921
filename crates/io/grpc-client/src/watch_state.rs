//! The state of a metadata watch, without its transport. It applies updates to the image, and decides when to switch
//! to another controller.

use std::sync::Arc;
use std::time::Duration;

use strom_links::LinkReport;
use strom_metadata::{Delta, Image, ImageError, SUPPORTED_FEATURES};
use strom_proto::v1::{self, metadata_update::Update};
use strom_types::{BrokerEpoch, MetadataOffset, Mono};
use thiserror::Error;

use crate::known_controllers::KnownControllers;
use crate::leader_search::next_after;

/// One metadata change. Brokers need every change, in order.
#[derive(Clone, Debug)]
pub struct MetadataChange {
    pub image: Arc<Image>,
    pub delta: Arc<Delta>,
    /// The delta may cover many entries.
    pub is_snapshot: bool,
    /// The entry that has made the change, unless it is a snapshot.
    pub batch: Option<Arc<v1::MetadataBatch>>,
}

/// Why a watch ended.
#[derive(Debug, Error)]
pub enum WatchError {
    #[error("{0}")]
    Stream(String),
    #[error("the controllers refuse to send metadata to this version: {0}")]
    UnsupportedVersion(String),
    #[error(transparent)]
    Image(#[from] ImageError),
    #[error("the controllers belong to cluster {theirs}, but this node belongs to {ours}")]
    OtherCluster { ours: String, theirs: String },
    #[error("invalid metadata snapshot: {0}")]
    Snapshot(&'static str),
    #[error("the controller has sent nothing for too long")]
    Silent,
    #[error("the link to the controller has become slow")]
    SlowLink,
    #[error(
        "the controller lags: it has sent entries up to {applied}, but the leader has committed {committed}"
    )]
    Behind {
        applied: MetadataOffset,
        committed: MetadataOffset,
    },
    #[error("the controller lags: its metadata lacks this broker's registration in entry {0}")]
    BeforeRegistration(BrokerEpoch),
    #[error("the controller's metadata does not continue that of this node")]
    Diverged,
    #[error("the controller's metadata is from before a recovery")]
    EarlierTimeline,
}

impl WatchError {
    /// Whether this version of Strom cannot read the cluster's metadata.
    pub fn needs_other_version(&self) -> bool {
        match self {
            WatchError::UnsupportedVersion(_) => true,
            WatchError::Image(error) => error.needs_other_version(),
            _ => false,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct WatchTimes {
    /// Controllers send their progress more often than this. If nothing arrives for longer, the stream is broken.
    pub silence_max: Duration,
    /// How long a watch may lag behind the index that the leader has committed.
    pub lag_max: Duration,
    /// Pause between two watches. It doubles up to `pause_max` while no controller sends an update.
    pub pause_min: Duration,
    pub pause_max: Duration,
}

impl Default for WatchTimes {
    fn default() -> Self {
        WatchTimes {
            silence_max: Duration::from_secs(15),
            lag_max: Duration::from_secs(2),
            pause_min: Duration::from_millis(100),
            pause_max: Duration::from_millis(400),
        }
    }
}

/// The metadata image, and the state of the current watch that updates it.
#[derive(Debug)]
pub struct WatchState {
    times: WatchTimes,
    endpoints: Vec<String>,
    watched: String,
    image: Arc<Image>,
    applied: MetadataOffset,
    /// The epoch of this broker. Other nodes have none.
    broker_epoch: Option<BrokerEpoch>,
    promised_timeline: u64,
    /// An entry did not apply to the image, so the next watch begins with a snapshot.
    needs_snapshot: bool,
    /// The parts of a snapshot received so far.
    snapshot: Vec<v1::MetadataRecord>,
    last_update: Mono,
    /// This watch has received an update.
    is_up: bool,
    pause: Duration,
    /// The last known index that the leader has committed.
    committed: MetadataOffset,
    /// A committed index that this watch has not reached yet, and since when.
    behind: Option<(MetadataOffset, Mono)>,
    slow_controllers: Vec<String>,
}

impl WatchState {
    /// The first watch uses the controller at `first`. Later ones follow the order of `endpoints`.
    pub fn new(times: WatchTimes, endpoints: Vec<String>, first: String) -> Self {
        WatchState {
            times,
            endpoints,
            watched: first,
            image: Arc::new(Image::default()),
            applied: MetadataOffset(0),
            broker_epoch: None,
            promised_timeline: 0,
            needs_snapshot: false,
            snapshot: Vec::new(),
            last_update: Mono(0),
            is_up: false,
            pause: times.pause_min,
            committed: MetadataOffset(0),
            behind: None,
            slow_controllers: Vec::new(),
        }
    }

    /// Refuses metadata from before the registration with this epoch. The broker's logs may reflect newer
    /// metadata. Replaying an old reassignment or retention setting would delete their records.
    pub fn begin_at_registration(&mut self, epoch: BrokerEpoch) {
        self.broker_epoch = Some(epoch);
    }

    /// Refuses the metadata of earlier timelines.
    pub fn promise(&mut self, timeline: u64) {
        self.promised_timeline = self.promised_timeline.max(timeline);
    }

    /// Sets the endpoints of all controllers.
    pub fn follow(&mut self, endpoints: Vec<String>) {
        self.endpoints = endpoints;
    }

    /// An error ends the watch, because its link has become slow while another one is good. A later watch may stay with that
    /// controller, because the others may lag.
    pub fn check_link(&mut self, report: &LinkReport) -> Result<(), WatchError> {
        let before = std::mem::replace(&mut self.slow_controllers, report.slow_controllers.clone());
        match self.slow_controllers.contains(&self.watched) && !before.contains(&self.watched) {
            true => Err(WatchError::SlowLink),
            false => Ok(()),
        }
    }

    /// See [`KnownControllers::are_all_known`].
    pub fn knows_controllers(&self) -> bool {
        KnownControllers::are_all_known(&self.image, self.applied, self.committed)
    }

    /// The controller to watch.
    pub fn endpoint(&self) -> &str {
        &self.watched
    }

    pub fn image(&self) -> &Arc<Image> {
        &self.image
    }

    /// The index up to which all entries have been applied. At least the image's index.
    pub fn applied(&self) -> MetadataOffset {
        self.applied
    }

    /// Whether the current watch has received an update yet.
    pub fn is_up(&self) -> bool {
        self.is_up
    }

    /// Begins a watch and returns its request. `client` identifies this node in the controllers' logs.
    pub fn begin(&mut self, now: Mono, client: &str) -> v1::WatchMetadataRequest {
        self.snapshot.clear();
        self.last_update = now;
        self.is_up = false;
        self.restart_lag_timer(now);
        v1::WatchMetadataRequest {
            cluster_id: self.image.cluster_id().to_owned(),
            applied: if self.needs_snapshot {
                0
            } else {
                self.applied.get()
            },
            client: client.to_owned(),
            features: Some(SUPPORTED_FEATURES.to_proto()),
        }
    }

    /// Applies the next update. `Some` = the image has changed. An error ends the watch.
    pub fn take(&mut self, now: Mono, update: Update) -> Result<Option<MetadataChange>, WatchError> {
        if index_of(&update).timeline() < self.promised_timeline {
            return Err(WatchError::EarlierTimeline);
        }
        if let Some(epoch) = self.broker_epoch
            && !epoch.is_registered_by(index_of(&update))
        {
            return Err(WatchError::BeforeRegistration(epoch));
        }
        self.last_update = now;
        self.is_up = true;
        self.pause = self.times.pause_min;
        let change = match update {
            Update::Snapshot(part) => {
                // Receiving a long snapshot does not count as lag.
                self.restart_lag_timer(now);
                self.snapshot.extend(part.chunk.unwrap_or_default().records);
                if !part.last {
                    return Ok(None);
                }
                let records = std::mem::take(&mut self.snapshot);
                Some(self.install(MetadataOffset(part.index), records)?)
            }
            Update::Delta(_) if !self.snapshot.is_empty() => {
                return Err(WatchError::Snapshot("it contains a delta"));
            }
            Update::Delta(delta) => {
                self.apply(MetadataOffset(delta.index), delta.batch.unwrap_or_default())?
            }
            Update::CaughtUp(index) => {
                self.applied = self.applied.max(MetadataOffset(index));
                None
            }
        };
        self.applied = self.applied.max(self.image.index);
        if self.behind.is_some_and(|(index, _)| index <= self.applied) {
            self.behind = None;
            self.start_lag_timer(now);
        }
        Ok(change)
    }

    /// Sets the index that the leader has committed.
    pub fn committed(&mut self, now: Mono, index: MetadataOffset) {
        self.committed = self.committed.max(index);
        self.start_lag_timer(now);
    }

    /// When to give up this watch unless an update arrives.
    pub fn due(&self) -> Mono {
        let silent = self.last_update + self.times.silence_max;
        let late = self.behind.map(|(_, since)| since + self.times.lag_max);
        late.map_or(silent, |late| late.min(silent))
    }

    /// Returns why to give up this watch, if it is due.
    pub fn overdue(&self, now: Mono) -> Option<WatchError> {
        match self.behind {
            _ if now < self.due() => None,
            Some((committed, since)) if now >= since + self.times.lag_max => Some(WatchError::Behind {
                applied: self.applied,
                committed,
            }),
            _ => Some(WatchError::Silent),
        }
    }

    /// Call this when a watch has ended. It selects the next controller and returns the pause before trying it.
    pub fn ended(&mut self) -> Duration {
        self.watched = next_after(&self.endpoints, &self.watched);
        let pause = self.pause;
        self.pause = (pause * 2).min(self.times.pause_max);
        pause
    }

    fn start_lag_timer(&mut self, now: Mono) {
        if self.behind.is_none() && self.committed > self.applied {
            self.behind = Some((self.committed, now));
        }
    }

    fn restart_lag_timer(&mut self, now: Mono) {
        if let Some((_, since)) = &mut self.behind {
            *since = now;
        }
    }

    fn install(
        &mut self,
        index: MetadataOffset,
        records: Vec<v1::MetadataRecord>,
    ) -> Result<MetadataChange, WatchError> {
        if index < self.image.index {
            return Err(WatchError::Snapshot("it is older than the current metadata"));
        }
        let new = Image::from_records(index, records)?;
        let (ours, theirs) = (self.image.cluster_id(), new.cluster_id());
        if !ours.is_empty() && ours != theirs {
            return Err(WatchError::OtherCluster {
                ours: ours.to_owned(),
                theirs: theirs.to_owned(),
            });
        }
        // A broker would delete the logs that the controllers no longer know.
        let is_lost = |position| new.safeguards().lineage.contradicts(position);
        if self.broker_epoch.is_some() && self.image.position().is_some_and(is_lost) {
            return Err(WatchError::Diverged);
        }
        self.needs_snapshot = false;
        let delta = Delta::between(&self.image, &new);
        Ok(self.changed(new, delta, None))
    }

    fn apply(
        &mut self,
        index: MetadataOffset,
        batch: v1::MetadataBatch,
    ) -> Result<Option<MetadataChange>, WatchError> {
        if index <= self.image.index {
            return Ok(None);
        }
        if batch.previous.map(Into::into) != self.image.position() {
            self.needs_snapshot = true;
            return Err(WatchError::Diverged);
        }
        let mut image = Image::clone(&self.image);
        let applied = image.apply(index, &batch);
        // If this version cannot read the records, a snapshot does not help.
        let is_version = |error: &ImageError| {
            matches!(
                error,
                ImageError::UnknownRecord | ImageError::UnsupportedLevel { .. }
            )
        };
        self.needs_snapshot = applied.as_ref().is_err_and(|error| !is_version(error));
        let delta = applied?;
        Ok(Some(self.changed(image, delta, Some(batch))))
    }

    fn changed(&mut self, image: Image, delta: Delta, batch: Option<v1::MetadataBatch>) -> MetadataChange {
        self.image = Arc::new(image);
        MetadataChange {
            image: self.image.clone(),
            delta: Arc::new(delta),
            is_snapshot: batch.is_none(),
            batch: batch.map(Arc::new),
        }
    }
}

fn index_of(update: &Update) -> MetadataOffset {
    MetadataOffset(match update {
        Update::Snapshot(part) => part.index,
        Update::Delta(delta) => delta.index,
        Update::CaughtUp(index) => *index,
    })
}

#[cfg(test)]
mod tests;
