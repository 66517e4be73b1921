//! Decides when a claim is deleted because its volume is lost.
//!
//! That needs positive evidence that the other brokers or controllers have every committed record. A missing answer is none.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_kafka_client::admin::reassignments::Reassignment;
use strom_kafka_client::{TopicPartition, TopicView};
use strom_types::Mono;

use super::StorageTier;
use super::event::{Event, Reason};
use super::storage_pod::{StoragePod, VolumeNode};
use super::timers::Timers;
use super::voters::Voters;
use super::zone::check_zone;
use crate::kubernetes::Object;

/// All replicas of partitions and of the metadata.
#[derive(Clone, Debug, Default)]
pub(super) struct Replicas {
    /// Safe mode is on, or the controllers have not answered.
    pub(super) may_be_safe_mode: bool,
    pub(super) voters: Voters,
    pub(super) registered_brokers: BTreeSet<i32>,
    pub(super) fenced_brokers: BTreeSet<i32>,
    pub(super) topics: Vec<TopicView>,
    pub(super) eligible_leaders: BTreeMap<TopicPartition, Vec<i32>>,
    /// `min.insync.replicas` by topic.
    pub(super) min_isr: BTreeMap<String, usize>,
    pub(super) reassignments: BTreeMap<TopicPartition, Reassignment>,
}

#[derive(Debug)]
pub(super) enum Step<'a> {
    DeleteClaim(&'a StoragePod, &'a Object, Event),
    /// The StatefulSet creates a claim together with the next pod. This pod has never run.
    DeletePod(&'a Object),
    Wait(&'a Object, Event),
}

#[derive(Debug)]
pub(super) struct Replacement {
    delay: Duration,
    unneeded: Timers,
    stuck: Timers,
}

impl Replacement {
    pub(super) fn new(delay: Duration) -> Self {
        Replacement {
            delay,
            unneeded: Timers::default(),
            stuck: Timers::default(),
        }
    }

    /// `replicas` is an error if they are unknown. Deletes at most one claim.
    pub(super) fn steps<'a>(
        &mut self,
        pods: &'a [StoragePod],
        replicas: Result<&Replicas, &str>,
        now: Mono,
    ) -> Vec<Step<'a>> {
        self.unneeded.begin_round();
        self.stuck.begin_round();
        let lost = || pods.iter().filter_map(|pod| Some((pod, pod.lost_volume()?)));
        let lost_ids = lost().map(|(pod, _)| pod.id).collect();
        let mut steps: Vec<_> = pods
            .iter()
            .filter_map(|pod| self.step_without_loss(pod, now))
            .collect();
        for (pod, (claim, node)) in lost() {
            let loss = format!("the volume's node {node} no longer exists");
            let replicas = replicas.map_err(str::to_owned);
            if let Err(obstacle) = replicas.and_then(|replicas| replicas.can_replace(pod, pods, &lost_ids)) {
                let event = Reason::NotReplaced.because(format!("{loss}, but {obstacle}"));
                steps.push(Step::Wait(claim, event));
            } else if self.unneeded.observe(claim.uid(), now) < self.delay {
                let seconds = self.delay.as_secs();
                let event =
                    Reason::Lost.because(format!("{loss}. The claim is deleted if that lasts {seconds} s"));
                steps.push(Step::Wait(claim, event));
            } else {
                let copy = match pod.tier {
                    StorageTier::Brokers => format!("broker {} copies its replicas", pod.id),
                    StorageTier::Controllers => format!("controller {} copies the metadata", pod.id),
                };
                let message = format!("{loss}. The claim is deleted, and {copy} to a new volume");
                steps.push(Step::DeleteClaim(pod, claim, Reason::Replaced.because(message)));
                break;
            }
        }
        steps
    }

    /// Finishes a replacement, or explains why a pod that is stuck gets none.
    fn step_without_loss<'a>(&mut self, pod: &'a StoragePod, now: Mono) -> Option<Step<'a>> {
        let Some(claim) = &pod.claim else {
            return pod.unscheduled_pod.as_ref().map(Step::DeletePod);
        };
        let cause = match &pod.node {
            _ if claim.is_terminating() => {
                "the claim is being deleted, but a finalizer or a pod still holds it".to_owned()
            }
            _ if pod.unscheduled_pod.is_none() || pod.lost_volume().is_some() => return None,
            Some(VolumeNode::Exists(node)) => {
                format!("the pod is Pending, but the volume's node {node} still exists")
            }
            _ => "the pod is Pending, but its claim has no volume that is bound to a single node".to_owned(),
        };
        let is_stuck = self.stuck.observe(claim.uid(), now) >= self.delay;
        is_stuck.then(|| Step::Wait(claim, Reason::NotReplaced.because(cause)))
    }
}

