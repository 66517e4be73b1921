//! Tiered storage: the logs of new replicas and of uncleanly elected leaders begin where the object store ends.

use bytes::Bytes;
use strom_broker_core::partition::Partition;
use strom_metadata::TIERED_STORAGE_LEVEL;
use strom_object_store::ObjectStore;
use strom_proto::v1::RecoveryState;
use strom_records::{BatchBuilder, NewRecord};
use strom_remote_log::{ManifestId, PartitionFolder};
use strom_replication::{Acks, RoleKind};
use strom_types::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use super::cluster::{CLUSTER, Cluster, Settings, eventually, key};
use super::tiered_storage::{StoreOutage, elect, start, uploaded, write};
use super::writing::Writer;

/// One record of an idempotent producer.
fn batch(sequence: i32) -> Bytes {
    let mut batch = BatchBuilder::new().producer(ProducerId(5), ProducerEpoch(0), sequence);
    batch.push(&NewRecord::default()).unwrap();
    batch.build().unwrap()
}

async fn send(writer: &mut Writer, leader: &Partition, sequence: i32) -> Result<Offset, ErrorCode> {
    writer.write_batch(leader, Acks::All, &batch(sequence))?;
    writer.outcome().await.map(|appended| appended.base_offset)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_replica_copies_only_records_that_are_not_in_the_object_store() {
    let cluster = start(&ObjectStore::in_memory(), &[]);
    let leader = cluster.partition(1, 0);
    let mut writer = Writer::new();
    for sequence in [0, 1] {
        assert_eq!(send(&mut writer, &leader, sequence).await, Ok(sequence.into()));
    }
    write(&cluster, 1, 40).await;
    let complete = leader.log().tiered().active_segment_base();
    assert!(complete >= 20, "{complete}");
    uploaded(&leader, complete).await;
    assert_eq!(leader.log().log_start_offset(), 0);

    cluster.kill(3, None);
    cluster.restart_empty(3);
    let new = cluster.partition(3, 0);
    // The ISR is not enough: until the leader has seen the restart, it still has the old replica.
    let state = || {
        (
            leader.with_replica(|replica| replica.isr().len()),
            new.high_watermark(),
        )
    };
    eventually(
        || format!("(in sync, high watermark) {:?}", state()),
        || state() == (3, 42),
    )
    .await;
    assert!(new.log().log_start_offset() >= complete);
    cluster.assert_logs_are_equal();

    // It knows producers whose records it has never had.
    elect(&cluster, 3).await;
    assert_eq!(send(&mut writer, &new, 1).await, Ok(1), "sent again");
    assert_eq!(
        send(&mut writer, &new, 3).await,
        Err(ErrorCode::OutOfOrderSequenceNumber)
    );
    assert_eq!(send(&mut writer, &new, 2).await, Ok(42));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_leader_continues_after_the_records_in_the_object_store() {
    let outage = StoreOutage::default();
    let cluster = start(&outage.store(), &[]);
    let (old, mut writer) = (cluster.partition(1, 0), Writer::new());
    assert_eq!(send(&mut writer, &old, 0).await, Ok(0));
    write(&cluster, 1, 25).await;
    let complete = old.log().tiered().active_segment_base();
    assert!(complete >= 20, "{complete}");
    uploaded(&old, complete).await;

    cluster.kill(3, None);
    cluster.change(|record| {
        (record.leader, record.isr) = (-1, Vec::new());
        record.leader_epoch += 1;
    });
    cluster.restart_empty(3);
    outage.set(true);
    let unclean_epoch = old.leader().1.get() + 1;
    cluster.change(|record| {
        (record.leader, record.isr) = (3, vec![3]);
        (record.leader_epoch, record.unclean_leader_epoch) = (unclean_epoch, Some(unclean_epoch));
        record.recovery_state = RecoveryState::Recovering.into();
    });
    let new = cluster.partition(3, 0);
    let storage = cluster.node(3).context.remote_storage().unwrap().clone();
    eventually(|| "the outage is noticed".into(), || storage.failure().is_some()).await;
    assert_eq!(
        send(&mut writer, &new, 1).await,
        Err(ErrorCode::NotLeaderOrFollower)
    );

    outage.set(false);
    let in_sync = || new.with_replica(|replica| replica.isr().len());
    eventually(
        || format!("{} replicas are in sync", in_sync()),
        || in_sync() == 3,
    )
    .await;
    uploaded(&new, complete).await;
    assert_eq!(new.unified_log().log_start_offset(), Ok(0));
    assert_eq!(send(&mut writer, &new, 0).await, Ok(0), "sent again");
    assert_eq!(send(&mut writer, &new, 1).await, Ok(complete));
    // The other replicas have dropped their old records.
    cluster.converge().await;
}

fn elect_uncleanly(cluster: &Cluster, leader: i32) {
    cluster.change(|record| {
        (record.leader, record.isr) = (leader, vec![leader]);
        record.leader_epoch += 1;
        record.unclean_leader_epoch = Some(record.leader_epoch);
        record.recovery_state = RecoveryState::Recovering.into();
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unclean_leader_without_an_object_store_serves_once_tiering_is_disabled() {
    let cluster = Cluster::start(Settings {
        topic_configs: vec![("remote.storage.enable", "true")],
        ..Settings::with_stable_isr()
    });
    cluster.finalize_features(TIERED_STORAGE_LEVEL);
    elect_uncleanly(&cluster, 3);
    let new = cluster.partition(3, 0);
    eventually(|| "it waits".into(), || new.role() == RoleKind::LeaderPreparing).await;
    assert!(new.remote().is_tiered());

    cluster.configure(Some(new.topic()), "remote.storage.enable", "false");
    eventually(|| "it serves".into(), || new.led_epoch().is_some()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unclean_leader_names_a_damaged_manifest_and_serves_once_it_is_deleted() {
    let store = ObjectStore::in_memory();
    let cluster = start(&store, &[]);
    let id = ManifestId {
        leader_epoch: LeaderEpoch(1_000),
        sequence: 0,
    };
    let name = PartitionFolder::new(CLUSTER, key(0)).name(id.into());
    let mut manifest = store.upload(&name);
    manifest.write(Bytes::from_static(b"damaged")).await.unwrap();
    manifest.finish().await.unwrap();

    elect_uncleanly(&cluster, 3);
    let new = cluster.partition(3, 0);
    let storage = cluster.node(3).context.remote_storage().unwrap().clone();
    let is_named = || {
        storage
            .waiting_leader()
            .is_some_and(|reason| reason.contains(&name))
    };
    eventually(|| "the manifest is named".into(), is_named).await;
    assert_eq!(new.led_epoch(), None);

    store.delete(vec![name]).await.unwrap();
    let serves = || new.led_epoch().is_some() && storage.waiting_leader().is_none();
    eventually(|| "it serves".into(), serves).await;
}
