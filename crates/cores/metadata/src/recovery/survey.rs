//! What the surviving nodes have answered, and which of them has the newest metadata.

use std::collections::BTreeMap;
use std::fmt;

use strom_proto::v1;
use strom_types::{BrokerId, MetadataOffset, MetadataPosition, NodeId};

use super::RecoveryError;
use crate::image::{BrokerImage, DirectoryPositions, Image, Lineage};

/// Enough of an image to compare it with others.
pub fn summary(image: &Image) -> v1::MetadataSummary {
    v1::MetadataSummary {
        index: image.index.get(),
        lineage: image.safeguards.lineage.to_record(),
    }
}

/// Where a copy of the metadata is stored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MetadataSource {
    /// It is less complete than the other copies, so it must be newer to be chosen.
    Backup,
    Broker(BrokerId),
    Controller(NodeId),
}

impl fmt::Display for MetadataSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MetadataSource::Backup => write!(f, "the backup"),
            MetadataSource::Broker(id) => write!(f, "broker {id}"),
            MetadataSource::Controller(id) => write!(f, "controller {id}"),
        }
    }
}

#[derive(Clone, Debug)]
struct MetadataCopy {
    index: MetadataOffset,
    lineage: Lineage,
}

impl MetadataCopy {
    /// Whether this copy has all entries of the other one, except those that an earlier recovery has given up.
    fn continues(&self, other: &MetadataCopy) -> bool {
        let position = other.lineage.position();
        self.index >= other.index && position.is_none_or(|seen| covers(&self.lineage, seen))
    }
}

fn covers(lineage: &Lineage, seen: MetadataPosition) -> bool {
    let is_given_up = |last: MetadataPosition| seen.index.timeline() < last.index.timeline();
    lineage.includes(seen) || lineage.position().is_some_and(is_given_up)
}

#[derive(Clone, Debug)]
pub(super) struct SurveyedBroker {
    pub(super) endpoint: String,
    pub(super) reply: v1::BrokerSurvey,
    pub(super) positions: DirectoryPositions,
}

impl SurveyedBroker {
    pub(super) fn has_records(&self) -> bool {
        let mut logs = self.reply.directories.iter().flat_map(|dir| &dir.logs);
        logs.any(|log| log.bounds.is_some_and(|bounds| bounds.end_offset > 0))
    }

    fn is_covered_by(&self, lineage: &Lineage) -> bool {
        self.positions.0.values().all(|seen| covers(lineage, *seen))
    }

    /// Whether its logs may reflect entries that the image lacks.
    pub(super) fn is_ahead_of(&self, image: &Image) -> bool {
        self.has_records() && !self.is_covered_by(&image.safeguards.lineage)
    }
}

#[derive(Clone, Debug, Default)]
pub struct Survey {
    pub(super) controllers: BTreeMap<NodeId, v1::ControllerSurvey>,
    pub(super) brokers: BTreeMap<BrokerId, SurveyedBroker>,
    copies: BTreeMap<MetadataSource, MetadataCopy>,
    /// Why the backup could not be read.
    pub backup_error: String,
}

impl Survey {
    /// Adds the reply of the process at `endpoint`. Returns its roles, unless they have answered at another address.
    pub fn add(&mut self, endpoint: &str, reply: v1::SurveyReply) -> Vec<MetadataSource> {
        let mut roles = Vec::new();
        if let Some(mut controller) = reply.controller
            && !self.controllers.contains_key(&NodeId(controller.node_id))
        {
            let id = NodeId(controller.node_id);
            roles.push(self.add_copy(MetadataSource::Controller(id), controller.metadata.take()));
            self.controllers.insert(id, controller);
        }
        if let Some(mut reply) = reply.broker
            && !self.brokers.contains_key(&BrokerId(reply.broker_id))
        {
            let id = BrokerId(reply.broker_id);
            roles.push(self.add_copy(MetadataSource::Broker(id), reply.metadata.take()));
            let broker = SurveyedBroker {
                endpoint: endpoint.to_owned(),
                positions: DirectoryPositions::parse(&reply.directory_positions).unwrap_or_default(),
                reply,
            };
            self.brokers.insert(id, broker);
        }
        roles
    }

    pub fn add_backup(&mut self, image: &Image) {
        self.add_copy(MetadataSource::Backup, Some(summary(image)));
    }