impl Replicas {
    /// Returns the first reason to keep the volume of `pod`. Its peers in `lost` wait for a new volume, too.
    fn can_replace(
        &self,
        pod: &StoragePod,
        peers: &[StoragePod],
        lost: &BTreeSet<i32>,
    ) -> Result<(), String> {
        if self.may_be_safe_mode {
            return Err("the cluster is in safe mode, or has not reported that it is not".to_owned());
        }
        let members = match pod.tier {
            StorageTier::Brokers => {
                self.can_spare(pod.id, lost)?;
                &self.registered_brokers
            }
            StorageTier::Controllers => {
                self.voters.can_spare(pod.id, lost)?;
                &self.voters.all
            }
        };
        // A pod that was scaled away is like a new one. An autoscaler adds its node only after the claim is deleted.
        match members.contains(&pod.id) {
            true => check_zone(pod, peers),
            false => Ok(()),
        }
    }

    /// Only the broker's own partitions can need its volume.
    fn can_spare(&self, broker: i32, lost: &BTreeSet<i32>) -> Result<(), String> {
        let is_registered = self.registered_brokers.contains(&broker);
        if is_registered && !self.fenced_brokers.contains(&broker) {
            return Err(format!("the cluster does not list broker {broker} as fenced"));
        }
        let mut copying = BTreeSet::new();
        for topic in &self.topics {
            for (key, partition) in topic.keys().zip(topic.partitions.values()) {
                if !partition.replicas.contains(&broker) {
                    continue;
                }
                if !is_registered {
                    return Err(format!("broker {broker} has replicas and is not registered"));
                }
                let adding = self.reassignments.get(&key).map(|moving| &moving.adding);
                let is_awaited =
                    |id: &&i32| !lost.contains(id) && adding.is_none_or(|adding| !adding.contains(id));
                copying.extend(
                    partition
                        .replicas
                        .iter()
                        .filter(|id| !partition.isr.contains(id))
                        .filter(is_awaited),
                );
                let is_eligible = self
                    .eligible_leaders
                    .get(&key)
                    .is_some_and(|elr| elr.contains(&broker));
                if partition.leader < 0 || partition.isr.contains(&broker) || is_eligible {
                    return Err(format!("partition {key} may need its replica on broker {broker}"));
                }
                // As in the controller, the minimum is at most the number of replicas before a reassignment.
                let settled = partition
                    .replicas
                    .len()
                    .saturating_sub(adding.map_or(0, Vec::len));
                match self.min_isr.get(&topic.name) {
                    None => return Err(format!("min.insync.replicas of topic {} is unknown", topic.name)),
                    Some(min_isr) if partition.isr.len() < settled.min(*min_isr) => {
                        return Err(format!(
                            "partition {key} has fewer in-sync replicas than min.insync.replicas"
                        ));
                    }
                    Some(_) => {}
                }
            }
        }
        copying.first().map_or(Ok(()), |other: &i32| {
            Err(format!("broker {other} has replicas that are not in sync"))
        })
    }
}

#[cfg(test)]
mod tests;
