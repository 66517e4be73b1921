//! Mirrors reserve the names that they select, because an ordinary topic would split the source's topic of that name.
//!
//! A refused creation leaves a `NameCheck` in the mirror's record. The broker that follows the topics then asks the source
//! cluster. It either creates the copy, or reports that the topic is absent, and the next attempt succeeds.

use strom_java_regex::NameFilter;
use strom_proto::v1;
use strom_types::{ErrorCode, WallMs};

use super::{find, store};
use crate::batch_builder::MetadataBatchBuilder;
use crate::commands::{CommandError, refuse};
use crate::features::MIRROR_CHECKS_LEVEL;
use crate::image::{Image, MirrorImage, MirrorPartitionState};

/// For how long a question or an answer counts.
const VALID_MS: u64 = 30_000;
/// Limit for one mirror. Further names are checked when these have been answered and used, or have expired.
const CHECKS_MAX: usize = 500;

/// The names that mirrors reserve, for one request.
#[derive(Default)]
pub(in crate::commands) struct ReservedNames {
    mirrors: Vec<Reservation>,
}

struct Reservation {
    /// With the current checks only.
    mirror: v1::MirrorRecord,
    filter: NameFilter,
    is_changed: bool,
}

impl ReservedNames {
    pub(in crate::commands) fn of(image: &Image, now: WallMs) -> Self {
        if image.feature_level() < MIRROR_CHECKS_LEVEL {
            return Self::default();
        }
        let reserving = image
            .mirrors()
            .iter()
            .filter(|mirror| !is_given_up(image, mirror));
        let mirrors = reserving.map(|mirror| Reservation {
            mirror: with_current_checks(image, mirror, now),
            // The expressions were checked when the mirror was created.
            filter: mirror.topic_filter().unwrap_or_default(),
            is_changed: false,
        });
        ReservedNames {
            mirrors: mirrors.collect(),
        }
    }

    /// Fails with LEADER_NOT_AVAILABLE until each mirror that would copy the topic knows that its source lacks it.
    pub(in crate::commands) fn check(
        &mut self,
        image: &Image,
        topic: &str,
        now: WallMs,
    ) -> Result<(), CommandError> {
        let mut outcome = Ok(());
        for reservation in &mut self.mirrors {
            let v1::MirrorRecord {
                name, name_checks, ..
            } = &mut reservation.mirror;
            if !reservation.filter.selects_topic(topic) || image.mirrors().has_copied(name, topic) {
                continue;
            }
            match name_checks.get(topic).map(|check| check.is_absent) {
                Some(true) => continue,
                None if name_checks.len() < CHECKS_MAX => {
                    let question = v1::NameCheck {
                        time_ms: now.0,
                        is_absent: false,
                    };
                    name_checks.insert(topic.to_owned(), question);
                    reservation.is_changed = true;
                }
                Some(false) | None => {}
            }
            outcome = Err(refuse(
                ErrorCode::LeaderNotAvailable,
                format!(
                    "The mirror {name} selects the topic {topic}, and its source cluster has not answered that it lacks \
                     the topic. See why: strom mirror describe {name}. If that cluster is gone, fail over all topics, or \
                     delete the mirror."
                ),
            ));
        }
        outcome
    }

    /// Stores the new questions.
    pub(in crate::commands) fn store(self, builder: &mut MetadataBatchBuilder) -> Result<(), CommandError> {
        let mut changed = self.mirrors.into_iter().filter(|one| one.is_changed);
        changed.try_for_each(|one| store(builder, one.mirror))
    }
}

/// Stores the source's answer that it lacks these topics.
pub(super) fn record_absent(
    builder: &mut MetadataBatchBuilder,
    now: WallMs,
    mirror: &str,
    topics: &[String],
) -> Result<(), CommandError> {
    if topics.is_empty() || builder.image.feature_level() < MIRROR_CHECKS_LEVEL {
        return Ok(());
    }
    let mut record = with_current_checks(&builder.image, find(&builder.image, mirror)?, now);
    for topic in topics {
        if let Some(check) = record.name_checks.get_mut(topic) {
            *check = v1::NameCheck {
                time_ms: now.0,
                is_absent: true,
            };
        }
    }
    store(builder, record)
}

fn with_current_checks(image: &Image, mirror: &MirrorImage, now: WallMs) -> v1::MirrorRecord {
    let mut record = mirror.to_record();
    record.name_checks.retain(|topic, check| {
        now.0.abs_diff(check.time_ms) < VALID_MS && image.topic_by_name(topic).is_none()
    });
    record
}

/// Whether an operator has failed over, and no partition still needs the source.
fn is_given_up(image: &Image, mirror: &MirrorImage) -> bool {
    let topics = || image.mirrors().topics_of(&mirror.name);
    topics().any(|copy| copy.is_failed_over)
        && topics().all(|copy| {
            let existing = image.topic(copy.id).into_iter();
            let mut states =
                existing.flat_map(|topic| topic.partitions.keys().map(|&index| copy.partition(index)));
            states.all(|state| state.is_promoted() || *state == MirrorPartitionState::FailingOver)
        })
}
