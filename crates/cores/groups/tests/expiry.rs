//! Offsets of groups whose log does not show when they became empty, and holds of their expiry.

use std::sync::Arc;
use std::time::Duration;

use strom_groups::{
    Config, ConsumerGroupRecord, GroupEpoch, OffsetCommitValue, OffsetKey, Record, TargetEpoch,
};
use strom_types::{ExpiryHold, LeaderEpoch, TopicId, WallMs};

use crate::harness::{LogEntry, Shell};

const RETENTION: Duration = Duration::from_secs(7 * 86_400);

/// A consumer group as Kafka and earlier versions leave it: there is no assignment for its last epoch.
fn log_of_an_empty_group() -> Vec<LogEntry> {
    let group: Arc<str> = Arc::from("g");
    let of_group = |record| Record::ConsumerGroup {
        group: Arc::clone(&group),
        record,
    };
    let records = [
        of_group(ConsumerGroupRecord::Metadata(Some(GroupEpoch {
            epoch: 5,
            metadata_hash: 0,
        }))),
        of_group(ConsumerGroupRecord::TargetEpoch(Some(TargetEpoch {
            assignment_epoch: 4,
            timestamp: WallMs(0),
        }))),
        Record::OffsetCommit {
            key: OffsetKey {
                group: Arc::clone(&group),
                topic: Arc::from("t"),
                partition: 0,
            },
            value: OffsetCommitValue {
                offset: 7,
                leader_epoch: LeaderEpoch::NONE,
                metadata: Arc::from(""),
                commit_timestamp: WallMs(0),
                expire_timestamp: None,
                topic_id: TopicId::ZERO,
            },
        },
    ];
    records.into_iter().map(LogEntry::Record).collect()
}

#[test]
fn offsets_stay_for_the_retention_time_from_the_first_look_on() {
    let mut shell = Shell::new(Config::default());
    shell.log = log_of_an_empty_group();
    shell.now = shell.now + 2 * RETENTION;
    shell.reload();
    let offsets = |shell: &Shell| shell.coordinator.fetch_all_offsets("g", false).len();
    let mut advance = |by| {
        shell.advance(by);
        shell.append_all();
        offsets(&shell)
    };
    assert_eq!(advance(Duration::from_secs(3_600)), 1);
    assert_eq!(advance(RETENTION - Duration::from_secs(2 * 3_600)), 1);
    assert_eq!(advance(Duration::from_secs(2 * 3_600)), 0);
}

#[test]
fn safe_mode_and_a_jump_of_the_clocks_delay_the_expiry_of_offsets() {
    let jump = ExpiryHold::Jump {
        from: WallMs(0),
        length_ms: 14 * 86_400_000,
    };
    for (hold, later) in [(ExpiryHold::All, ExpiryHold::None), (jump, jump)] {
        let mut shell = Shell::new(Config::default());
        shell.log = log_of_an_empty_group();
        shell.reload();
        let mut advance = |hold, by| {
            shell.coordinator.hold_expiry(hold);
            shell.advance(by);
            shell.append_all();
            shell.coordinator.fetch_all_offsets("g", false).len()
        };
        assert_eq!(advance(hold, Duration::from_secs(3_600)), 1);
        assert_eq!(advance(hold, 2 * RETENTION), 1, "{hold:?}");
        assert_eq!(advance(later, RETENTION), 0, "{hold:?}");
    }
}
