//! Plans the recovery of a cluster whose controllers have lost their majority or their metadata.
//!
//! A [`Survey`] of the surviving nodes shows which has the newest metadata. [`plan`] turns that into the first snapshot of a
//! new timeline. The snapshot may be used only if the survey began after all surveyed nodes had promised that timeline.

mod leaders;
mod logs;
mod survey;
#[cfg(test)]
mod tests;
mod timeline;
mod unknown_logs;

use std::collections::BTreeSet;

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_proto::v1::safe_mode::Cause;
use strom_types::{BrokerId, MetadataOffset, NodeId};
use thiserror::Error;

use crate::batch_builder::MetadataBatchBuilder;
use crate::features::{SAFE_MODE_LEVEL, SUPPORTED};
use crate::image::{BrokerImage, Image, ImageError};
use leaders::Elections;
use logs::SurvivingLogs;

pub use survey::{MetadataSource, Survey, summary};
pub use timeline::continue_alone;

#[derive(Debug, Error)]
pub enum RecoveryError {
    #[error(
        "no broker answers. They have copies of the metadata, so start them. The controllers need their strom.cluster.id"
    )]
    NoBrokers,
    #[error(
        "these brokers do not answer: {}. Start them, because they may have the newest records. If their disks are lost, \
         run: strom cluster recover --lost {}",
        list(.unnamed), list(.silent)
    )]
    SilentBrokers {
        unnamed: Vec<BrokerId>,
        silent: Vec<BrokerId>,
    },
    #[error(
        "brokers {} have followed other controllers than brokers {}, so their logs cannot be compared. Stop the group whose \
         changes you give up, and name it with --lost. Start it again only with empty disks",
        list(.0), list(.1)
    )]
    Diverged(Vec<BrokerId>, Vec<BrokerId>),
    #[error(
        "no node has metadata of feature level {SAFE_MODE_LEVEL}. If most controllers have lost their disks, stop a \
         surviving one, and run: strom controller recover"
    )]
    BelowLevel,
    #[error("the surviving metadata is invalid: {0}")]
    Invalid(#[from] ImageError),
}

fn list(brokers: &[BrokerId]) -> String {
    Vec::from_iter(brokers.iter().map(ToString::to_string)).join(",")
}

#[derive(Clone, Debug)]
pub struct RecoveryOptions {
    /// The first voter of the new quorum.
    pub coordinator: NodeId,
    pub timeline: u64,
    /// The random id of the new timeline's first leadership.
    pub leadership: u64,
    /// These need not answer. Those that do answer count as survivors.
    pub lost_brokers: BTreeSet<BrokerId>,
    pub accepts_loss: bool,
}

/// The start of a new timeline.
#[derive(Clone, Debug)]
pub struct FirstSnapshot {
    pub image: Image,
    /// Of the first voter.
    pub generation: u32,
}

/// `newest` is the metadata of `source`, which [`Survey::newest`] has chosen.
pub fn plan(
    survey: &Survey,
    source: MetadataSource,
    newest: &Image,
    options: &RecoveryOptions,
) -> Result<(v1::RecoveryPlan, FirstSnapshot), RecoveryError> {
    check(survey, newest, options)?;
    let mut builder = timeline::begin(newest, MetadataOffset::first_of_timeline(options.timeline))?;
    let generation = timeline::replace_controllers(&mut builder, newest, survey, options.coordinator)?;
    builder.push(Record::Leadership(v1::LeadershipRecord {
        id: options.leadership,
    }))?;
    // Changes that only the lost controllers knew, such as a longer retention, leave no trace.
    let safe_mode = Some(v1::SafeMode {
        cause: Cause::Recovery.into(),
        ..Default::default()
    });
    builder.push(Record::SafeMode(v1::SafeModeRecord { safe_mode }))?;
    update_brokers(&mut builder, newest, survey)?;
    let logs = SurvivingLogs::of(survey, newest);
    let lost_brokers = Vec::from_iter(survey.lost_brokers(newest).map(BrokerId::get));
    let recreated_topics = unknown_logs::create_partitions(&mut builder, &logs)?;
    let elections = Elections {
        newest,
        logs: &logs,
        lost_brokers: lost_brokers.len(),
        accepts_loss: options.accepts_loss,
    };
    let risks = elections.run(&mut builder)?;
    let image = builder.image;
    let plan = v1::RecoveryPlan {
        source: source.to_string(),
        index: newest.index.get(),
        topics: image.topic_count().try_into().unwrap_or(u32::MAX),
        partitions: image.partition_count().try_into().unwrap_or(u32::MAX),
        controllers: survey.controllers.keys().map(|id| id.get()).collect(),
        brokers: survey.brokers.keys().map(|id| id.get()).collect(),
        lost_brokers,
        risks,
        recreated_topics,
        lacks_metadata: lacks_metadata(newest)
            || survey.brokers.values().any(|broker| broker.is_ahead_of(newest)),
        backup_error: survey.backup_error.clone(),
    };
    Ok((plan, FirstSnapshot { image, generation }))
}

