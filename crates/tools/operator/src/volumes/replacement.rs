//! Decides when a claim is deleted because its volume is lost.
//!
//! That needs positive evidence that the other brokers have every committed record. A missing answer is none.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_kafka_client::admin::reassignments::Reassignment;
use strom_kafka_client::{TopicPartition, TopicView};
use strom_types::Mono;

use super::broker_pod::{BrokerPod, VolumeNode};
use super::event::{Event, Reason};
use super::timers::Timers;
use crate::kubernetes::Object;

/// All replicas of the cluster.
#[derive(Clone, Debug, Default)]
pub(super) struct Replicas {
    /// Safe mode is on, or the controllers have not answered.
    pub(super) may_be_safe_mode: bool,
    pub(super) fenced_brokers: BTreeSet<i32>,
    pub(super) topics: Vec<TopicView>,
    pub(super) eligible_leaders: BTreeMap<TopicPartition, Vec<i32>>,
    /// `min.insync.replicas` by topic.
    pub(super) min_isr: BTreeMap<String, usize>,
    pub(super) reassignments: BTreeMap<TopicPartition, Reassignment>,
}

#[derive(Debug)]
pub(super) enum Step<'a> {
    DeleteClaim(&'a BrokerPod, &'a Object, Event),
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
        pods: &'a [BrokerPod],
        replicas: Result<&Replicas, &str>,
        now: Mono,
    ) -> Vec<Step<'a>> {
        self.unneeded.begin_round();
        self.stuck.begin_round();
        let lost = || pods.iter().filter_map(|pod| Some((pod, pod.lost_volume()?)));
        let lost_brokers = lost().map(|(pod, _)| pod.broker_id).collect();
        let mut steps: Vec<_> = pods
            .iter()
            .filter_map(|pod| self.step_without_loss(pod, now))
            .collect();
        for (pod, (claim, node)) in lost() {
            let broker = pod.broker_id;
            let loss = format!("the volume's node {node} no longer exists");
            let replicas = replicas.map_err(str::to_owned);
            if let Err(obstacle) = replicas.and_then(|replicas| replicas.can_spare(broker, &lost_brokers)) {
                let event = Reason::NotReplaced.because(format!("{loss}, but {obstacle}"));
                steps.push(Step::Wait(claim, event));
            } else if self.unneeded.observe(claim.uid(), now) < self.delay {
                let seconds = self.delay.as_secs();
                let event =
                    Reason::Lost.because(format!("{loss}. The claim is deleted if that lasts {seconds} s"));
                steps.push(Step::Wait(claim, event));
            } else {
                let message = format!(
                    "{loss}. The claim is deleted, and broker {broker} copies its replicas to a new volume"
                );
                steps.push(Step::DeleteClaim(pod, claim, Reason::Replaced.because(message)));
                break;
            }
        }
        steps
    }

    /// Finishes a replacement, or explains why a pod that is stuck gets none.
    fn step_without_loss<'a>(&mut self, pod: &'a BrokerPod, now: Mono) -> Option<Step<'a>> {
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
    /// Returns the first reason to keep the volume of `broker`. Brokers in `lost` wait for a new volume, too.
    fn can_spare(&self, broker: i32, lost: &BTreeSet<i32>) -> Result<(), String> {
        if self.may_be_safe_mode {
            return Err("the cluster is in safe mode, or has not reported that it is not".to_owned());
        }
        if !self.fenced_brokers.contains(&broker) {
            return Err(format!("the cluster does not list broker {broker} as fenced"));
        }
        let mut copying = BTreeSet::new();
        for topic in &self.topics {
            for (key, partition) in topic.keys().zip(topic.partitions.values()) {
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
                if !partition.replicas.contains(&broker) {
                    continue;
                }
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
mod tests {
    use strom_kafka_client::PartitionView;

    use super::super::broker_pod::tests::broker;
    use super::*;

    const DELAY: Duration = Duration::from_secs(300);

    /// Five brokers, of which broker 2 has lost its node.
    struct Case {
        pods: Vec<BrokerPod>,
        replicas: Replicas,
        is_known: bool,
    }

    impl Case {
        fn new() -> Self {
            let partition = |replicas: [i32; 3]| PartitionView {
                leader: replicas[0],
                leader_epoch: 0,
                replicas: replicas.into(),
                isr: replicas.into(),
                offline: Vec::new(),
            };
            let topic = TopicView {
                name: "orders".to_owned(),
                id: Default::default(),
                internal: false,
                partitions: BTreeMap::from([(0, partition([0, 1, 2])), (1, partition([0, 3, 4]))]),
            };
            let mut case = Case {
                pods: (0..5).map(|id| broker(id, "1Gi", "1Gi")).collect(),
                replicas: Replicas {
                    topics: vec![topic],
                    min_isr: BTreeMap::from([("orders".to_owned(), 2)]),
                    ..Replicas::default()
                },
                is_known: true,
            };
            case.lose(2);
            case
        }

        fn lose(&mut self, index: usize) {
            let pod = &mut self.pods[index];
            pod.unscheduled_pod = Some(Object::default());
            pod.node = Some(VolumeNode::Lost("node".to_owned()));
            self.replicas.fenced_brokers.insert(pod.broker_id);
            for partition in self.replicas.topics[0].partitions.values_mut() {
                partition.isr.retain(|id| *id != pod.broker_id);
            }
        }

        fn claim(&mut self) -> &mut Object {
            self.pods[2].claim.as_mut().unwrap()
        }

        fn partition(&mut self, index: i32) -> &mut PartitionView {
            self.replicas.topics[0].partitions.get_mut(&index).unwrap()
        }

        fn steps(&self, replacement: &mut Replacement, delays: u32) -> String {
            let replicas = self.is_known.then_some(&self.replicas).ok_or("no answer");
            let steps = replacement.steps(&self.pods, replicas, Mono(0) + DELAY * delays);
            let show = |step: &Step<'_>| match step {
                Step::DeleteClaim(_, claim, _) => format!("delete {}", claim.uid()),
                Step::DeletePod(_) => "delete pod".to_owned(),
                Step::Wait(_, event) => event.message.clone(),
            };
            steps.iter().map(show).collect::<Vec<_>>().join("; ")
        }
    }

    #[test]
    fn the_claim_is_deleted_after_the_delay_and_the_pod_after_the_claim() {
        let (mut case, mut replacement) = (Case::new(), Replacement::new(DELAY));
        assert!(case.steps(&mut replacement, 0).ends_with("if that lasts 300 s"));
        assert_eq!(case.steps(&mut replacement, 1), "delete claim-2");
        case.pods[2].claim = None;
        assert_eq!(case.steps(&mut Replacement::new(DELAY), 1), "delete pod");
        case.pods[2].unscheduled_pod = None;
        assert_eq!(case.steps(&mut replacement, 1), "");
    }

    #[test]
    fn each_broken_condition_keeps_the_claim_and_restarts_the_delay() {
        type Change = fn(&mut Case);
        let changes: [(Change, &str); 14] = [
            (|case| case.pods[2].unscheduled_pod = None, ""),
            (|case| case.pods[2].node = None, "bound to a single node"),
            (
                |case| case.pods[2].node = Some(VolumeNode::Exists("a".to_owned())),
                "node a still exists",
            ),
            (
                |case| case.claim().status["phase"] = "Lost".into(),
                "bound to a single node",
            ),
            (
                |case| {
                    case.claim().metadata.deletion_timestamp =
                        case.claim().metadata.creation_timestamp.clone();
                },
                "still holds it",
            ),
            (|case| case.is_known = false, "no answer"),
            (
                |case| case.replicas.may_be_safe_mode = true,
                "in safe mode, or has not reported that it is not",
            ),
            (|case| case.replicas.fenced_brokers.clear(), "broker 2 as fenced"),
            (
                |case| case.partition(0).isr.push(2),
                "may need its replica on broker 2",
            ),
            (
                |case| case.replicas.eligible_leaders = [(TopicPartition::new("orders", 0), vec![2])].into(),
                "on broker 2",
            ),
            (
                |case| case.partition(0).leader = -1,
                "may need its replica on broker 2",
            ),
            (|case| case.partition(0).isr = vec![0], "than min.insync.replicas"),
            (|case| case.replicas.min_isr.clear(), "of topic orders is unknown"),
            (
                |case| case.partition(1).isr = vec![0, 3],
                "broker 4 has replicas that are not in sync",
            ),
        ];
        for (change, cause) in changes {
            let (mut broken, mut replacement) = (Case::new(), Replacement::new(DELAY));
            change(&mut broken);
            Case::new().steps(&mut replacement, 0);
            assert!(
                !broken.steps(&mut replacement, 1).starts_with("delete"),
                "{cause}"
            );
            let steps = broken.steps(&mut replacement, 2);
            assert!(
                steps.ends_with(cause) && steps.is_empty() == cause.is_empty(),
                "{steps}"
            );
            assert!(
                Case::new().steps(&mut replacement, 3).ends_with("300 s"),
                "{cause}"
            );
            assert_eq!(Case::new().steps(&mut replacement, 4), "delete claim-2");
        }
    }

    #[test]
    fn a_successor_of_the_claim_has_its_own_delay() {
        let (mut case, mut replacement) = (Case::new(), Replacement::new(DELAY));
        case.steps(&mut replacement, 0);
        case.claim().metadata.uid = Some("successor".to_owned());
        assert!(case.steps(&mut replacement, 1).ends_with("300 s"));
    }

    #[test]
    fn two_lost_volumes_are_replaced_one_after_the_other() {
        let (mut case, mut replacement) = (Case::new(), Replacement::new(DELAY));
        case.lose(4);
        case.steps(&mut replacement, 0);
        assert_eq!(case.steps(&mut replacement, 1), "delete claim-2");
        case.pods[2] = broker(2, "1Gi", "1Gi");
        assert!(
            case.steps(&mut replacement, 2)
                .ends_with("broker 2 has replicas that are not in sync")
        );
        case.partition(0).isr.push(2);
        case.steps(&mut replacement, 3);
        assert_eq!(case.steps(&mut replacement, 4), "delete claim-4");
    }

    #[test]
    fn reassignments_do_not_delay_a_replacement() {
        let mut case = Case::new();
        (case.partition(0).replicas, case.partition(0).isr) = (vec![0, 2], vec![0]);
        case.partition(1).replicas.push(1);
        for (partition, added) in [(0, 2), (1, 1)] {
            let moving = Reassignment {
                adding: vec![added],
                ..Reassignment::default()
            };
            case.replicas
                .reassignments
                .insert(TopicPartition::new("orders", partition), moving);
        }
        assert_eq!(
            case.steps(&mut Replacement::new(Duration::ZERO), 0),
            "delete claim-2"
        );
    }
}
