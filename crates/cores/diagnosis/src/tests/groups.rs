//! Incidents of a group whose only member reads the three partitions of `orders`.

use strom_proto::v1::node_description::State;
use strom_proto::v1::{ClientProblem, GroupProgress, PartitionProgress, SkippedRecords, client_problem};
use strom_types::{GROUP_METADATA_TOPIC, TopicPartition};

use super::nodes::without_broker_1;
use super::{causes, healthy, status};
use crate::{Facts, GroupFacts, OpenTransaction, Owner, Pace, Placement, diagnose};

const STUCK: &str = "Warning: Group billing is stuck in partition 0 of orders";
const SLOW: &str = "Warning: Group billing reads more slowly than records are written";

fn key(partition: i32) -> TopicPartition {
    TopicPartition::new("orders", partition)
}

/// The group keeps up until `change` is applied to it and to its first partition.
pub(super) fn reading(change: impl FnOnce(&mut GroupFacts, &mut PartitionProgress)) -> Facts {
    let partition = |partition| PartitionProgress {
        topic: "orders".to_owned(),
        partition,
        committed: Some(100),
        end: Some(150),
        stalled_ms: 4_000,
        usual_stall_ms: Some(5_000),
        delay_ms: 0,
        write_rate: 10.0,
        read_rate: 10.0,
        ..PartitionProgress::default()
    };
    let mut group = GroupFacts {
        progress: GroupProgress {
            group_id: "billing".to_owned(),
            members: 1,
            observed_ms: 600_000,
            partitions: vec![partition(1), partition(2)],
            ..GroupProgress::default()
        },
        owners: Some(
            (0..3)
                .map(|partition| (key(partition), Owner::default()))
                .collect(),
        ),
        ..GroupFacts::default()
    };
    let mut first = partition(0);
    change(&mut group, &mut first);
    group.progress.partitions.push(first);
    Facts {
        groups: vec![group],
        ..healthy()
    }
}

fn stall(partition: &mut PartitionProgress) {
    (partition.stalled_ms, partition.read_rate) = (20_000, 0.0);
}

fn fall_behind(partition: &mut PartitionProgress) {
    (partition.delay_ms, partition.read_rate) = (20_000, 3.0);
}

#[test]
fn what_only_looks_like_a_stall_is_no_finding() {
    let harmless: [fn(&mut GroupFacts, &mut PartitionProgress); 5] = [
        |_, first| first.stalled_ms = 4_000,
        |_, first| first.end = Some(101),
        |_, first| first.usual_stall_ms = Some(30_000),
        |group, _| group.default_commit_interval_ms = 30_000,
        |group, _| drop(group.owners.as_mut().unwrap().remove(&key(0))),
    ];
    assert_eq!(causes(&reading(|_, first| stall(first))), [STUCK]);
    for change in harmless {
        let facts = reading(|group, first| {
            stall(first);
            change(group, first);
        });
        assert_eq!((causes(&facts), facts.groups[0].pace()), (vec![], Pace::KeepsUp));
    }
}

#[test]
fn a_partition_is_not_stuck_while_its_consumer_works_off_another_one() {
    let facts = reading(|group, first| {
        stall(first);
        fall_behind(&mut group.progress.partitions[0]);
    });
    assert_eq!(causes(&facts), [SLOW]);
    assert_eq!(
        diagnose(&facts)[0].evidence,
        ["Records are written at 30/s, and read at 13/s."]
    );
}

#[test]
fn the_rates_decide_between_a_slow_group_a_hot_key_and_catching_up() {
    let with_rates = |written, read| {
        reading(|_, first| {
            fall_behind(first);
            (first.write_rate, first.read_rate) = (written, read);
        })
    };
    assert_eq!(causes(&with_rates(10.0, 3.0)), [SLOW]);
    assert_eq!(
        causes(&with_rates(90.0, 30.0)),
        ["Warning: Partition 0 of orders gets far more records than the others"]
    );
    for (read, pace) in [
        (10.5, Pace::Constant),
        (
            50.0,
            Pace::CatchesUp {
                records_per_second: 40.0,
            },
        ),
    ] {
        let facts = with_rates(10.0, read);
        assert_eq!((causes(&facts), facts.groups[0].pace()), (vec![], pace));
    }
}

