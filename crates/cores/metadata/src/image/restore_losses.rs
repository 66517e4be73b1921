//! What restores have left out, so that the health can name it.

use std::cmp::Reverse;
use std::sync::Arc;

use imbl::OrdMap;
use strom_proto::convert::MalformedField;
use strom_proto::v1;
use strom_types::{TopicId, WallMs};

use super::Image;
use crate::features::SAFE_MODE_LEVEL;

/// Limit for each topic. The last one refers to the logs, which have all.
const TOPIC_LOSSES_MAX: usize = 100;
const MORE: &str = "it has more losses, which only the logs of the brokers name";
const SHOWN_MAX: usize = 1_000;
const SHOWN_MS_MAX: i64 = 7 * 86_400_000;

/// Empty below feature level 10.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct RestoreLosses(OrdMap<TopicId, Arc<Vec<v1::RestoreLoss>>>);

/// Unlike in other records, the id may be zero.
fn topic_of(loss: &v1::RestoreLoss) -> Result<TopicId, MalformedField> {
    let id = super::partition::uuid(&loss.topic_id)?;
    Ok(TopicId(id))
}

impl RestoreLosses {
    pub(crate) fn add(&mut self, loss: &v1::RestoreLoss) -> Result<(), MalformedField> {
        Arc::make_mut(self.0.entry(topic_of(loss)?).or_default()).push(loss.clone());
        Ok(())
    }

    pub(super) fn forget(&mut self, topic: TopicId) {
        self.0.remove(&topic);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &v1::RestoreLoss> {
        self.0.values().flat_map(|losses| losses.iter())
    }
}

impl Image {
    /// The record for a loss that a broker reports. `None` if it is known already, or cannot be kept.
    pub fn new_restore_loss(&self, loss: &v1::RestoreLoss) -> Option<v1::RestoreLoss> {
        let known = self.restore_losses.0.get(&topic_of(loss).ok()?);
        let known = known.map_or(&[][..], |losses| losses.as_slice());
        let is_same =
            |other: &v1::RestoreLoss| other.partition == loss.partition && other.detail == loss.detail;
        if self.feature_level() < SAFE_MODE_LEVEL || known.iter().any(is_same) {
            return None;
        }
        match TOPIC_LOSSES_MAX.saturating_sub(known.len()) {
            0 => None,
            1 => Some(v1::RestoreLoss {
                partition: None,
                detail: MORE.to_owned(),
                ..loss.clone()
            }),
            _ => Some(loss.clone()),
        }
    }

    /// The losses that the health shows, the latest first: those of the last week, and all during safe mode.
    pub fn recent_restore_losses(&self, now: WallMs) -> Vec<v1::RestoreLoss> {
        let is_recent = |loss: &&v1::RestoreLoss| {
            self.safeguards.is_safe_mode() || now.0.saturating_sub(loss.reported_ms) <= SHOWN_MS_MAX
        };
        let mut recent: Vec<&v1::RestoreLoss> = self.restore_losses.iter().filter(is_recent).collect();
        recent.sort_by_key(|loss| Reverse(loss.reported_ms));
        recent.into_iter().take(SHOWN_MAX).cloned().collect()
    }
}
