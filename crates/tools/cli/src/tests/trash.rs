//! `strom trash`, and the other commands that use the trash, against a scripted broker.

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::create_topics_response::CreatableTopicResult;
use strom_kafka_codec::messages::describe_trash_response::{DescribedEntry, FormerGroup};
use strom_kafka_codec::messages::describe_trash_retention_response::TopicTrashRetention;
use strom_kafka_codec::messages::*;

use super::fake_broker::{Answer, Call, FakeBroker, api_versions};
use super::{strom, strom_at_terminal};
use crate::ExitCode;

fn listing() -> DescribeTrashResponse {
    let entries = [("aa", "deleted"), ("bb", "truncated")].map(|(id, reason)| DescribedEntry {
        id: id.into(),
        topic: "orders".into(),
        reason: reason.into(),
        record_count: 1 << 30,
        former_limits: vec!["retention.ms=1000".into()],
        groups: vec![FormerGroup {
            group_id: "readers".into(),
            is_restorable: true,
            is_restored: false,
        }],
        ..Default::default()
    });
    DescribeTrashResponse {
        entries: entries.into(),
        stopped_brokers: vec![3],
        backup_lacks_topic: true,
        ..Default::default()
    }
}

/// The backup lacks `orders`, and only the entry `aa` can be restored.
fn answer(call: &Call) -> Answer {
    match call.key {
        ApiKey::ApiVersions => {
            let mut versions = api_versions();
            versions.supported_features[0].max_version = 10;
            call.reply(&versions)
        }
        ApiKey::CreateTopics => {
            let request: CreateTopicsRequest = call.read();
            let is_entry = request.topics[0]
                .configs
                .iter()
                .any(|config| config.value.as_deref() == Some("aa"));
            call.reply(&CreateTopicsResponse {
                topics: vec![CreatableTopicResult {
                    error_code: if is_entry { 0 } else { 40 },
                    error_message: Some("The backup has no topic 'orders' at any restore point.".into()),
                    ..Default::default()
                }],
                ..Default::default()
            })
        }
        ApiKey::DescribeBackup => call.reply(&DescribeBackupResponse {
            restore_points: 2,
            ..Default::default()
        }),
        ApiKey::DescribeTrash => call.reply(&listing()),
        ApiKey::ListGroups => call.reply(&ListGroupsResponse {
            groups: vec![list_groups_response::ListedGroup {
                group_id: "jobs".into(),
                group_type: "share".into(),
                ..Default::default()
            }],
            ..Default::default()
        }),
        ApiKey::PurgeTrash => call.reply(&PurgeTrashResponse::default()),
        ApiKey::DeleteTopics => call.reply(&DeleteTopicsResponse::default()),
        _ => call.basics(&[("orders", 1)]),
    }
}

fn answer_after_deletion(call: &Call) -> Answer {
    match call.key {
        ApiKey::Metadata => call.basics(&[]),
        _ => answer(call),
    }
}

#[tokio::test]
async fn a_refused_restore_calls_the_trash_empty_only_if_all_brokers_answer() {
    for (stopped, hint) in [
        (None, "no records of this topic either"),
        (Some(3), "could not be checked"),
    ] {
        let broker = FakeBroker::start(move |call: &Call| match call.key {
            ApiKey::DescribeTrash => call.reply(&DescribeTrashResponse {
                entries: Vec::new(),
                stopped_brokers: stopped.into_iter().collect(),
                ..listing()
            }),
            _ => answer(call),
        })
        .await;
        let ran = strom(&broker.address, "topic restore orders", "").await;
        assert_eq!(ran.code, ExitCode::Failed);
        assert!(ran.err.contains(hint), "{}", ran.err);
    }
}

#[tokio::test]
async fn both_restore_commands_take_the_first_entry_and_name_the_others() {
    let broker = FakeBroker::start(answer).await;
    for (line, offsets) in [
        (
            "trash restore orders --dry-run",
            "will get their offsets back: readers",
        ),
        (
            "topic restore orders --dry-run --to copy",
            "do not get their offsets back: readers",
        ),
    ] {
        let ran = strom(&broker.address, line, "").await;
        assert!(
            ran.out.contains(offsets) && ran.out.contains("retention.ms=1000"),
            "{}",
            ran.err
        );
        assert!(ran.err.contains("another one: bb"), "{}", ran.err);
        let names_share_groups = ran.err.contains("have read this topic: jobs");
        assert_eq!(names_share_groups, !line.contains("--to"), "{}", ran.err);
    }
    for line in [
        "topic restore orders --time 2026-12-22T14:03:00Z",
        "trash restore orders --entry cc",
    ] {
        assert_eq!(strom(&broker.address, line, "").await.code, ExitCode::Failed);
    }
}