    fn add_copy(&mut self, source: MetadataSource, summary: Option<v1::MetadataSummary>) -> MetadataSource {
        let copy = summary.map(|summary| MetadataCopy {
            index: MetadataOffset(summary.index),
            lineage: Lineage::from_record(&summary.lineage.unwrap_or_default()),
        });
        self.copies.extend(copy.map(|copy| (source, copy)));
        source
    }

    /// The latest timeline that anyone has seen or promised.
    pub fn timeline(&self) -> u64 {
        let copies = self.copies.values().map(|copy| copy.index.timeline());
        self.timelines().chain(copies).max().unwrap_or(0)
    }

    pub fn have_all_promised(&self, timeline: u64) -> bool {
        self.timelines().all(|promised| promised == timeline)
    }

    fn timelines(&self) -> impl Iterator<Item = u64> {
        let controllers = self.controllers.values().map(|controller| controller.timeline);
        controllers.chain(self.brokers.values().map(|broker| broker.reply.timeline))
    }

    /// Whether there is an active controller, and no node has seen or promised anything that it lacks. Without a broker,
    /// nobody can tell.
    pub fn has_intact_quorum(&self) -> bool {
        let is_intact = |(id, controller): (&NodeId, &v1::ControllerSurvey)| {
            let copy = self.copies.get(&MetadataSource::Controller(*id));
            copy.is_some_and(|copy| {
                let mut seen = self
                    .brokers
                    .values()
                    .flat_map(|broker| broker.positions.0.values());
                // Below feature level 10, there is no lineage.
                let is_lost = |seen: &MetadataPosition| match copy.lineage.position() {
                    Some(_) => copy.lineage.contradicts(*seen),
                    None => copy.index < seen.index,
                };
                !controller.lacks_metadata && copy.index.timeline() == self.timeline() && !seen.any(is_lost)
            })
        };
        let mut active = self.controllers.iter().filter(|(_, it)| it.is_active).peekable();
        !self.brokers.is_empty() && active.peek().is_some() && active.all(is_intact)
    }

    /// The copy that continues those of all brokers with records. Its index alone proves nothing, because controllers with
    /// old or empty disks go on writing.
    pub fn newest(&self) -> Result<MetadataSource, RecoveryError> {
        let with_records = Vec::from_iter(self.brokers.iter().filter(|(_, broker)| broker.has_records()));
        let groups = |copy: &MetadataCopy| -> (Vec<BrokerId>, Vec<BrokerId>) {
            with_records.iter().map(|(id, _)| **id).partition(|id| {
                let own = self.copies.get(&MetadataSource::Broker(*id));
                own.is_none_or(|own| copy.continues(own))
            })
        };
        let best = self.copies.iter().max_by_key(|(source, copy)| {
            let covered = self.brokers.values().filter(|it| it.is_covered_by(&copy.lineage));
            let is_known_to_lack = matches!(source, MetadataSource::Controller(id)
                if self.controllers.get(id).is_some_and(|it| it.lacks_metadata));
            (
                groups(copy).0.len(),
                covered.count(),
                !is_known_to_lack,
                copy.index,
                **source,
            )
        });
        let (source, copy) = best.ok_or(RecoveryError::BelowLevel)?;
        match groups(copy) {
            (_, others) if others.is_empty() => Ok(*source),
            (followers, others) => Err(RecoveryError::Diverged(others, followers)),
        }
    }

    /// Whether the backup may have metadata that no surviving node has. If all brokers have their copies, it is newer only
    /// after a rollback of all disks, and then describes other logs.
    pub fn needs_backup(&self, newest: &Image) -> bool {
        self.lost_brokers(newest).next().is_some() || self.brokers.values().any(|it| it.is_ahead_of(newest))
    }

    /// The registered brokers of which no disk has answered.
    pub(super) fn lost_brokers<'a>(&'a self, image: &'a Image) -> impl Iterator<Item = BrokerId> + 'a {
        let has_disk = |broker: &BrokerImage| {
            let surveyed = self.brokers.get(&broker.id).into_iter();
            let mut online = surveyed.flat_map(|it| &it.reply.directories);
            online.any(|dir| {
                broker
                    .directories
                    .iter()
                    .any(|it| it.id.as_bytes()[..] == dir.directory_id)
            })
        };
        image
            .brokers()
            .filter(move |broker| !has_disk(broker))
            .map(|broker| broker.id)
    }
}
