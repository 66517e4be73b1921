//! The phases of a mirrored partition in one leadership.

use strom_types::{LeaderEpoch, Mono, Offset};

use crate::copy::{
    CopyPosition, LATE_WRITE_MAX, MirrorCopy, MirrorEffect, MirrorGoal, MirrorStatus, Observation,
    ReverseCopy, SourceLeader, SourceOffsets, SourceWatch, WriteRoute,
};
use crate::{BatchIdentity, MirrorRules};

/// What the metadata wants of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PartitionGoal {
    Follow(MirrorGoal),
    /// The copy has ended at this offset. Records that are written to the source afterwards are counted.
    Watch(Offset),
    CopyBack {
        promoted: Offset,
        reverts: bool,
    },
}

#[derive(Debug)]
enum Phase {
    /// The last batch of the log is not known yet.
    Beginning(MirrorGoal),
    Copying(Box<MirrorCopy>),
    Watching(SourceWatch),
    CopyingBack(ReverseCopy),
}

#[derive(Debug)]
pub struct MirroredPartition {
    phase: Phase,
    /// Until then, an earlier leader may write to the source. `None` if the mirror does not forward writes.
    late_writes_until: Option<Mono>,
    /// The status at the end of the last phase, for its counts.
    earlier: MirrorStatus,
    /// For the copy after a revert. A reverse copy ends at a direct write, so its time counts as observed.
    observation: Observation,
    rules: MirrorRules,
}

impl MirroredPartition {
    /// Call [`follow`](Self::follow) next.
    pub fn new(now: Mono, leader_epoch: LeaderEpoch, forwards_writes: bool, rules: MirrorRules) -> Self {
        let is_first_leader = leader_epoch.get() == 0;
        MirroredPartition {
            phase: Phase::Beginning(MirrorGoal::Copy),
            late_writes_until: forwards_writes.then(|| {
                if is_first_leader {
                    now
                } else {
                    now + LATE_WRITE_MAX
                }
            }),
            earlier: MirrorStatus::default(),
            observation: Observation::default(),
            rules,
        }
    }

    /// Call this when the partition's state in the metadata has changed. An earlier report then has no effect any more.
    pub fn follow(&mut self, now: Mono, goal: PartitionGoal) {
        let next = match (&mut self.phase, goal) {
            (Phase::Copying(copy), PartitionGoal::Follow(goal)) => return copy.set_goal(goal),
            (Phase::CopyingBack(reverse), PartitionGoal::CopyBack { reverts, .. }) => {
                return reverse.set_reverting(reverts);
            }
            (_, PartitionGoal::Follow(goal)) => Phase::Beginning(goal),
            (_, PartitionGoal::Watch(promoted)) => Phase::Watching(SourceWatch::new(now, promoted)),
            (_, PartitionGoal::CopyBack { promoted, reverts }) => {
                let mut reverse =
                    ReverseCopy::new(now, promoted, self.late_writes_until.unwrap_or(now), self.rules);
                reverse.set_reverting(reverts);
                Phase::CopyingBack(reverse)
            }
        };
        if let Phase::Copying(copy) = std::mem::replace(&mut self.phase, next) {
            self.earlier = copy.counts().plus_counts(&self.earlier);
            self.observation = copy.observation;
        }
        match goal {
            PartitionGoal::CopyBack { .. } => self.observation.begin(now),
            PartitionGoal::Watch(_) => self.observation = Observation::default(),
            PartitionGoal::Follow(_) => {}
        }
    }

    /// Whether to read the log's last batch, and call [`begin`](Self::begin).
    pub fn is_beginning(&self) -> bool {
        matches!(self.phase, Phase::Beginning(_))
    }

