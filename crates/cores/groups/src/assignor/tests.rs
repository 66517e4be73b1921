//! Compares the uniform assignor with a naive statement of its promises, for random groups.

use std::sync::Arc;

use strom_datadriven::Random;

use super::*;

struct Case {
    topics: Vec<Topic>,
    /// Indexes of the topics in each subscription.
    subscriptions: Vec<BTreeSet<usize>>,
    /// Index of each member's subscription.
    members: Vec<usize>,
    names: Vec<String>,
    previous: Vec<Partitions>,
}

fn racks(names: &[&str]) -> Arc<[Arc<str>]> {
    names.iter().copied().map(Arc::from).collect()
}

fn topic(id: usize, partitions: usize) -> Topic {
    Topic {
        id: TopicId::from_bytes([u8::try_from(id).unwrap() + 1; 16]),
        name: Arc::from(format!("t{id}")),
        racks: vec![racks(&[]); partitions],
    }
}

impl Case {
    fn random(random: &mut Random, subscriptions: usize) -> Case {
        let topics: Vec<Topic> = (0..1 + random.index(5))
            .map(|id| topic(id, random.index(12)))
            .collect();
        let mut some = || (0..topics.len()).filter(|_| random.index(3) > 0).collect();
        let subscriptions: Vec<BTreeSet<usize>> = (0..subscriptions).map(|_| some()).collect();
        let members: Vec<usize> = (0..1 + random.index(7))
            .map(|_| random.index(subscriptions.len()))
            .collect();
        let mut previous = vec![Partitions::new(); members.len()];
        for partition in topics.iter().flat_map(Topic::partitions) {
            // Some partitions are new, and some had an owner that no longer subscribes.
            if random.index(4) > 0 {
                previous[random.index(members.len())].insert(partition);
            }
        }
        Case {
            names: (0..members.len()).map(|index| format!("m{index}")).collect(),
            topics,
            subscriptions,
            members,
            previous,
        }
    }

    fn assign(&self, assignor: Assignor) -> Vec<Partitions> {
        let members = self
            .members
            .iter()
            .enumerate()
            .map(|(index, subscription)| MemberSpec {
                member_id: &self.names[index],
                instance_id: None,
                rack_id: None,
                subscription: *subscription,
                previous: &self.previous[index],
            });
        let subscriptions = self.subscriptions.iter();
        assignor.assign(&GroupSpec {
            members: members.collect(),
            subscriptions: subscriptions
                .map(|topics| topics.iter().map(|topic| &self.topics[*topic]).collect())
                .collect(),
        })
    }

    fn reads(&self, member: usize, partition: &TopicIdPartition) -> bool {
        let topics = &self.subscriptions[self.members[member]];
        topics
            .iter()
            .any(|topic| self.topics[*topic].id == partition.topic_id)
    }

    /// Every partition that a member reads has exactly one owner, which reads it.
    fn check_whole(&self, targets: &[Partitions]) {
        for partition in self.topics.iter().flat_map(Topic::partitions) {
            let owners: Vec<usize> = (0..targets.len())
                .filter(|member| targets[*member].contains(&partition))
                .collect();
            let has_reader = (0..targets.len()).any(|member| self.reads(member, &partition));
            assert_eq!(owners.len(), usize::from(has_reader), "{partition}");
            assert!(owners.iter().all(|owner| self.reads(*owner, &partition)));
        }
        assert!(targets.iter().flatten().all(|partition| {
            let topic = self.topics.iter().find(|topic| topic.id == partition.topic_id);
            topic.is_some_and(|topic| topic.has_partition(partition.partition))
        }));
    }
}

#[test]
fn no_partition_could_move_to_make_loads_more_even() {
    let mut random = Random(1);
    for round in 0..2_000 {
        let subscriptions = 1 + random.index(4);
        let case = Case::random(&mut random, subscriptions);
        let targets = case.assign(Assignor::Uniform);
        case.check_whole(&targets);
        case.check_whole(&case.assign(Assignor::Range));
        for (from, partitions) in targets.iter().enumerate() {
            for (to, others) in targets.iter().enumerate() {
                let could_move = partitions.iter().any(|partition| case.reads(to, partition));
                let gap = partitions.len().saturating_sub(others.len());
                assert!(
                    !could_move || gap < 2,
                    "round {round}: {from} has {gap} more than {to}"
                );
            }
        }
    }
}

#[test]
fn with_one_subscription_as_few_partitions_move_as_balance_allows() {
    let mut random = Random(2);
    for round in 0..2_000 {
        let case = Case::random(&mut random, 1);
        let targets = case.assign(Assignor::Uniform);
        let total: usize = targets.iter().map(BTreeSet::len).sum();
        let (least, with_more) = (total / targets.len(), total % targets.len());
        let had: Vec<usize> = (0..targets.len())
            .map(|member| {
                case.previous[member]
                    .iter()
                    .filter(|p| case.reads(member, p))
                    .count()
            })
            .collect();
        let above = had.iter().filter(|had| **had > least).count();
        let possible = had.iter().map(|had| *had.min(&least)).sum::<usize>() + above.min(with_more);
        let kept = targets.iter().zip(&case.previous);
        let kept: usize = kept
            .map(|(target, previous)| target.intersection(previous).count())
            .sum();
        assert_eq!(kept, possible, "round {round}");
    }
}

#[test]
fn a_balanced_assignment_does_not_change() {
    let mut random = Random(3);
    for _ in 0..500 {
        let subscriptions = 1 + random.index(4);
        let mut case = Case::random(&mut random, subscriptions);
        for assignor in [Assignor::Uniform, Assignor::Range] {
            case.previous = case.assign(assignor);
            assert_eq!(case.assign(assignor), case.previous, "{}", assignor.name());
        }
    }
}

#[test]
fn moved_partitions_go_to_racks_with_a_replica() {
    let mut topic = topic(0, 12);
    for (partition, own) in topic.racks.iter_mut().enumerate() {
        *own = [racks(&["a"]), racks(&["b"]), racks(&["c"])][partition % 3].clone();
    }
    let members = [
        ("m0", "a"),
        ("m1", "b"),
        ("m2", "c"),
        ("m3", "a"),
        ("m4", "b"),
        ("m5", "c"),
    ];
    let all: Partitions = topic.partitions().collect();
    let none = Partitions::new();
    // At first one member has all partitions. It keeps those with a replica in its rack.
    let members = members
        .iter()
        .enumerate()
        .map(|(index, (member_id, rack))| MemberSpec {
            member_id,
            instance_id: None,
            rack_id: Some(rack),
            subscription: 0,
            previous: if index == 0 { &all } else { &none },
        });
    let spec = GroupSpec {
        members: members.collect(),
        subscriptions: vec![vec![&topic]],
    };
    for (member, target) in spec.members.iter().zip(Assignor::Uniform.assign(&spec)) {
        assert_eq!(target.len(), 2);
        for partition in target {
            assert_eq!(
                topic.racks_of(partition.partition),
                &*racks(&[member.rack_id.unwrap()])
            );
        }
    }
}
