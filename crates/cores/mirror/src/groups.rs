//! The decisions of a mirror for one group: on which side it runs, whether it may begin here, and which offsets are
//! copied in which direction. `K` identifies a partition.

mod admission;
mod delivered_range;
mod offsets;
mod partition_role;
mod resets;
mod scope;
mod share_start;
#[cfg(test)]
mod tests;
mod written;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_types::{GroupSide, Mono, Offset};

pub use admission::GroupWait;
pub use delivered_range::DeliveredRange;
pub use offsets::OffsetCopy;
pub use partition_role::{PartitionRole, SourceCommit};
pub use scope::{GroupScope, GroupTopics, TopicRole};
pub use share_start::ShareStart;
use written::WrittenEnds;
pub use written::{CopyDependency, CopyProgress, GroupWriter, SourceEnds};

/// The handled offset of a partition in which the source has none.
const NO_OFFSET: Offset = -1;
/// If the source loses the offsets of an empty group, they are sent again after this delay. An operator may have deleted
/// them there on purpose, and needs time to delete them here, too.
const RESEND_AFTER: Duration = Duration::from_secs(600);

/// How a mirror treats groups.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GroupMode {
    /// Offsets are copied in both directions.
    Forwarding,
    ReadOnly,
    /// Groups begin here only after a failover or a promotion.
    Standby,
}

/// A group in this cluster.
#[derive(Clone, Debug)]
pub struct GroupAtTarget<K> {
    pub side: GroupSide,
    pub has_members: bool,
    /// A member can stop without leaving, so only this shows that one runs.
    pub last_heartbeat: Option<Mono>,
    /// Committed offsets, or the start offsets of a share group.
    pub offsets: BTreeMap<K, Offset>,
}

/// A group in the source cluster.
#[derive(Clone, Debug)]
pub struct GroupAtSource<K> {
    pub members: usize,
    /// Otherwise the group is unknown there, or consists of committed offsets.
    pub has_had_members: bool,
    /// An open transaction may change further offsets.
    pub has_unstable: bool,
    pub offsets: BTreeMap<K, SourceCommit>,
    /// Only of a share group. No entry is empty.
    pub ranges: BTreeMap<K, Vec<DeliveredRange>>,
}

/// What both clusters have returned for a group.
#[derive(Clone, Debug)]
pub struct GroupFacts<K> {
    pub mode: GroupMode,
    pub scope: GroupScope,
    pub here: GroupAtTarget<K>,
    pub source: GroupAtSource<K>,
}

impl<K> GroupFacts<K> {
    pub fn is_on_both_sides(&self) -> bool {
        self.here.has_members && self.source.members > 0 && self.scope.role != TopicRole::Outside
    }
}

/// What to do with a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GroupStep {
    /// It runs here. Its offsets here must not change.
    Keep,
    /// It runs in both clusters. Only this one can keep members out, so its coordinator has to remove those here.
    RemoveMembers,
    /// It has gone back to the source. Its coordinator has to store that.
    HandBack,
    /// Its offsets here follow the source.
    Copy,
}

/// The group's members at the source.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Presence {
    Never,
    Present,
    GoneSince(Mono),
}

/// What a broker remembers of a group. Its coordinator stores only its side and the source's handled offsets.
#[derive(Debug)]
pub struct GroupTracker<K> {
    /// `None` before the first observation.
    presence: Option<Presence>,
    /// Its side is `Here`, but it has run at the source until about this time.
    overtaken_at: Option<Mono>,
    /// The source's offsets whose changes have been handled.
    source: Option<BTreeMap<K, Offset>>,
    /// The partitions whose last copy had to stay behind the source's offset.
    uncopied: BTreeSet<K>,
    /// The offsets of this cluster that the source does not need again.
    sent: BTreeMap<K, Offset>,
    /// Since when the source lacks some of them.
    missing_since: Option<Mono>,
    /// The source's offsets that are older than an anonymous commit here.
    superseded: BTreeMap<K, Offset>,
    /// The offsets here that are older than a reset at the source.
    outdated: BTreeMap<K, Offset>,
    /// When all copies were last written here.
    refreshed_at: Option<Mono>,
    /// The ranges of a share group that were last written here.
    ranges: BTreeMap<K, Vec<DeliveredRange>>,
    /// Its members here were removed, and those at the source have not left since.
    is_displaced: bool,
    written: Option<WrittenEnds<K>>,
}

impl<K> Default for GroupTracker<K> {
    fn default() -> Self {
        GroupTracker {
            presence: None,
            overtaken_at: None,
            source: None,
            uncopied: BTreeSet::new(),
            sent: BTreeMap::new(),
            missing_since: None,
            superseded: BTreeMap::new(),
            outdated: BTreeMap::new(),
            refreshed_at: None,
            ranges: BTreeMap::new(),
            is_displaced: false,
            written: None,
        }
    }
}

impl<K: Ord + Clone> GroupTracker<K> {
    /// The offsets at the source whose changes have been handled, for the group's coordinator to store.
    /// Each has a flag that is set if it is [superseded](Self::supersede).
    pub fn handled_offsets(&self) -> BTreeMap<K, (Offset, bool)> {
        let handled = self.source.iter().flatten().chain(&self.superseded);
        handled
            .map(|(key, offset)| (key.clone(), (*offset, self.superseded.contains_key(key))))
            .collect()
    }

