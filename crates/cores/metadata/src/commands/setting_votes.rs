//! Records the votes of brokers and controllers on the cluster settings, and counts them.

use std::collections::BTreeSet;

use strom_config::{ConfigMap, Tally, tally, vote_of};
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{BrokerId, Role};

use super::{CommandError, Context, Reply, broken, topic_history};
use crate::batch_builder::MetadataBatchBuilder;
use crate::bulk_change::Event;
use crate::features::CLUSTER_SETTINGS_LEVEL;
use crate::image::ImageError;

/// The values of the cluster settings in the file of a broker or a controller.
#[derive(Clone, PartialEq, Debug)]
pub struct SettingVote {
    pub role: Role,
    pub node_id: i32,
    pub values: ConfigMap,
}

impl SettingVote {
    pub(crate) fn of_broker(id: BrokerId, vote: &v1::SettingVote) -> Self {
        SettingVote {
            role: Role::Broker,
            node_id: id.get(),
            values: vote.values.clone(),
        }
    }

    fn add_to(&self, record: &mut v1::ClusterSettingsRecord) {
        let votes = match self.role {
            Role::Controller => &mut record.controller_votes,
            Role::Broker => &mut record.broker_votes,
            Role::Gateway => return,
        };
        let values = vote_of(self.role, &self.values);
        votes.insert(self.node_id, v1::SettingVote { values });
    }
}

pub(super) fn vote(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    vote: &SettingVote,
) -> Result<Reply, CommandError> {
    count(builder, context, Some(vote)).map_err(|error| broken(&error))?;
    Ok(Reply::Change(v1::ChangeReply::default()))
}

/// Call this with each new vote, after a change of dynamic broker configs, and after a node has left the cluster.
pub(super) fn count(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    new: Option<&SettingVote>,
) -> Result<(), ImageError> {
    let image = &builder.image;
    let before = image.safeguards.settings.as_deref();
    if image.feature_level() < CLUSTER_SETTINGS_LEVEL || before.is_none() && new.is_none() {
        return Ok(());
    }
    let mut record = before.cloned().unwrap_or_default();
    // Without this controller's vote, its values would be out of force until that vote arrives.
    let own = SettingVote {
        role: Role::Controller,
        node_id: context.settings.node_id.get(),
        values: context.settings.static_configs.clone(),
    };
    new.into_iter()
        .chain([&own])
        .for_each(|vote| vote.add_to(&mut record));
    record
        .broker_votes
        .retain(|id, _| image.broker(BrokerId(*id)).is_some());
    // The image lists the controllers only after their first change.
    let members: BTreeSet<i32> = image.controllers().map(|member| member.id.node.get()).collect();
    record
        .controller_votes
        .retain(|id, _| members.is_empty() || members.contains(id));
    // An agreement among the first nodes of a new cluster does not bind those that follow.
    let agreed = record.agreed.iter().filter(|_| image.topic_count() > 0);
    let earlier = Tally {
        values: record.values.clone(),
        agreed: agreed.cloned().collect(),
    };
    let Tally { values, agreed } = tally(&earlier, &image.votes(&record));
    (record.values, record.agreed) = (values, agreed.into_iter().collect());
    let dynamic = record.was_complete.then_some(&record.dynamic_values);
    record.dynamic_values = image.dynamic_votes(&record).tally(dynamic);
    record.was_complete |= record.broker_votes.len() == image.brokers().count();
    if before == Some(&record) {
        return Ok(());
    }
    let before = image.clone();
    builder.push(Record::ClusterSettings(record))?;
    topic_history::record(builder, context, &before, None)?;
    context.bulk_change(builder, Event::MinIsrChanged, None)
}
