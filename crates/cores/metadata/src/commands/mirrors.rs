//! Mirrors of other clusters: operators create, change, promote, revert and delete them.

mod follow;
mod levels;
mod names;
mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strom_java_regex::NameFilter;
use strom_proto::v1;
use strom_proto::v1::alter_mirror_request::Action;
use strom_proto::v1::metadata_record::Record;
use strom_types::{ErrorCode, TopicIdPartition, WallMs};

use super::{CommandError, Reply, broken, refuse, require_level, schema_registry};
use crate::batch_builder::MetadataBatchBuilder;
use crate::features::{JAVA_PATTERNS_LEVEL, MIRROR_CHECKS_LEVEL, MIRRORS_LEVEL, STANDBY_MIRRORS_LEVEL};
use crate::image::{Image, MirrorImage, MirrorPartitionState, MirrorTopicImage};

pub(super) use follow::{follow, forget_source_clusters};
pub(super) use levels::change_level;
pub(super) use names::ReservedNames;
pub(super) use report::report;

/// A file on the brokers has this name.
const NAME_CHARS_MAX: usize = 100;
/// Limit for the expressions of one mirror.
const PATTERN_BYTES_MAX: usize = 64 << 10;
/// Limit of topics that an error lists.
const NAMED_MAX: usize = 5;

pub(super) fn alter(
    builder: &mut MetadataBatchBuilder,
    now: WallMs,
    request: &v1::AlterMirrorRequest,
) -> Result<Reply, CommandError> {
    let base = builder.image.clone();
    match request.action() {
        Action::Create | Action::CreateStandby => create(builder, now, request)?,
        Action::SetStandby => set_standby(builder, &request.mirror, true)?,
        Action::ClearStandby => set_standby(builder, &request.mirror, false)?,
        Action::Delete => delete(builder, &request.mirror)?,
        Action::Promote | Action::FailOver | Action::Revert | Action::Cancel => {
            change_topics(builder, now, request)?;
        }
        Action::PromoteWhenQuiet => {
            require_level(
                &base,
                "Promotions that wait for a quiet source need",
                MIRROR_CHECKS_LEVEL,
            )?;
            change_topics(builder, now, request)?;
        }
        Action::CheckSource => {
            require_level(&base, "Checks of a mirror's source need", MIRROR_CHECKS_LEVEL)?;
            check_name(&request.mirror)?;
        }
        Action::Unspecified => return Err(invalid("The action is unknown.")),
    }
    if request.validate_only {
        *builder = MetadataBatchBuilder::on(&base);
    }
    Ok(Reply::Change(v1::ChangeReply::default()))
}

fn invalid(message: impl Into<String>) -> CommandError {
    refuse(ErrorCode::InvalidRequest, message)
}

fn find<'a>(image: &'a Image, mirror: &str) -> Result<&'a MirrorImage, CommandError> {
    let missing = || {
        refuse(
            ErrorCode::ResourceNotFound,
            format!("There is no mirror {mirror}."),
        )
    };
    image.mirrors().get(mirror).map(Arc::as_ref).ok_or_else(missing)
}

fn store(builder: &mut MetadataBatchBuilder, mirror: v1::MirrorRecord) -> Result<(), CommandError> {
    builder
        .push(Record::Mirror(mirror))
        .map_err(|error| broken(&error))
}

fn store_topic(builder: &mut MetadataBatchBuilder, topic: &MirrorTopicImage) -> Result<(), CommandError> {
    builder
        .push(Record::MirrorTopic(topic.to_record()))
        .map_err(|error| broken(&error))
}

/// Records that these partitions begin to follow the source now.
fn begin_copies(
    image: &Image,
    now: WallMs,
    topic: &mut MirrorTopicImage,
    partitions: impl IntoIterator<Item = i32>,
) {
    if image.feature_level() >= MIRROR_CHECKS_LEVEL {
        for partition in partitions {
            topic.raise_complete_at(partition, now);
        }
    }
}

fn check_standby(image: &Image, mirror: &v1::MirrorRecord) -> Result<(), CommandError> {
    if !mirror.is_standby {
        return Ok(());
    }
    if mirror.forwards_writes {
        return Err(invalid("A mirror that forwards writes cannot be a standby."));
    }
    require_level(image, "Standby mirrors need", STANDBY_MIRRORS_LEVEL)
}

/// Only the mirror may add partitions to a topic that it still copies, in either direction.
pub(super) fn check_partitions_are_own(image: &Image, name: &str) -> Result<(), CommandError> {
    let topic = image.topic_by_name(name);
    let Some((topic, mirrored)) = topic.and_then(|topic| Some((topic, image.mirrors().topic(topic.id)?)))
    else {
        return Ok(());
    };
    let mirror = &mirrored.mirror;
    if !mirrored.is_promoted(topic.partitions.len()) {
        return Err(invalid(format!(
            "{name} is a mirror, and gets as many partitions as the topic in the cluster {mirror}. Promote it first."
        )));
    }
    let is_in_step = |&index: &i32| matches!(mirrored.partition(index), MirrorPartitionState::Promoted(_));
    if check_is_copied_back(image, mirrored).is_ok() && topic.partitions.keys().any(is_in_step) {
        return Err(invalid(format!(
            "{name} is copied back to the cluster {mirror}, which would not get the records of new partitions. To end \
             that for good, delete the mirror, or run: strom mirror failover {mirror} --topics {name}"
        )));
    }
    Ok(())
}

