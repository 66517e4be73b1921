//! A broker's part in a recovery, as in `crates/services/broker/src/recovery.rs`.

use std::collections::BTreeSet;

use strom_grpc_client::MetadataChange;
use strom_metadata::Image;
use strom_metadata::recovery::summary;
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_types::TopicIdPartition;

use super::{BrokerNode, BrokerProcess};
use crate::disk::{BrokerDisk, ModelLog};
use crate::mutants::Mutant;
use crate::node_context::NodeContext;

impl BrokerProcess {
    /// Stores the first metadata, and changes that create or remove logs. Other changes wait for the next checkpoint.
    pub(super) fn store_before(&self, change: &MetadataChange, disk: &mut BrokerDisk) {
        let MetadataChange { image, delta, .. } = change;
        let changes_log = |key: &TopicIdPartition| {
            let state = image.partition(*key);
            state.is_some_and(|state| state.replicas.contains(&self.id()))
                != self.partitions.contains_key(key)
        };
        if disk.metadata.position().is_none()
            || !delta.removed_topics.is_empty()
            || delta.partitions.iter().any(changes_log)
        {
            disk.store_metadata(image);
        }
    }
}

/// Answers the calls of a recovery, also before the broker is registered.
pub(crate) struct BrokerRecovery<'a> {
    pub node: &'a mut BrokerNode,
}

impl BrokerRecovery<'_> {
    /// The reply to a survey, and the metadata that it describes. `None` while the broker is down.
    pub(crate) fn survey(&self, ctx: &NodeContext) -> Option<(v1::SurveyReply, Image)> {
        let (process, disk) = (self.node.process.as_ref()?, &self.node.disk);
        let received = process.controller_session.watcher.image();
        let image = if received.index.get() > 0 {
            received
        } else {
            &disk.metadata
        };
        let broker = Some(v1::BrokerSurvey {
            broker_id: process.id().get(),
            broker_epoch: process.epoch_number(),
            metadata: (image.index.get() > 0).then(|| summary(image)),
            timeline: disk.timeline().max(process.exchange.timeline()),
            directory_positions: disk.directory_positions(),
            directories: vec![v1::DirectoryLogs {
                directory_id: disk.directory_id(),
                index: 0,
                logs: self.logs(ctx, image),
            }],
            has_kept_page_cache: process.epoch.is_some() || process.clean.is_some(),
        });
        Some((
            v1::SurveyReply {
                controller: None,
                broker,
            },
            image.clone(),
        ))
    }

    /// Includes stray logs, and assigned replicas that have no log yet.
    fn logs(&self, ctx: &NodeContext, image: &Image) -> Vec<v1::SurveyedLog> {
        let (node, empty) = (&*self.node, ModelLog::default());
        let assigned = image
            .partitions()
            .filter(|(_, state)| state.replicas.contains(&node.id()));
        let mut keys = BTreeSet::from_iter(assigned.map(|(key, _)| key));
        keys.extend(node.disk.logs.keys().copied());
        let describe = |key: TopicIdPartition| {
            let log = node.disk.logs.get(&key);
            let log = log.filter(|_| !ctx.is_without(Mutant::SurveyedLogs));
            let topic = image.topic(key.topic_id);
            v1::SurveyedLog {
                topic_id: topic_id_bytes(key.topic_id),
                partition: key.partition,
                topic: topic.map(|topic| topic.name.to_string()).unwrap_or_default(),
                bounds: Some(log.unwrap_or(&empty).bounds(node.is_damaged(key))),
            }
        };
        keys.into_iter().map(describe).collect()
    }

    pub(crate) fn promise(&mut self, timeline: u64) {
        let Some(process) = &mut self.node.process else {
            return;
        };
        self.node.disk.promised_timeline = timeline;
        if process.epoch.is_some() {
            process.controller_session.watcher.promise(timeline);
            process.exchange.promise(timeline);
        }
    }
}