#[test]
fn an_open_transaction_is_the_cause_only_at_the_last_stable_offset() {
    let mut facts = reading(|_, first| stall(first));
    facts.stable_offsets.insert(key(0), 100);
    assert_eq!(
        causes(&facts),
        ["Warning: An open transaction blocks group billing"]
    );
    facts.transactions.push(OpenTransaction {
        id: "refunds".to_owned(),
        partitions: [key(0)].into(),
        ..OpenTransaction::default()
    });
    assert_eq!(
        causes(&facts),
        ["Warning: The open transaction refunds blocks consumers"]
    );
    assert!(diagnose(&facts)[0].groups.contains("billing"));
    facts.stable_offsets.insert(key(0), 140);
    assert_eq!(
        causes(&facts),
        [STUCK, "Notice: The transaction refunds is still open"]
    );
}

const DELETED: &str = "Warning: Records were deleted before group billing read them";

fn lose_first_records(first: &mut PartitionProgress) {
    stall(first);
    (first.committed, first.start, first.expired_ms) = (None, Some(120), Some(18_000));
}

#[test]
fn a_transaction_blocks_a_group_without_a_commit_only_if_it_has_held_the_log_start() {
    let mut facts = reading(|_, first| lose_first_records(first));
    for (stable, start_age_ms) in [(150, 16_000), (149, 16_000), (120, 2_000)] {
        facts.stable_offsets.insert(key(0), stable);
        facts.groups[0].progress.partitions[2].start_age_ms = Some(start_age_ms);
        assert_eq!(causes(&facts), [DELETED]);
    }
    facts.groups[0].progress.partitions[2].start_age_ms = Some(16_000);
    assert!(causes(&facts).contains(&"Warning: An open transaction blocks group billing".to_owned()));
    facts.transactions.push(OpenTransaction {
        id: "refunds".to_owned(),
        partitions: [key(0)].into(),
        started_ms: facts.now_ms - 20_000,
        ..OpenTransaction::default()
    });
    assert!(causes(&facts).contains(&"Warning: The open transaction refunds blocks consumers".to_owned()));
    facts.stable_offsets.insert(key(0), 140);
    assert_eq!(
        causes(&facts),
        [DELETED, "Notice: The transaction refunds is still open"]
    );
}

#[test]
fn a_loss_before_the_first_commit_stays_during_a_rebalance_and_beside_a_backlog() {
    let changes: [fn(&mut GroupFacts); 2] = [
        |group| group.owners = None,
        |group| group.progress.partitions[0].delay_ms = 12_000,
    ];
    for change in changes {
        let facts = reading(|group, first| {
            lose_first_records(first);
            change(group);
        });
        assert_eq!(causes(&facts)[0], DELETED);
        assert_eq!(diagnose(&facts)[0].age_ms, Some(18_000));
    }
}

fn lead(facts: &mut Facts, topic: &str, leader: i32) {
    let placement = Placement {
        leader: Some(leader),
        replicas: vec![0, 1, 2],
    };
    facts.placement.insert(topic.to_owned(), [(0, placement)].into());
}

#[test]
fn a_broker_explains_a_stall_only_if_the_partition_depends_on_it() {
    for (state, seconds, leader, findings) in [
        (State::Crashed, 3600, None, 1),
        (State::Silent, 25, Some(1), 1),
        (State::Silent, 3600, Some(1), 2),
        (State::Crashed, 25, Some(0), 2),
        (State::Stopped, 25, Some(0), 2),
        // A notice never hides a warning.
        (State::Stopped, 25, Some(1), 2),
    ] {
        let mut facts = without_broker_1(state, seconds, leader.is_some());
        facts.groups = reading(|_, first| stall(first)).groups;
        leader
            .into_iter()
            .for_each(|leader| lead(&mut facts, "orders", leader));
        assert_eq!(causes(&facts).len(), findings, "{state:?} {seconds} {leader:?}");
        assert!(diagnose(&facts).iter().any(|one| one.groups.contains("billing")));
    }
}