/// Marks partitions that were added to a promoted topic as ordinary ones. The source does not have them.
pub(super) fn add_own_partitions(
    builder: &mut MetadataBatchBuilder,
    added: &[TopicIdPartition],
) -> Result<(), CommandError> {
    let id = added.first().map(|key| key.topic_id);
    let Some(mirrored) = id.and_then(|id| builder.image.mirrors().topic(id)) else {
        return Ok(());
    };
    let mut changed = MirrorTopicImage::clone(mirrored);
    let state = match check_is_copied_back(&builder.image, mirrored).is_ok() {
        true => MirrorPartitionState::Diverged(0, "the partition was added after the promotion".into()),
        false => MirrorPartitionState::Promoted(0),
    };
    for key in added {
        changed.set_partition(key.partition, state.clone());
    }
    store_topic(builder, &changed)
}

fn check_name(name: &str) -> Result<(), CommandError> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let is_valid = (1..=NAME_CHARS_MAX).contains(&name.len())
        && name.chars().all(is_allowed)
        && name.starts_with(|c: char| c.is_ascii_alphanumeric());
    let refusal = || {
        invalid(format!(
            "The name of a mirror starts with a letter or digit, and has at most {NAME_CHARS_MAX} letters, digits, \
             dots, hyphens and underscores."
        ))
    };
    is_valid.then_some(()).ok_or_else(refusal)
}

fn create(
    builder: &mut MetadataBatchBuilder,
    now: WallMs,
    request: &v1::AlterMirrorRequest,
) -> Result<(), CommandError> {
    require_level(&builder.image, "Mirrors need", MIRRORS_LEVEL)?;
    check_name(&request.mirror)?;
    let settings = request.settings.clone().unwrap_or_default();
    if settings.topics.is_empty() {
        return Err(invalid("The mirror has no topics."));
    }
    let lists = [
        &settings.topics,
        &settings.excluded_topics,
        &settings.groups,
        &settings.excluded_groups,
    ];
    if lists.into_iter().flatten().map(String::len).sum::<usize>() > PATTERN_BYTES_MAX {
        return Err(invalid(format!(
            "The regular expressions have more than {PATTERN_BYTES_MAX} bytes."
        )));
    }
    let topics = NameFilter::new(&settings.topics, &settings.excluded_topics).map_err(invalid)?;
    let groups = NameFilter::new(&settings.groups, &settings.excluded_groups).map_err(invalid)?;
    if topics.has_java_syntax() || groups.has_java_syntax() {
        let feature = "Patterns with look-around or other syntax of Java";
        require_level(&builder.image, &format!("{feature} need"), JAVA_PATTERNS_LEVEL)?;
    }
    let mut record = v1::MirrorRecord {
        name: request.mirror.clone(),
        created_ms: now.0,
        is_standby: request.action() == Action::CreateStandby,
        source_cluster_id: String::new(),
        copies_validation: settings.copies_validation && builder.image.feature_level() >= MIRROR_CHECKS_LEVEL,
        name_checks: BTreeMap::new(),
        ..settings
    };
    check_standby(&builder.image, &record)?;
    if let Some(existing) = builder.image.mirrors().get(&request.mirror) {
        let existing = existing.to_record();
        record.created_ms = existing.created_ms;
        record.source_cluster_id.clone_from(&existing.source_cluster_id);
        record.name_checks.clone_from(&existing.name_checks);
        // The mirror may be older than this setting.
        record.copies_validation &= existing.copies_validation;
        // The request may have been repeated.
        return (existing == record).then_some(()).ok_or_else(|| {
            refuse(
                ErrorCode::DuplicateResource,
                format!(
                    "The mirror {} already exists with other settings.",
                    request.mirror
                ),
            )
        });
    }
    store(builder, record)
}

fn set_standby(
    builder: &mut MetadataBatchBuilder,
    mirror: &str,
    is_standby: bool,
) -> Result<(), CommandError> {
    let mut record = find(&builder.image, mirror)?.to_record();
    if record.is_standby == is_standby {
        return Ok(());
    }
    record.is_standby = is_standby;
    check_standby(&builder.image, &record)?;
    store(builder, record)
}

