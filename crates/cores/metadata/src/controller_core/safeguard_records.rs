//! The records that the active controller writes by itself: its leadership, the cluster time, the id of the object
//! store, and the positions of log directories. They change nothing that a restore point contains.

mod store_votes;

use std::time::Duration;

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_proto::v1::safe_mode::Cause;
use strom_types::{MetadataPosition, Mono, WallMs};

use super::CoreConfig;
use super::cluster_clock::ClusterClock;
use super::directory_reports::DirectoryReports;
use crate::features::SAFE_MODE_LEVEL;
use crate::image::{BrokerImage, Image, Safeguards};
use store_votes::StoreVotes;

const TRASH_EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct SafeguardRecords {
    leadership: u64,
    pub(super) clock: ClusterClock,
    pub(super) directories: DirectoryReports,
    stores: StoreVotes,
    /// The last restore point or manifest of another run that a broker has found in the cluster's store.
    other_run: Option<v1::FoundRestorePoint>,
    is_in_flight: bool,
    next_trash_expiry: Mono,
}

impl SafeguardRecords {
    pub(super) fn new(config: &CoreConfig) -> Self {
        SafeguardRecords {
            leadership: config.random,
            clock: ClusterClock::new(config.node_id, config.session_timeout),
            directories: DirectoryReports::default(),
            stores: StoreVotes::default(),
            other_run: None,
            is_in_flight: false,
            next_trash_expiry: Mono(0),
        }
    }

    /// This controller begins to lead.
    pub(super) fn restart(&mut self, image: &Image, now: Mono) {
        self.leadership = self.leadership.wrapping_add(1);
        self.clock.restart(image, now);
        self.directories = DirectoryReports::default();
        self.stores = StoreVotes::default();
        self.other_run = None;
        self.is_in_flight = false;
    }

    /// Whether [`is_lost`](Self::is_lost) cannot tell yet, because the lineage does not have this leadership.
    pub(super) fn awaits_lineage(&self, image: &Image) -> bool {
        (image.cluster_id().is_empty() || image.feature_level() >= SAFE_MODE_LEVEL)
            && image
                .position()
                .is_none_or(|position| position.leadership != self.leadership)
    }

    /// Whether the metadata lacks an entry that a broker has seen.
    pub(super) fn is_lost(&self, image: &Image, seen: MetadataPosition) -> bool {
        // Brokers can learn of a commit before this controller.
        seen.leadership != self.leadership && image.safeguards.lineage.contradicts(seen)
    }

    pub(super) fn report(
        &mut self,
        image: &Image,
        broker: &BrokerImage,
        heartbeat: &v1::BrokerHeartbeatRequest,
        now: Mono,
    ) {
        if let Some(wall_ms) = heartbeat.wall_ms {
            self.clock.report(broker.id, WallMs(wall_ms), now);
        }
        self.directories
            .report(image, broker, &heartbeat.directory_positions);
        self.stores.report(broker, &heartbeat.store_id);
        if image
            .safeguards
            .store_id
            .is_some_and(|id| id.as_bytes()[..] == heartbeat.store_id)
        {
            self.other_run = heartbeat.other_run.or(self.other_run);
        }
    }

    /// A record to commit alone, before any other.
    pub(super) fn take_due(&mut self, image: &Image, now: Mono) -> Option<Record> {
        if image.feature_level() < SAFE_MODE_LEVEL {
            self.directories = DirectoryReports::default();
            return None;
        }
        let id = self.leadership;
        let record = if image.position().is_none_or(|position| position.leadership != id) {
            Record::Leadership(v1::LeadershipRecord { id })
        } else if let Some(time) = self.clock.due_record(image, now) {
            Record::ClusterTime(time)
        } else if let Some(store_id) = self.stores.take_due(image, now) {
            self.other_run = None;
            Safeguards::object_store_record(store_id, None)
        } else if let Some(record) = self.other_run_record(image) {
            record
        } else {
            self.directories.take_due(image, now)?
        };
        self.is_in_flight = true;
        Some(record)
    }

    /// The cluster time, if trashed topics should be checked against it now.
    pub(super) fn take_trash_expiry(&mut self, image: &Image, now: Mono) -> Option<v1::ClusterTimeReading> {
        if now < self.next_trash_expiry || image.trashed_topics().next().is_none() {
            return None;
        }
        self.next_trash_expiry = now + TRASH_EXPIRY_INTERVAL;
        self.clock.time(now)
    }

    /// Begins safe mode, and then closes the store. If only the controllers are old, the brokers have kept the newer run
    /// and serve nothing, so a recovery can continue it.
    fn other_run_record(&mut self, image: &Image) -> Option<Record> {
        let (safeguards, found) = (&image.safeguards, self.other_run.take()?);
        let cause = safeguards.safe_mode.map(|safe_mode| safe_mode.cause());
        if found.id.is_none() {
            // Only the partitions with such manifests wait, so the store stays open.
            let is_due = cause.is_none() && image.refuses_manifest(found.position?.into());
            return is_due.then(|| safe_mode_record(Cause::NewerManifest));
        }
        if safeguards.other_run.is_some()
            || cause == Some(Cause::LostMetadata)
            || !image.lacks_restore_point(&found)
        {
            return None;
        }
        if cause == Some(Cause::NewerBackup) {
            return Some(Safeguards::object_store_record(safeguards.store_id?, found.id));
        }
        self.other_run = Some(found);
        Some(safe_mode_record(Cause::NewerBackup))
    }

    /// Pass each entry through this. One with nothing but manifests counts as one of these records.
    pub(super) fn begin_entry(&mut self, records: Vec<v1::MetadataRecord>) -> Vec<v1::MetadataRecord> {
        let is_manifests = |one: &v1::MetadataRecord| matches!(one.record, Some(Record::Manifests(_)));
        self.is_in_flight |= records.iter().all(is_manifests);
        records
    }

    /// Call this after each commit. Returns whether the entry had one of these records.
    pub(super) fn take_in_flight(&mut self) -> bool {
        std::mem::take(&mut self.is_in_flight)
    }

    pub(super) fn refused(&mut self) {
        if self.take_in_flight() {
            self.directories.record_soon();
        }
    }
}

fn safe_mode_record(cause: Cause) -> Record {
    let safe_mode = Some(v1::SafeMode {
        cause: cause.into(),
        ..Default::default()
    });
    Record::SafeMode(v1::SafeModeRecord { safe_mode })
}