#[test]
fn the_coordinator_explains_only_a_stall_of_the_whole_group() {
    for (others, findings) in [(0, 2), (2, 1)] {
        let mut facts = without_broker_1(State::Silent, 25, true);
        facts.groups = reading(|group, first| {
            let others = group.progress.partitions.iter_mut().take(others);
            others.chain([first]).for_each(stall);
        })
        .groups;
        lead(&mut facts, GROUP_METADATA_TOPIC, 1);
        assert_eq!(causes(&facts).len(), findings, "{others}");
    }
}

#[test]
fn a_partition_without_a_leader_does_not_hide_a_hang_in_another_one() {
    let mut facts = without_broker_1(State::Crashed, 25, false);
    facts.groups = reading(|group, first| {
        stall(first);
        stall(&mut group.progress.partitions[0]);
    })
    .groups;
    assert!(diagnose(&facts)[0].groups.contains("billing"));
    assert_eq!(
        causes(&facts)[1..],
        ["Warning: Group billing is stuck in partition 1 of orders"]
    );
}

#[test]
fn more_consumers_are_advised_only_if_they_can_join_and_get_work() {
    let slow = |members| {
        reading(|group, first| {
            fall_behind(first);
            group.progress.members = members;
        })
    };
    let advises_more = |facts: &Facts| {
        diagnose(facts)
            .iter()
            .any(|one| one.advice.starts_with("Add consumers"))
    };
    assert_eq!(
        [0, 1, 3].map(|members| advises_more(&slow(members))),
        [false, true, false]
    );
    let mut facts = slow(1);
    status(&mut facts, 3).client_problems.push(ClientProblem {
        kind: client_problem::Kind::MissingAcl.into(),
        resource_type: "GROUP".to_owned(),
        resource: "billing".to_owned(),
        count: 9,
        ..ClientProblem::default()
    });
    assert!(!advises_more(&facts));
    assert!(diagnose(&facts)[0].groups.contains("billing"));
}

#[test]
fn partitions_without_an_owner_are_named_with_their_records() {
    let unassigned = |ms| {
        reading(|group, first| {
            group.owners.as_mut().unwrap().remove(&key(0));
            (first.committed, first.start, first.unassigned_ms) = (None, Some(30), Some(ms));
        })
    };
    assert_eq!(causes(&unassigned(4_000)), [""; 0]);
    let facts = unassigned(20_000);
    assert_eq!(
        causes(&facts),
        ["Warning: Group billing has no consumer for partitions of orders"]
    );
    assert_eq!(diagnose(&facts)[0].symptoms, ["Nobody reads 120 records there."]);
    assert_eq!(facts.groups[0].pace(), Pace::Stalled);
}

#[test]
fn skipped_records_are_named_although_the_group_keeps_up() {
    let facts = reading(|group, _| {
        group.progress.skips.push(SkippedRecords {
            topic: "orders".to_owned(),
            partition: 2,
            records: 300,
            last_ms_ago: 20_000,
            repeating_ms: None,
        });
    });
    assert_eq!(
        causes(&facts),
        ["Warning: Group billing has skipped records that were deleted before it read them"]
    );
    assert_eq!(
        diagnose(&facts)[0].evidence,
        ["Its commits have jumped over up to 300 records: 300 in orders-2 (20 s ago)."]
    );
}

#[test]
fn a_young_transaction_is_named_for_the_groups_that_wait_for_it() {
    let mut facts = reading(|_, _| {});
    facts.transactions.push(OpenTransaction {
        id: "refunds".to_owned(),
        waiting_groups: [("billing".to_owned(), vec![key(0)])].into(),
        ..OpenTransaction::default()
    });
    assert_eq!(causes(&facts), ["Notice: The transaction refunds is still open"]);
    assert!(diagnose(&facts)[0].groups.contains("billing"));
}

