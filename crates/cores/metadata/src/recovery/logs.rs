//! The surveyed logs by partition, and whether each still has what its broker had acknowledged.

use std::collections::{BTreeMap, BTreeSet};

use strom_proto::convert::topic_id_partition;
use strom_proto::v1;
use strom_types::{BrokerId, DirectoryIndex, TopicId, TopicIdPartition};
use uuid::Uuid;

use super::survey::{Survey, SurveyedBroker};
use crate::bulk_change::BrokerExit;
use crate::image::Image;
use crate::log_comparison::best_log;

#[derive(Clone, Copy, Debug)]
pub(super) struct SurvivingLog {
    pub(super) broker: BrokerId,
    pub(super) directory: DirectoryIndex,
    pub(super) bounds: v1::LogBounds,
    /// It has lost no records through damage, an old copy of its disk, or a crash in page-cache mode.
    pub(super) is_intact: bool,
    /// Its broker's registration or heartbeat will end its eligibility, so only a later election can choose it.
    pub(super) needs_election: bool,
}

#[derive(Default)]
pub(super) struct SurvivingLogs {
    /// At most one of each broker.
    logs: BTreeMap<TopicIdPartition, Vec<SurvivingLog>>,
    /// Partitions that were created in lost entries. Other logs without a partition belong to deleted topics.
    pub(super) unknown: BTreeSet<TopicIdPartition>,
    pub(super) unknown_names: BTreeMap<TopicId, String>,
}

impl SurvivingLogs {
    pub(super) fn of(survey: &Survey, newest: &Image) -> Self {
        let mut all = SurvivingLogs::default();
        for broker in survey.brokers.values() {
            for dir in &broker.reply.directories {
                all.add_directory(newest, broker, dir);
            }
        }
        all
    }

    pub(super) fn of_partition(&self, key: TopicIdPartition) -> &[SurvivingLog] {
        self.logs.get(&key).map_or(&[], Vec::as_slice)
    }

    fn add_directory(&mut self, newest: &Image, broker: &SurveyedBroker, dir: &v1::DirectoryLogs) {
        let Ok(directory) = u16::try_from(dir.index).map(DirectoryIndex) else {
            return;
        };
        let (is_current, is_ahead) = (is_current(newest, broker, dir), broker.is_ahead_of(newest));
        // A lost registration may have followed a crash.
        let (epoch, registered) = (
            broker.reply.broker_epoch,
            newest.broker(BrokerId(broker.reply.broker_id)),
        );
        let may_have_crashed =
            !broker.reply.has_kept_page_cache || registered.is_some_and(|it| it.epoch.get() < epoch);
        for log in &dir.logs {
            let (Ok(key), Some(bounds)) = (topic_id_partition(&log.topic_id, log.partition), log.bounds)
            else {
                continue;
            };
            let state = newest.partition(key);
            if state.is_none() && is_ahead {
                self.unknown.insert(key);
                let name = Some(&log.topic).filter(|name| !name.is_empty());
                self.unknown_names
                    .extend(name.map(|name| (key.topic_id, name.clone())));
            }
            let is_page_cache = newest.is_page_cache_topic(key.topic_id);
            let has_lost_page_cache = may_have_crashed
                && state.is_some_and(|state| BrokerExit::Crashed.is_unclean(is_page_cache, state));
            let log = SurvivingLog {
                broker: BrokerId(broker.reply.broker_id),
                directory,
                bounds,
                is_intact: is_current && !bounds.is_damaged && !has_lost_page_cache,
                needs_election: has_lost_page_cache || bounds.is_damaged,
            };
            let is_assigned = state.is_some_and(|state| state.directory_of(log.broker) == directory);
            self.add(key, log, is_assigned);
        }
    }

    /// After a move between directories, a broker may have two logs. Of equal ones, the assigned one counts.
    fn add(&mut self, key: TopicIdPartition, log: SurvivingLog, is_assigned: bool) {
        let logs = self.logs.entry(key).or_default();
        let other = logs.pop_if(|other| other.broker == log.broker).unwrap_or(log);
        logs.extend(best_of(if is_assigned { [log, other] } else { [other, log] }));
    }
}

/// Of equal logs, the first intact one wins.
pub(super) fn best_of(logs: impl IntoIterator<Item = SurvivingLog>) -> Option<SurvivingLog> {
    let mut logs = Vec::from_iter(logs.into_iter().map(|log| (log, log.bounds)));
    logs.sort_by_key(|(log, _)| !log.is_intact);
    best_log(&logs).map(|(log, _)| log)
}

/// Whether the directory is the registered one, and no old copy of it.
fn is_current(newest: &Image, broker: &SurveyedBroker, dir: &v1::DirectoryLogs) -> bool {
    let id = Uuid::from_slice(&dir.directory_id).unwrap_or_default();
    let registered = newest.broker(BrokerId(broker.reply.broker_id));
    registered.is_some_and(|it| it.directories.iter().any(|dir| dir.id == id))
        && !broker
            .positions
            .is_behind(&newest.safeguards.directory_positions, id)
}
