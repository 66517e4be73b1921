//! The range assignor: consecutive partitions of each topic, in the order of the members' instance ids or ids. For
//! example, 5 partitions and 3 members result in 2, 2 and 1.
//!
//! The ranges depend only on the order of the members. So partition n of two topics with the same number of partitions
//! has the same reader. Static members keep their position in the order, and thereby their partitions, when they
//! restart.

use super::{GroupSpec, Partitions};

pub(super) fn assign(spec: &GroupSpec<'_>) -> Vec<Partitions> {
    let mut targets = vec![Partitions::new(); spec.members.len()];
    for mut bundle in spec.bundles() {
        bundle.subscribers.sort_by_key(|index| {
            let member = &spec.members[*index];
            let name = member.instance_id.unwrap_or(member.member_id);
            (member.instance_id.is_none(), name, member.member_id)
        });
        let readers = bundle.subscribers.len();
        for topic in bundle.topics {
            let count = topic.racks.len();
            let mut partitions = topic.partitions();
            for (place, index) in bundle.subscribers.iter().enumerate() {
                let share = count / readers + usize::from(place < count % readers);
                targets[*index].extend(partitions.by_ref().take(share));
            }
        }
    }
    targets
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use strom_types::{TopicId, TopicIdPartition};

    use super::*;
    use crate::assignor::MemberSpec;
    use crate::topics::Topic;

    fn topic(id: u8, partitions: usize) -> Topic {
        Topic {
            id: TopicId::from_bytes([id; 16]),
            name: Arc::from(format!("t{id}")),
            racks: vec![Arc::from([]); partitions],
        }
    }

    fn numbers(target: &BTreeSet<TopicIdPartition>, topic: &Topic) -> Vec<i32> {
        let own = target.iter().filter(|partition| partition.topic_id == topic.id);
        own.map(|partition| partition.partition).collect()
    }

    #[test]
    fn joined_topics_have_the_same_ranges_and_static_members_come_first() {
        let (a, b, c) = (topic(1, 5), topic(2, 5), topic(3, 1));
        let none = Partitions::new();
        let member = |member_id, instance_id| MemberSpec {
            member_id,
            instance_id,
            rack_id: None,
            subscription: 0,
            previous: &none,
        };
        let spec = GroupSpec {
            members: vec![
                member("a", None),
                member("z", Some("i2")),
                member("y", Some("i1")),
            ],
            subscriptions: vec![vec![&a, &b, &c]],
        };
        let targets = assign(&spec);
        for topic in [&a, &b] {
            let cut: Vec<_> = targets.iter().map(|target| numbers(target, topic)).collect();
            assert_eq!(cut, [vec![4], vec![2, 3], vec![0, 1]]);
        }
        assert_eq!(numbers(&targets[2], &c), [0]);
    }
}