    /// `last_batch` is the last one of the log that has records.
    pub fn begin(&mut self, now: Mono, last_batch: Option<BatchIdentity>) {
        if let Phase::Beginning(goal) = self.phase {
            let mut copy = MirrorCopy::new(now, goal, last_batch, self.rules);
            copy.observation = self.observation;
            self.phase = Phase::Copying(Box::new(match self.late_writes_until {
                Some(until) => copy.forwarding(until),
                None => copy,
            }));
        }
    }

    /// `None` unless the partition follows the source.
    pub fn copy(&mut self) -> Option<&mut MirrorCopy> {
        match &mut self.phase {
            Phase::Copying(copy) => Some(copy),
            _ => None,
        }
    }

    /// `None` unless the partition is copied back.
    pub fn reverse(&mut self) -> Option<&mut ReverseCopy> {
        match &mut self.phase {
            Phase::CopyingBack(reverse) => Some(reverse),
            _ => None,
        }
    }

    /// What to do with the writes that wait in the [`WriteGate`](crate::WriteGate).
    pub fn write_route(&self, now: Mono) -> WriteRoute {
        match &self.phase {
            Phase::Copying(copy) => copy.write_route(now),
            _ => WriteRoute::Hold,
        }
    }

    /// Whether the gate must [`hold`](crate::WriteGate::hold) writes, for a revert.
    pub fn holds_writes(&self) -> bool {
        matches!(&self.phase, Phase::CopyingBack(reverse) if reverse.holds_writes())
    }

    /// Whether clients' writes wait for a promotion or a revert.
    pub fn is_switching(&self) -> bool {
        self.holds_writes() || matches!(&self.phase, Phase::Copying(copy) if copy.holds_writes())
    }

    /// Whether something may be due soon although neither cluster changes.
    pub fn has_timer(&self, now: Mono, log: &CopyPosition) -> bool {
        match &self.phase {
            Phase::Copying(copy) => copy.has_timer(now),
            Phase::CopyingBack(reverse) => reverse.has_timer(log),
            Phase::Beginning(_) | Phase::Watching(_) => false,
        }
    }

    /// Whether to ask the source for its offsets now.
    pub fn needs_offsets(&self, now: Mono) -> bool {
        match &self.phase {
            Phase::Copying(copy) => copy.needs_offsets(now),
            Phase::Watching(watch) => watch.needs_offsets(now),
            Phase::Beginning(_) | Phase::CopyingBack(_) => false,
        }
    }

    pub fn on_offsets(
        &mut self,
        now: Mono,
        log: &CopyPosition,
        leader: SourceLeader,
        offsets: SourceOffsets,
        effects: &mut Vec<MirrorEffect>,
    ) {
        match &mut self.phase {
            Phase::Copying(copy) => copy.on_offsets(now, log, leader, offsets, effects),
            Phase::Watching(watch) => watch.on_offsets(now, offsets.extent),
            Phase::Beginning(_) | Phase::CopyingBack(_) => {}
        }
    }

    /// The source has no such partition. It may have been added here after the promotion.
    pub fn on_absent(&mut self, now: Mono) {
        if let Phase::Watching(watch) = &mut self.phase {
            watch.on_absent(now);
        }
    }

    /// The source did not answer, or has refused a request.
    pub fn on_unavailable(&mut self, now: Mono, problem: String) {
        match &mut self.phase {
            Phase::Copying(copy) => copy.on_unavailable(now, problem),
            Phase::Watching(watch) => watch.on_unavailable(now, problem),
            Phase::CopyingBack(reverse) => reverse.on_unavailable(problem),
            Phase::Beginning(_) => {}
        }
    }

    pub fn status(&self, now: Mono, log: &CopyPosition) -> MirrorStatus {
        let status = match &self.phase {
            Phase::Copying(copy) => copy.status(now, log),
            Phase::Watching(watch) => watch.status(),
            Phase::CopyingBack(reverse) => reverse.status(now, log),
            Phase::Beginning(_) => MirrorStatus {
                is_lag_unknown: true,
                ..MirrorStatus::default()
            },
        };
        status.plus_counts(&self.earlier)
    }
}