/// A mirror can be deleted once nothing is copied any more. Otherwise clients could write to incomplete topics.
fn delete(builder: &mut MetadataBatchBuilder, mirror: &str) -> Result<(), CommandError> {
    find(&builder.image, mirror)?;
    let image = &builder.image;
    let incomplete = image.mirrors().topics_of(mirror).filter(|mirrored| {
        let topic = image.topic(mirrored.id);
        topic.is_some_and(|topic| !mirrored.is_promoted(topic.partitions.len()))
    });
    let mut names: Vec<&str> = incomplete.map(|topic| &*topic.name).collect();
    if !names.is_empty() {
        names.sort_unstable();
        let listed = names.get(..NAMED_MAX).unwrap_or(&names).join(", ");
        let more = match names.len().saturating_sub(NAMED_MAX) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        return Err(invalid(format!(
            "These topics are still copied: {listed}{more}. Promote them or fail them over first."
        )));
    }
    let name = mirror.to_owned();
    builder
        .push(Record::RemoveMirror(v1::RemoveMirrorRecord { name }))
        .map_err(|error| broken(&error))
}

/// Changes the states of the chosen topics' partitions, or none if one cannot be changed.
fn change_topics(
    builder: &mut MetadataBatchBuilder,
    now: WallMs,
    request: &v1::AlterMirrorRequest,
) -> Result<(), CommandError> {
    find(&builder.image, &request.mirror)?;
    let image = builder.image.clone();
    let wanted: BTreeSet<&str> = request.topics.iter().map(String::as_str).collect();
    let of_mirror = image.mirrors().topics_of(&request.mirror);
    let existing = of_mirror.filter_map(|mirrored| Some((mirrored, image.topic(mirrored.id)?)));
    let chosen: Vec<_> = existing
        .filter(|(mirrored, _)| wanted.is_empty() || wanted.contains(&*mirrored.name))
        .collect();
    let is_chosen = |name: &&&str| chosen.iter().any(|(mirrored, _)| *mirrored.name == ***name);
    if let Some(unknown) = wanted.iter().find(|name| !is_chosen(name)) {
        return Err(refuse(
            ErrorCode::UnknownTopicOrPartition,
            format!("{unknown} is not a topic of the mirror {}.", request.mirror),
        ));
    }
    for (mirrored, topic) in chosen {
        if request.action() == Action::Revert {
            check_is_copied_back(&image, mirrored)?;
            if mirrored.partition(0).is_promoted() {
                schema_registry::check_not_owned(&image, topic, "be reverted")?;
            }
        }
        let mut changed = MirrorTopicImage::clone(mirrored);
        changed.is_failed_over |= request.action() == Action::FailOver;
        for &partition in topic.partitions.keys() {
            let next = next_state(request.action(), mirrored.partition(partition))
                .map_err(|refusal| invalid(format!("{}-{partition} {refusal}", mirrored.name)))?;
            if let Some(next) = next {
                if request.action() == Action::Revert && next.promoted_offset().is_some() {
                    // The source has nothing that the partition lacks, or the revert fails.
                    begin_copies(&image, now, &mut changed, [partition]);
                }
                changed.set_partition(partition, next);
            }
        }
        let is_promoting =
            |&partition: &i32| *changed.partition(partition) == MirrorPartitionState::Promoting;
        changed.awaits_quiet_source =
            request.action() == Action::PromoteWhenQuiet && topic.partitions.keys().any(is_promoting);
        if changed != **mirrored {
            changed.epoch = changed.epoch.wrapping_add(1);
            store_topic(builder, &changed)?;
        }
    }
    Ok(())
}

fn check_is_copied_back(image: &Image, topic: &MirrorTopicImage) -> Result<(), CommandError> {
    let reason = if !image.mirrors().forwards_writes(topic.id) {
        "its mirror was created without --forward-writes"
    } else if topic.is_failed_over {
        "it has failed over"
    } else {
        return Ok(());
    };
    Err(invalid(format!(
        "{} cannot be reverted, because {reason}. The source cluster lacks the records that were written here.",
        topic.name
    )))
}

/// The state after the action, or `None` if it stays. The error says why the action is impossible.
fn next_state(action: Action, state: &MirrorPartitionState) -> Result<Option<MirrorPartitionState>, String> {
    use MirrorPartitionState::{Copying, Diverged, Failed, FailingOver, Promoted, Promoting, Reverting};
    Ok(match (action, state) {
        (Action::PromoteWhenQuiet, _) => return next_state(Action::Promote, state),
        (Action::Promote, Failed(reason)) => {
            return Err(format!(
                "cannot be promoted, because it has failed: {reason}. strom mirror failover keeps its records, and \
                 strom mirror recopy copies it again."
            ));
        }
        (Action::Revert, Diverged(_, reason)) => {
            return Err(format!("cannot be reverted, because it has diverged: {reason}."));
        }
        (Action::Promote, Copying) => Some(Promoting),
        (Action::FailOver, Copying | Promoting | Failed(_)) => Some(FailingOver),
        (Action::Revert, Promoted(offset)) => Some(Reverting(*offset)),
        // A failover may have ended transactions, so the copy can no longer follow the source.
        (Action::Cancel | Action::Revert, Promoting) => Some(Copying),
        (Action::Cancel | Action::Promote | Action::FailOver, Reverting(offset)) => Some(Promoted(*offset)),
        (_, Copying | Promoting | FailingOver | Promoted(_) | Failed(_) | Reverting(_) | Diverged(..)) => {
            None
        }
    })
}