/// Whether the confirmation of one plan also covers every loss of a later one.
pub fn is_confirmed(plan: &v1::RecoveryPlan, confirmed: &v1::RecoveryPlan) -> bool {
    fn risks(plan: &v1::RecoveryPlan) -> BTreeSet<(&str, i32, i32)> {
        let risks = plan.risks.iter();
        risks
            .map(|risk| (risk.topic.as_str(), risk.partition, risk.kind))
            .collect()
    }
    risks(plan).is_subset(&risks(confirmed))
        && plan.index >= confirmed.index
        && plan
            .lost_brokers
            .iter()
            .all(|id| confirmed.lost_brokers.contains(id))
        && (confirmed.lacks_metadata || !plan.lacks_metadata)
        && (plan.backup_error.is_empty() || !confirmed.backup_error.is_empty())
}

fn check(survey: &Survey, newest: &Image, options: &RecoveryOptions) -> Result<(), RecoveryError> {
    if survey.brokers.is_empty() {
        return Err(RecoveryError::NoBrokers);
    }
    if newest.feature_level() < SAFE_MODE_LEVEL {
        return Err(RecoveryError::BelowLevel);
    }
    let registered = newest.brokers().map(|broker| broker.id);
    let silent = Vec::from_iter(registered.filter(|id| !survey.brokers.contains_key(id)));
    let unnamed = Vec::from_iter(
        silent
            .iter()
            .copied()
            .filter(|id| !options.lost_brokers.contains(id)),
    );
    match unnamed.is_empty() {
        true => Ok(()),
        false => Err(RecoveryError::SilentBrokers { unnamed, silent }),
    }
}

/// Whether safe mode has begun because a broker or a manifest has seen entries that the image lacks.
pub fn lacks_metadata(image: &Image) -> bool {
    let cause = image.safeguards.safe_mode.map(|safe_mode| safe_mode.cause());
    matches!(cause, Some(Cause::LostMetadata | Cause::NewerManifest))
}

/// Fences the brokers whose processes have ended. The elections judge all surveyed disks, so later registrations must not
/// take them for unknown or outdated ones.
fn update_brokers(
    builder: &mut MetadataBatchBuilder,
    newest: &Image,
    survey: &Survey,
) -> Result<(), ImageError> {
    let lost = BTreeSet::from_iter(survey.lost_brokers(newest));
    for broker in newest.brokers() {
        let process = survey.brokers.get(&broker.id);
        if process.is_none_or(|process| process.reply.broker_epoch != broker.epoch.get()) {
            let fenced = BrokerImage {
                fenced: true,
                ..BrokerImage::clone(broker)
            };
            builder.push(Record::BrokerState(fenced.to_state_record()))?;
        } else if lost.contains(&broker.id) {
            // Emptied controllers have given the same epoch to a process with another disk. It must register again.
            builder.push(Record::Broker(v1::BrokerRecord {
                fenced: true,
                broker_epoch: None,
                ..broker.to_record()
            }))?;
        }
    }
    let mut positions = newest.safeguards.directory_positions.clone();
    for (id, broker) in &survey.brokers {
        positions.0.extend(broker.positions.0.clone());
        if newest.broker(*id).is_none() && broker.has_records() {
            let directory = |dir: &v1::DirectoryLogs| v1::LogDirectory {
                directory_id: dir.directory_id.clone(),
                index: dir.index,
                online: true,
                ..Default::default()
            };
            builder.push(Record::Broker(v1::BrokerRecord {
                broker_id: id.get(),
                incarnation: vec![0; 16].into(),
                endpoint: broker.endpoint.clone(),
                directories: broker.reply.directories.iter().map(directory).collect(),
                fenced: true,
                previous_clean_epoch: -1,
                features: Some(SUPPORTED.to_proto()),
                ..Default::default()
            }))?;
        }
    }
    builder.push(positions.to_record())
}