    /// Continues with the [`handled_offsets`](Self::handled_offsets) of an earlier coordinator.
    pub fn restore(&mut self, handled: BTreeMap<K, (Offset, bool)>) {
        if self.source.is_none() && !handled.is_empty() {
            // Its last copy may have stayed behind them.
            self.uncopied = handled.keys().cloned().collect();
            for (key, (offset, is_superseded)) in handled {
                self.superseded
                    .extend(is_superseded.then(|| (key.clone(), offset)));
                self.source.get_or_insert_default().insert(key, offset);
            }
        }
    }

    /// Whether members here were removed because of members that the source still has.
    pub fn is_displaced(&self) -> bool {
        self.is_displaced
    }

    /// Call this with each answer of the source.
    pub fn observe(&mut self, now: Mono, facts: &GroupFacts<K>) -> GroupStep {
        let GroupFacts { here, source, .. } = facts;
        let was_present = self.presence == Some(Presence::Present);
        // An earlier coordinator has followed the group, and may have seen members a moment ago.
        let was_followed = here.side == GroupSide::Returned || !here.offsets.is_empty();
        self.presence = Some(match self.presence {
            _ if source.members > 0 => Presence::Present,
            _ if here.has_members => Presence::Never,
            Some(Presence::Present) => Presence::GoneSince(now),
            Some(presence) => presence,
            None if was_followed && source.has_had_members => Presence::GoneSince(now),
            None => Presence::Never,
        });
        self.expire_superseded(facts);
        self.update_outdated(facts);
        self.is_displaced &= source.members > 0;
        let written = self.written.take().filter(|_| here.side != GroupSide::Here);
        self.written = written.and_then(|written| written.observe(now, facts));
        let overtaken_at = self.overtaken_at.take();
        if here.side != GroupSide::Here {
            let offsets = source.offsets.iter();
            self.sent = offsets
                .map(|(key, commit)| (key.clone(), commit.offset))
                .collect();
            return GroupStep::Copy;
        }
        let has_read_on = self.has_read_on(facts.mode, here, &source.offsets);
        if (source.members > 0 || has_read_on) && facts.scope.role > TopicRole::FailedOver {
            let had_ended = !was_present && source.members == 0;
            self.overtaken_at = Some(overtaken_at.filter(|_| had_ended).unwrap_or(now));
            if !here.has_members {
                return GroupStep::HandBack;
            }
            if source.members > 0 && facts.scope.is_mirrored_here {
                self.is_displaced = true;
                return GroupStep::RemoveMembers;
            }
            // The source's offsets stay unhandled until the members here are gone, or turn out to run.
            if has_read_on && self.is_overtaken(here) {
                return GroupStep::Keep;
            }
            self.overtaken_at = self.overtaken_at.filter(|_| source.members > 0);
        }
        self.resend_missing(now, facts);
        self.record_source(&source.offsets);
        // A later coordinator must recognize the group's first commit at the source as new.
        let only_here = here
            .offsets
            .keys()
            .filter(|key| !source.offsets.contains_key(*key));
        self.source
            .get_or_insert_default()
            .extend(only_here.map(|key| (key.clone(), NO_OFFSET)));
        GroupStep::Keep
    }

    /// Offsets that have expired at the source are sent again.
    fn resend_missing(&mut self, now: Mono, facts: &GroupFacts<K>) {
        let source = &facts.source.offsets;
        let since = self.missing_since.unwrap_or(now);
        if facts.here.has_members || now.since(since) >= RESEND_AFTER {
            self.sent.retain(|key, _| source.contains_key(key));
        }
        self.missing_since = self
            .sent
            .keys()
            .any(|key| !source.contains_key(key))
            .then_some(since);
    }

    /// Whether the group has run at the source, and no member here has shown up since.
    fn is_overtaken(&self, here: &GroupAtTarget<K>) -> bool {
        self.overtaken_at
            .is_some_and(|at| here.last_heartbeat <= Some(at))
    }

    fn record_source(&mut self, source: &BTreeMap<K, SourceCommit>) {
        let followed = source
            .iter()
            .filter(|(_, commit)| commit.position_here().is_some());
        self.source = Some(
            followed
                .map(|(key, commit)| (key.clone(), commit.offset))
                .collect(),
        );
    }

    /// What the last handled offset at the source means now. A promotion or a divergence must not look like a commit.
    fn known_position(&self, key: &K, role: PartitionRole) -> Option<Offset> {
        role.position_here(*self.source.as_ref()?.get(key)?)
    }

    /// Whether the group has run at the source between two observations. A larger offset there does not prove that,
    /// because the group may have been reset here. Only a mirror that forwards writes would have sent such a reset.
    fn has_read_on(
        &self,
        mode: GroupMode,
        here: &GroupAtTarget<K>,
        source: &BTreeMap<K, SourceCommit>,
    ) -> bool {
        // Otherwise the group has run here only with other topics, for example in a trial before the mirror existed.
        let has_moved = source
            .iter()
            .any(|(key, commit)| commit.position_here().is_some() && here.offsets.contains_key(key));
        source.iter().any(|(key, commit)| {
            let Some(position) = commit.position_here() else {
                return false;
            };
            let is_new = match self.source {
                _ if !has_moved => true,
                Some(_) => self.known_position(key, commit.role) != Some(position),
                None => mode == GroupMode::Forwarding && commit.role.shares_offsets(),
            };
            is_new && here.offsets.get(key).is_none_or(|here| position > *here)
        })
    }
}