#[test]
fn a_stopped_group_is_a_notice_until_it_loses_records() {
    let stopped = |write_rate| {
        reading(|group, first| {
            (group.progress.members, group.progress.empty_ms, group.owners) = (0, Some(60_000), None);
            group.progress.partitions.clear();
            first.write_rate = write_rate;
        })
    };
    assert_eq!(causes(&stopped(0.0)), [""; 0]);
    let mut facts = stopped(10.0);
    assert_eq!(
        causes(&facts),
        ["Notice: Group billing has no consumers, and its lag grows"]
    );
    facts.start_offsets.insert(key(0), 120);
    assert_eq!(
        causes(&facts),
        ["Warning: Records were deleted before group billing read them"]
    );
    assert_eq!(
        diagnose(&facts)[0].symptoms,
        ["Group billing has no consumers, and its lag grows."]
    );
}

#[test]
fn a_stopped_group_keeps_its_age_when_its_coordinator_changes() {
    for (commit_ms, age_ms) in [(3_600_000, 3_600_000), (1_000, 4_000)] {
        let facts = reading(|group, first| {
            (group.progress.members, group.progress.observed_ms, group.owners) = (0, 4_000, None);
            group.progress.last_commit_ms_ago = Some(commit_ms);
            group.progress.partitions.clear();
            first.usual_stall_ms = None;
        });
        assert_eq!(diagnose(&facts)[0].age_ms, Some(age_ms));
    }
}

#[test]
fn rebalances_are_a_warning_only_if_the_group_suffers_and_does_not_grow() {
    let rebalances = |member_change, change: fn(&mut PartitionProgress)| {
        causes(&reading(|group, first| {
            (group.progress.rebalances, group.progress.member_change) = (6, member_change);
            change(first);
        }))
    };
    assert_eq!(rebalances(1, |_| {}), [""; 0]);
    assert_eq!(rebalances(6, fall_behind), [SLOW]);
    for change in [stall, fall_behind] {
        assert_eq!(
            rebalances(1, change),
            ["Warning: Group billing rebalances constantly"]
        );
    }
}

#[test]
fn no_record_is_blamed_if_all_partitions_stall() {
    let facts = reading(|group, first| {
        group
            .progress
            .partitions
            .iter_mut()
            .chain([first])
            .for_each(stall);
    });
    assert_eq!(
        causes(&facts),
        ["Warning: The consumers of group billing have stopped committing"]
    );
}

#[test]
fn a_group_that_catches_up_in_other_partitions_first_is_not_slow() {
    let facts = reading(|group, first| {
        fall_behind(first);
        group.progress.partitions[0].read_rate = 40.0;
    });
    assert_eq!(causes(&facts), [""; 0]);
    assert!(matches!(facts.groups[0].pace(), Pace::CatchesUp { .. }));
}

#[test]
fn a_transaction_does_not_hide_a_stall_in_another_partition() {
    let mut facts = reading(|group, first| {
        stall(first);
        stall(&mut group.progress.partitions[0]);
    });
    facts.stable_offsets.insert(key(1), 100);
    let mut found = causes(&facts);
    found.sort();
    assert_eq!(
        found,
        ["Warning: An open transaction blocks group billing", STUCK]
    );
}

#[test]
fn a_hanging_gateway_does_not_explain_an_older_stall() {
    for (stalled_ms, findings) in [(20_000, 1), (120_000, 2)] {
        let mut facts = reading(|_, first| first.stalled_ms = stalled_ms);
        let gateway = &mut facts.nodes.nodes[3];
        (gateway.state, gateway.reported_ms_ago) = (State::Silent.into(), 20_000);
        assert_eq!(causes(&facts).len(), findings, "{stalled_ms}");
    }
}

#[test]
fn a_group_without_commits_is_not_said_to_keep_up() {
    let facts = reading(|group, _| group.progress.lacks_commits = true);
    assert_eq!(facts.groups[0].pace(), Pace::NoCommits);
}
