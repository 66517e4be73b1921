//! Conditions that the cluster must reach after the faults are over.

use std::collections::BTreeMap;

use strom_types::{Offset, TopicIdPartition};

use crate::broker_node::broker_index;
use crate::clients::{ClientNode, QUIET_GROUP};
use crate::scenario::Scenario;
use crate::world::World;

impl World {
    pub(crate) fn is_in_sync(&self) -> bool {
        self.ctx.invariants.image.partitions().all(|(key, state)| {
            let leads = state.leader.and_then(|id| self.brokers.get(broker_index(id)));
            state.isr.len() == state.replicas.len()
                && !state.is_reassigning()
                && leads.is_some_and(|node| node.leads(key, state.leader_epoch))
        })
    }

    pub(crate) fn is_drained(&self) -> bool {
        self.clients.iter().all(|client| match client {
            ClientNode::Producer(producer) => producer.is_idle(),
            ClientNode::Writer(writer) => writer.is_idle(),
            _ => true,
        })
    }

    fn end_of(&self, key: TopicIdPartition) -> i64 {
        let logs = self.brokers.iter().filter_map(|node| node.disk.logs.get(&key));
        logs.map(crate::disk::ModelLog::end).max().unwrap_or(0)
    }

    pub(crate) fn is_read(&self) -> bool {
        self.clients.iter().all(|client| match client {
            ClientNode::Consumer(consumer) => consumer
                .positions()
                .all(|(key, position)| position >= self.end_of(key)),
            _ => true,
        })
    }

    pub(crate) fn is_processed(&self) -> bool {
        let mut processed = BTreeMap::new();
        let mut processors = 0;
        for client in &self.clients {
            if let ClientNode::Processor(processor) = client {
                processors += 1;
                processed.extend(processor.progress());
            }
        }
        let mut keys = self.plan.ordered.iter();
        processors == 0 || keys.all(|key| processed.get(key) == Some(&self.end_of(*key)))
    }

    /// Whether the share group has finished every record.
    pub(crate) fn is_shared(&self) -> bool {
        let is_finished = |key: &TopicIdPartition| {
            let state = self.ctx.invariants.image.partition(*key);
            let leader = state.and_then(|state| self.brokers.get(broker_index(state.leader?)));
            leader.and_then(|node| node.share_start(*key)) == Some(self.end_of(*key))
        };
        self.ctx.scenario != Scenario::Shares || self.plan.shared().iter().all(is_finished)
    }

    /// Whether the last restore point has the records of all clients.
    pub(crate) fn is_backed_up(&self) -> bool {
        let point = self.bucket.newest();
        let has_all = |key: &TopicIdPartition| {
            let point = point.as_ref();
            let partition = point.and_then(|point| point.partitions.get(key));
            partition.is_some_and(|partition| !partition.is_outdated && partition.end == self.end_of(*key))
        };
        let plan = &self.plan;
        let mut keys = [&plan.ordered, &plan.plain, &plan.compacted]
            .into_iter()
            .flatten();
        self.ctx.scenario != Scenario::Backups || keys.all(has_all)
    }

    /// A record that the share group has never got, although it is in the log and was not deleted.
    pub(crate) fn undelivered(&self) -> Option<(TopicIdPartition, Offset)> {
        let shared = self.plan.shared().into_iter().filter_map(|key| {
            let state = self.ctx.invariants.image.partition(key)?;
            let log = self
                .brokers
                .get(broker_index(state.leader?))?
                .disk
                .logs
                .get(&key)?;
            let facts = &self.ctx.invariants.shares;
            Some((key, facts.first_skipped(key, log.start()..log.end())?))
        });
        let mut shared = shared.filter(|_| self.ctx.scenario == Scenario::Shares);
        shared.next()
    }

    /// Whether no leader has an open transaction.
    pub(crate) fn is_decided(&self) -> bool {
        self.ctx.invariants.image.partitions().all(|(key, state)| {
            let leader = state.leader.and_then(|id| self.brokers.get(broker_index(id)));
            let log = leader.and_then(|node| node.disk.logs.get(&key));
            log.is_some_and(|log| log.last_stable_offset(log.end()) == log.end())
        })
    }

    pub(crate) fn group_is_done(&self) -> bool {
        let mut committed = BTreeMap::new();
        let mut generations = Vec::new();
        for client in &self.clients {
            if let ClientNode::Member(member) = client {
                generations.push(member.generation());
                committed.extend(member.progress());
            }
        }
        let ends = (0..).zip(&self.plan.ordered);
        if generations.is_empty() {
            return true;
        }
        let first = generations.first().copied().flatten();
        first.is_some()
            && generations.iter().all(|generation| *generation == first)
            && ends
                .into_iter()
                .all(|(partition, key)| committed.get(&partition) == Some(&self.end_of(*key)))
    }

    /// Whether the offsets of a group without members have expired.
    pub(crate) fn has_forgotten(&self) -> bool {
        let gone = |client: &ClientNode| match client {
            ClientNode::Quiet(reader) => reader.is_away(),
            _ => true,
        };
        self.clients.iter().all(gone) && self.brokers.iter().all(|node| node.has_forgotten(QUIET_GROUP))
    }

    /// Whether all replicas of each partition have the same records.
    pub(crate) fn replicas_are_equal(&self) -> bool {
        self.ctx.invariants.image.partitions().all(|(key, state)| {
            let logs = state.replicas.iter().map(|id| {
                let node = self.brokers.get(broker_index(*id))?;
                node.disk.logs.get(&key)
            });
            let logs: Vec<_> = logs.collect();
            let Some(Some(first)) = logs.first() else {
                return false;
            };
            logs.iter().all(|log| {
                log.is_some_and(|log| {
                    log.end() == first.end()
                        && (log.start().max(first.start())..log.end()).all(|offset| {
                            match (log.get(offset), first.get(offset)) {
                                (Some(a), Some(b)) => a.same_as(b) || a.is_empty() || b.is_empty(),
                                _ => self.plan.is_compacted(key),
                            }
                        })
                })
            })
        })
    }
}
