//! Disk corruption. It is repaired from any replica that has the records, and the last replica continues to serve.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use strom_log::{Mutation, Scrubber, Storage};
use strom_metadata::COMPACTION_LEVEL;
use strom_replication::{Acks, RoleKind};
use strom_tasks::Shutdown;
use strom_types::WallMs;
use tokio::time::{sleep, timeout};

use super::cluster::{Cluster, PATIENCE, Settings, eventually, key};
use super::node::Node;
use super::writing::Writer;
use crate::tasks::{Cleaner, compact, scrub};

/// Five segments with one record each, on three brokers.
async fn five_segments() -> (Cluster, Writer) {
    let cluster = Cluster::start(Settings {
        topic_configs: vec![("segment.bytes", "1048576")],
        ..Settings::default()
    });
    let mut writer = Writer::new();
    let leader = cluster.partition(1, 0);
    for i in 0..5u8 {
        writer.write(&leader, Acks::All, &[i; 600_000]).unwrap();
        writer.outcome().await.unwrap();
    }
    cluster.converge().await;
    (cluster, writer)
}

/// Changes a bit of the record at this offset. Its segment has no other.
fn rot(cluster: &Cluster, id: i32, offset: i64) {
    let path = PathBuf::from("/data").join(key(0).to_string());
    cluster
        .node(id)
        .disk
        .rot(&path.join(format!("{offset:020}.log")), 1_000, 1);
}

async fn scrub_until_damage(cluster: &Cluster, id: i32) {
    let mut scrubber = Scrubber::new(cluster.node(id).dir.clone(), WallMs(0));
    let found = async {
        loop {
            if let Some(found) = scrubber.step(Duration::from_millis(1), None, WallMs(1)).damage {
                return found;
            }
            sleep(Duration::from_millis(2)).await;
        }
    };
    let (_, error) = timeout(PATIENCE, found)
        .await
        .expect("the scrub finds the corruption");
    cluster.node(id).context.damaged_logs().request_repair(&error);
}

async fn await_repair(cluster: &Cluster, id: i32, offset: i64) {
    let found = || {
        cluster
            .partition(id, 0)
            .log()
            .repair()
            .find_damage(offset)
            .unwrap()
    };
    eventually(|| format!("repaired: {:?}", found()), || found().is_empty()).await;
}

