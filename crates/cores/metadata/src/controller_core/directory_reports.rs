//! Collects the positions that log directories have stored, and decides when to commit them.

use std::time::Duration;

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{MetadataPosition, Mono};

use crate::image::{BrokerImage, DirectoryPositions, Image};

const RECORD_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct DirectoryReports {
    reported: DirectoryPositions,
    next_record: Mono,
}

impl DirectoryReports {
    pub(super) fn report(&mut self, image: &Image, broker: &BrokerImage, stored: &[v1::DirectoryPosition]) {
        let stored = DirectoryPositions::parse(stored).unwrap_or_default();
        let is_of_this_start = |position: &MetadataPosition| broker.epoch.is_registered_by(position.index);
        for dir in &broker.directories {
            let Some(position) = stored.0.get(&dir.id) else {
                continue;
            };
            let known = self.reported.0.get(&dir.id);
            if known.is_some_and(|known| known.index >= position.index) {
                continue;
            }
            self.reported.0.insert(dir.id, *position);
            // Most snapshots are made while the broker is stopped.
            let committed = image.safeguards.directory_positions.0.get(&dir.id);
            if is_of_this_start(position) && !committed.is_some_and(is_of_this_start) {
                self.record_soon();
            }
        }
    }

    /// The next entry has the latest reports.
    pub(super) fn record_soon(&mut self) {
        self.next_record = Mono(0);
    }

    pub(super) fn take_due(&mut self, image: &Image, now: Mono) -> Option<Record> {
        if now < self.next_record {
            return None;
        }
        self.next_record = now + RECORD_INTERVAL;
        let committed = &image.safeguards.directory_positions;
        let registered = image.brokers().flat_map(|broker| &broker.directories);
        let latest = registered.filter_map(|dir| {
            let known = [&self.reported, committed].map(|positions| positions.0.get(&dir.id).copied());
            let latest = known
                .into_iter()
                .flatten()
                .max_by_key(|position| position.index)?;
            Some((dir.id, latest))
        });
        self.reported = DirectoryPositions(latest.collect());
        (self.reported != *committed).then(|| self.reported.to_record())
    }
}