#[tokio::test]
async fn a_restore_from_the_backup_first_offers_the_offsets_in_the_trash() {
    const OFFER: &str = "`strom trash restore orders` also returns those of readers";
    let broker = FakeBroker::start(|call: &Call| match call.key {
        ApiKey::DescribeTrash => call.reply(&DescribeTrashResponse {
            backup_lacks_topic: false,
            ..listing()
        }),
        ApiKey::CreateTopics => call.reply(&CreateTopicsResponse {
            topics: vec![CreatableTopicResult::default()],
            ..Default::default()
        }),
        ApiKey::DescribeHealth => call.reply(&DescribeHealthResponse::default()),
        _ => answer_after_deletion(call),
    })
    .await;
    let declined = strom_at_terminal(&broker.address, "topic restore orders --no-wait", "n\n").await;
    assert_eq!(declined.code, ExitCode::Failed);
    assert!(declined.err.contains(OFFER), "{}", declined.err);
    assert_eq!(broker.count(ApiKey::CreateTopics), 0);

    for (line, is_offered) in [
        ("topic restore orders --no-wait", true),
        ("topic restore orders --no-wait --to copy", false),
        (
            "topic restore orders --no-wait --time 2026-12-22T14:03:00Z",
            false,
        ),
    ] {
        let ran = strom(&broker.address, line, "").await;
        assert!(ran.out.contains("is being restored"), "{}", ran.err);
        assert_eq!(ran.err.contains(OFFER), is_offered, "{}", ran.err);
    }
    let without_coordinator = FakeBroker::start(|call: &Call| match call.key {
        ApiKey::DescribeTrash => {
            let mut listing = listing();
            listing.entries[0].groups.clear();
            (listing.backup_lacks_topic, listing.lacks_groups) = (false, true);
            call.reply(&listing)
        }
        _ => answer_after_deletion(call),
    })
    .await;
    let declined = strom_at_terminal(&without_coordinator.address, "topic restore orders", "n\n").await;
    assert!(
        declined.err.contains("coordinator is not available"),
        "{}",
        declined.err
    );

    let without_backup = FakeBroker::start(answer_after_deletion).await;
    let ran = strom(&without_backup.address, "topic restore orders --dry-run", "").await;
    assert!(!ran.err.contains(OFFER), "{}", ran.err);
}

#[tokio::test]
async fn a_purge_waits_for_the_brokers_and_names_the_remaining_copies() {
    let mut busy_replies = 0..3;
    let broker = FakeBroker::start(move |call| {
        if call.key != ApiKey::DescribeTrash || busy_replies.next().is_none() {
            return answer(call);
        }
        call.reply(&DescribeTrashResponse {
            purging_brokers: vec![1],
            ..listing()
        })
    })
    .await;
    let ran = strom(&broker.address, "trash purge orders", "").await;
    assert_eq!((ran.code, broker.count(ApiKey::PurgeTrash)), (ExitCode::Usage, 0));
    assert!(
        ran.err.contains("to purge") && !ran.err.contains("records"),
        "{}",
        ran.err
    );
    let ran = strom(&broker.address, "trash purge orders --yes", "").await;
    assert_eq!(broker.count(ApiKey::DescribeTrash), 4, "{}", ran.err);
    assert!(
        ran.out.contains("when they start: 3") && ran.out.contains("restore points from"),
        "{}",
        ran.out
    );
}

#[tokio::test]
async fn a_purge_that_leaves_records_fails() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::DescribeTrash => call.reply(&DescribeTrashResponse {
            purge_obstacles: vec!["a shared object".into()],
            ..listing()
        }),
        _ => answer(call),
    })
    .await;
    for (line, text) in [
        ("trash purge orders --yes", "partly purged"),
        ("trash purge orders --yes -o json", "is_complete"),
    ] {
        let ran = strom(&broker.address, line, "").await;
        assert_eq!(ran.code, ExitCode::Failed);
        assert!(ran.out.contains(text) && ran.out.contains("a shared object"));
    }
}

#[tokio::test]
async fn a_deletion_says_how_long_the_records_stay() {
    for (retention_ms, lacks_room, notice) in [
        (86_400_000, false, "for up to 1 d"),
        (86_400_000, true, "too full"),
        (0, false, "strom.trash.retention.ms=0"),
        (0, false, "also purges its earlier entries"),
        (-1, false, "feature level 10"),
    ] {
        let broker = FakeBroker::start(move |call| match call.key {
            ApiKey::DescribeTrashRetention => call.reply(&DescribeTrashRetentionResponse {
                topics: vec![TopicTrashRetention {
                    name: "orders".into(),
                    retention_ms,
                    lacks_room,
                }],
                ..Default::default()
            }),
            _ => answer(call),
        })
        .await;
        let ran = strom(&broker.address, "topic delete orders --yes", "").await;
        assert!(
            ran.err.contains(notice) && !ran.out.contains("trash"),
            "{}",
            ran.err
        );
    }
}

#[tokio::test]
async fn a_repeated_restore_continues_with_its_entry_and_names_a_missing_coordinator() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::DescribeTrash => call.reply(&DescribeTrashResponse {
            restores: vec![describe_trash_response::RunningRestore {
                new_topic: "orders".into(),
                entry_id: "aa".into(),
            }],
            lacks_groups: true,
            ..Default::default()
        }),
        _ => answer(call),
    })
    .await;
    let ran = strom(
        &broker.address,
        "trash restore orders --allow-missing --dry-run",
        "",
    )
    .await;
    assert!(ran.out.contains("coordinator is not available"), "{}", ran.err);
}

#[tokio::test]
async fn a_restore_of_expired_records_counts_the_partitions_in_the_trash() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::DescribeTrash => {
            let mut listing = listing();
            listing.entries[0].reason = "expired".into();
            listing.entries[0].partitions.push(Default::default());
            call.reply(&listing)
        }
        ApiKey::CreateTopics => call.reply(&CreateTopicsResponse {
            topics: vec![CreatableTopicResult {
                num_partitions: 2,
                ..Default::default()
            }],
            ..Default::default()
        }),
        _ => answer(call),
    })
    .await;
    let ran = strom(&broker.address, "trash restore orders --dry-run --to copy", "").await;
    assert!(ran.err.contains("1 of 2 partitions"), "{}", ran.err);
}
