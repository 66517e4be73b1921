//! Several replication streams between two brokers: `num.replica.fetchers`.

use strom_metadata::REPLICA_FETCHERS_LEVEL;
use strom_proto::v1::{FollowerHello, follower_head::Message};
use strom_replication::Acks;
use strom_types::BrokerId;

use super::cluster::{Cluster, Settings, eventually, key};
use super::raw::{RawFollower, hello, position, without_broker_3};
use super::writing::Writer;

const PARTITIONS: i32 = 6;

/// Makes a change while records are written. Waits until both followers have `streams`, and all records are acknowledged.
async fn change_under_load(cluster: &Cluster, streams: usize, change: impl FnOnce()) {
    const ROUNDS: i32 = 5;
    let mut writer = Writer::new();
    let write = || {
        for partition in (0..PARTITIONS * ROUNDS).map(|write| write % PARTITIONS) {
            writer
                .write(&cluster.partition(1, partition), Acks::All, &[7; 1000])
                .unwrap();
        }
    };
    write();
    change();
    write();
    for _ in 0..2 * PARTITIONS * ROUNDS {
        writer.outcome().await.unwrap();
    }
    let leader = cluster.node(1);
    let open = || [2, 3].map(|id| leader.replication.streams.open_count(BrokerId(id)));
    eventually(
        || format!("{streams} streams, not {:?}", open()),
        || open() == [streams; 2],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_and_connections_follow_the_setting_and_the_feature_level() {
    let cluster = Cluster::start(Settings {
        partitions: PARTITIONS,
        over_tcp: true,
        ..Settings::with_stable_isr()
    });
    let set = |fetchers: &str| cluster.configure(None, "num.replica.fetchers", fetchers);
    change_under_load(&cluster, 1, || set("3")).await;
    change_under_load(&cluster, 3, || cluster.finalize_features(REPLICA_FETCHERS_LEVEL)).await;
    assert!(cluster.accepted_connections() >= 2 * 3);
    change_under_load(&cluster, 6, || set("1000")).await;
    assert!(cluster.accepted_connections() >= 2 * 6);
    change_under_load(&cluster, 2, || set("2")).await;
    change_under_load(&cluster, 1, || {
        cluster.finalize_features(REPLICA_FETCHERS_LEVEL - 1);
    })
    .await;
    cluster.converge().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_hangs_leaves_the_isr_although_another_one_works() {
    let cluster = without_broker_3(Settings {
        partitions: 2,
        ..Settings::default()
    })
    .await;
    let mut streams = Vec::new();
    for (stream, partition) in (0..).zip(0..2) {
        let follower = RawFollower::open(&cluster).await;
        let hello = FollowerHello {
            generation: 1,
            stream,
            ..hello()
        };
        follower.send(Message::Hello(hello)).await;
        follower
            .send_positions(vec![position(key(partition), 0)], 0)
            .await;
        streams.push(follower);
    }
    let writer = Writer::new();
    for partition in 0..2 {
        writer
            .write(&cluster.partition(1, partition), Acks::All, b"a")
            .unwrap();
    }
    let mut reached = position(key(0), 1);
    reached.durable_offset = 1;
    streams[0].send_positions(vec![reached], 0).await;
    let in_sync = || {
        let image = cluster.image();
        [0, 1].map(|partition| {
            image
                .partition(key(partition))
                .unwrap()
                .isr
                .contains(&BrokerId(3))
        })
    };
    eventually(
        || format!("in sync: {:?}", in_sync()),
        || in_sync() == [true, false],
    )
    .await;
    let open = || cluster.node(1).replication.streams.open_count(BrokerId(3));
    eventually(|| format!("2 streams, not {}", open()), || open() == 2).await;
}
