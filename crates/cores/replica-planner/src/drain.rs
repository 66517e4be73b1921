//! Moves replicas off brokers and off full disks.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::layout::Layout;
use crate::model::{Broker, Obstacle, Partition, Plan};

/// Like [`repair`], but a partition moves only if all its leaving replicas can.
pub fn drain(brokers: &[Broker], partitions: &[Partition]) -> Plan {
    let mut plan = repair(brokers, partitions);
    plan.moves
        .retain(|planned| !plan.stuck.contains_key(&planned.key));
    plan
}

/// Finds new brokers for all replicas that have to move: in racks without a replica of the partition, with the least
/// load. If room is scarce, the partitions with the fewest other replicas get it. A partition that can replace only some
/// of its replicas has a move and is also stuck.
pub fn repair(brokers: &[Broker], partitions: &[Partition]) -> Plan {
    let mut layout = Layout::of(brokers, partitions);
    let mut stuck = BTreeMap::new();
    let mut order: Vec<(usize, &Partition)> = partitions.iter().enumerate().collect();
    order.retain(|(_, partition)| !partition.leaving.is_empty());
    order.sort_by_key(|(_, partition)| {
        let staying = partition.replicas.len().saturating_sub(partition.leaving.len());
        (staying, Reverse(partition.bytes))
    });
    for (at, partition) in order {
        if !partition.has_leader {
            stuck.insert(partition.key.clone(), Obstacle::NoLeader);
            continue;
        }
        for old in &partition.leaving {
            match layout.best_broker(at, *old) {
                Some(new) => layout.replace(at, *old, new),
                None => drop(stuck.insert(partition.key.clone(), Obstacle::NoBroker)),
            }
        }
    }
    let moves = layout.moves();
    Plan { moves, stuck }
}

/// A disk from which replicas should move.
#[derive(Clone, Debug)]
pub struct FullDisk {
    pub broker: i32,
    /// Number of bytes to free.
    pub excess: u64,
    /// Indexes of the partitions that have a replica on it.
    pub partitions: Vec<usize>,
}

/// Moves the largest replicas of each disk that fit elsewhere, until its excess is gone. No partition loses a rack.
pub fn free_space(brokers: &[Broker], partitions: &[Partition], disks: &[FullDisk]) -> Plan {
    let mut layout = Layout::of(brokers, partitions);
    for disk in disks {
        let (old, mut excess, mut order) = (disk.broker, disk.excess, disk.partitions.clone());
        order.retain(|at| layout.can_move(*at) && layout.bytes(*at) > 0);
        order.sort_by_key(|at| Reverse(layout.bytes(*at)));
        for at in order {
            if excess == 0 {
                break;
            }
            if let Some(new) = layout.best_broker(at, old)
                && layout.keeps_racks(at, old, new)
            {
                layout.replace(at, old, new);
                excess = excess.saturating_sub(layout.bytes(at));
            }
        }
    }
    Plan {
        moves: layout.moves(),
        ..Default::default()
    }
}