fn set_aside_count(cluster: &Cluster, id: i32) -> usize {
    cluster.node(id).dir.damaged().set_aside_logs().len()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_is_repaired_from_the_replica_that_has_the_range() {
    let (cluster, _) = five_segments().await;
    (1..=2).for_each(|id| rot(&cluster, id, 0));
    scrub_until_damage(&cluster, 1).await;
    await_repair(&cluster, 1, 0).await;
    assert_eq!(cluster.partition(1, 0).role(), RoleKind::Leader);
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_that_no_replica_can_repair_is_reported_and_takes_none_out_of_service() {
    let (cluster, _) = five_segments().await;
    for id in 2..=3 {
        drop(cluster.kill(id, None));
        cluster.fence(id);
    }
    rot(&cluster, 1, 1);
    scrub_until_damage(&cluster, 1).await;
    let unrepaired = || cluster.node(1).context.damaged_logs().unrepaired();
    eventually(|| "reported".to_owned(), || !unrepaired().is_empty()).await;
    assert_eq!(unrepaired()[&key(0)].first(), Some(&(1..2)));
    assert_eq!(cluster.partition(1, 0).role(), RoleKind::Leader);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_is_set_aside_supplies_the_last_copy_of_a_record() {
    let (cluster, _) = five_segments().await;
    drop(cluster.kill(2, None));
    cluster.fence(2);
    let disk = cluster.kill(3, None);
    let path = PathBuf::from("/data").join(key(0).to_string());
    disk.remove_file(&path.join("00000000000000000003.log")).unwrap();
    rot(&cluster, 1, 1);
    let is_in_memory = || {
        cluster
            .partition(1, 0)
            .log()
            .read_tail(1, 1, 2, true)
            .unwrap()
            .is_some()
    };
    eventually(
        || "the leader reads from its files".to_owned(),
        || !is_in_memory(),
    )
    .await;
    cluster.restart(3, disk);
    await_repair(&cluster, 1, 1).await;
    cluster.converge().await;
    eventually(
        || "the old log is deleted".to_owned(),
        || set_aside_count(&cluster, 3) == 0,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_that_begin_later_replace_no_log_and_the_last_replica_is_resumed() {
    let (cluster, writer) = five_segments().await;
    // As on a replica of a tiered topic, which deletes its segments at its own time.
    for id in 2..=3 {
        cluster
            .partition(id, 0)
            .log()
            .mutate(Mutation::AdvanceStart(1))
            .unwrap();
    }
    rot(&cluster, 1, 0);
    scrub_until_damage(&cluster, 1).await;
    let (leader, node) = (cluster.partition(1, 0), cluster.node(1));
    let report = || node.context.damaged_logs().report();
    let is_reported = || !node.context.damaged_logs().unrepaired().is_empty();
    eventually(|| "reported".to_owned(), is_reported).await;
    assert!(report().is_empty());

    node.partitions.give_up_log(&leader);
    assert!(report()[0].is_usable && node.dir.damaged().is_marked(key(0)));
    assert_eq!(leader.role(), RoleKind::Quarantined);

    (2..=3).for_each(|id| drop(cluster.kill(id, None)));
    cluster.elect(1, &[1]);
    eventually(
        || format!("leads, not {:?}", leader.role()),
        || leader.role() == RoleKind::Leader,
    )
    .await;
    assert!(report().is_empty() && !node.dir.damaged().is_marked(key(0)));
    writer.write(&leader, Acks::Leader, b"x").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_with_a_missing_segment_is_fetched_again() {
    let (cluster, _) = five_segments().await;
    let disk = cluster.kill(3, None);
    let path = PathBuf::from("/data").join(key(0).to_string());
    disk.remove_file(&path.join("00000000000000000002.log")).unwrap();
    cluster.restart(3, disk);
    // It leaves the ISR and is fetched again at once. Then all replicas have the same records.
    cluster.converge().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn corruption_that_the_cleaner_finds_is_repaired() {
    let (cluster, _) = five_segments().await;
    let node = cluster.node(1);
    rot(&cluster, 1, 0);
    cluster.finalize_features(COMPACTION_LEVEL);
    cluster.configure(None, "log.cleaner.backoff.ms", "20");
    cluster.configure(Some("t"), "cleanup.policy", "compact");
    let of_cleaner = cluster.clone();
    let cleaner = Cleaner {
        partitions: node.partitions.clone(),
        context: node.context.clone(),
        images: Arc::new(move || Arc::new(of_cleaner.image())),
    };
    let stop = Shutdown::new();
    let compacting = tokio::spawn(compact(cleaner, stop.clone()));
    await_repair(&cluster, 1, 0).await;
    stop.trigger("the test is over");
    compacting.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_that_cannot_be_opened_repair_each_other() {
    let (cluster, _) = five_segments().await;
    let disks = [1, 2, 3].map(|id| (id, cluster.kill(id, None)));
    cluster.elect(-1, &[]);
    for (id, disk) in disks.into_iter().take(2) {
        let segment = format!("/data/{}/{id:020}.log", key(0));
        disk.rot(&PathBuf::from(segment), 1_000, 1);
        // Without a checkpoint, the recovery reads all records.
        disk.remove_file(&PathBuf::from("/data/log-checkpoint")).ok();
        cluster.restart(id, disk);
    }
    let is_sound = |id| {
        let node = cluster.node(id);
        // These brokers have no metadata task, which would do this after a repair.
        node.partitions.replace_damaged(&cluster.image());
        let is_open = node
            .partitions
            .get(key(0))
            .is_some_and(|replica| replica.log().is_in_service());
        is_open && node.context.damaged_logs().all().is_empty()
    };
    eventually(
        || "both are repaired".to_owned(),
        || (1..=2).filter(|id| is_sound(*id)).count() == 2,
    )
    .await;
    cluster.elect(1, &[1, 2]);
    let leads = || cluster.partition(1, 0).role() == RoleKind::Leader;
    eventually(|| "broker 1 leads".to_owned(), leads).await;
    for id in 1..=2 {
        assert_eq!(cluster.partition(id, 0).log().log_end_offset(), 5);
        await_repair(&cluster, id, id.into()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_scrub_keeps_its_position_while_a_restarted_broker_has_no_logs_open() {
    let (cluster, _writer) = five_segments().await;
    let mut scrubber = Scrubber::new(cluster.node(1).dir.clone(), WallMs(0));
    scrubber.step(Duration::from_millis(1), None, WallMs(1));
    scrubber.save();
    let disk = cluster.node(1).disk.after_kill();
    let position = || {
        let file = disk.open("/data/scrub-position".as_ref(), false).unwrap();
        file.read_at(0, usize::try_from(file.size().unwrap()).unwrap())
            .unwrap()
    };
    let saved = position();
    let (node, _events) = Node::new(1, 1_000, disk.clone(), &Settings::default());
    // A scrub that has begun takes one step before it stops.
    node.stop.trigger("the node ends");
    scrub(node.broker.clone(), node.stop.clone()).await;
    assert_eq!(position(), saved);
    Arc::new(node).end();
}
