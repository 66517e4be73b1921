//! A broker closes the partitions that it has lost before its replicas get that metadata.

use strom_metadata::LeaderChange;
use strom_replication::{Acks, RoleKind};
use strom_types::{BrokerId, ErrorCode, LeaderEpoch, TopicId, TopicIdPartition};

use super::cluster::{Cluster, Settings, eventually, key, new_partition, topic_record};
use super::writing::Writer;

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_is_opened_later_does_not_lead_either() {
    let cluster = Cluster::start(Settings::default());
    let later = TopicIdPartition::new(TopicId::from_bytes([3; 16]), 0);
    let partitions = cluster.node(1).partitions.clone();
    for key in [key(0), later] {
        partitions.resign(&LeaderChange {
            key,
            from: BrokerId(1),
            epoch: LeaderEpoch(1),
        });
    }
    let records = vec![topic_record(later.topic_id, "later"), new_partition(later, 1, 2)];
    cluster.commit(|_| (records, ()));
    for key in [key(0), later] {
        let partition = partitions.get(key).unwrap();
        eventually(
            || "it has no role".into(),
            || partition.role() == RoleKind::Leader,
        )
        .await;
        let refused = Writer::new().write(&partition, Acks::Leader, b"x");
        assert_eq!(refused.unwrap_err(), ErrorCode::NotLeaderOrFollower, "{key}");
    }
}
