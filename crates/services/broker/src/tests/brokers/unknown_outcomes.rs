//! Appends that can no longer be acknowledged. For every cause, their producers get an error that leaves the outcome
//! open.

use strom_proto::v1::{RemoveTopicRecord, metadata_record::Record};
use strom_replication::{Acks, Event};
use strom_types::OUTCOME_UNKNOWN;

use super::cluster::{Cluster, Settings, key};
use super::writing::Writer;

type Cause<'a> = &'a dyn Fn(&Cluster);

#[tokio::test(flavor = "multi_thread")]
async fn a_definite_error_never_follows_an_append() {
    let end_leadership = |cluster: &Cluster| cluster.elect(2, &[2, 3]);
    let unassign = |cluster: &Cluster| {
        cluster.change(|record| {
            (record.replicas, record.isr) = (vec![2, 3], vec![2, 3]);
            (record.leader, record.leader_epoch) = (2, record.leader_epoch + 1);
        });
    };
    let delete_topic = |cluster: &Cluster| {
        let topic_id = key(0).topic_id.as_bytes().to_vec().into();
        let record = Record::RemoveTopic(RemoveTopicRecord { topic_id });
        cluster.commit(|_| (vec![record], ()));
    };
    let end_lease = |cluster: &Cluster| cluster.node(1).context.revoke_lease();
    let shut_down = |cluster: &Cluster| cluster.partition(1, 0).step(Event::Shutdown);
    let fail_directory = |cluster: &Cluster| cluster.partition(1, 0).step(Event::LogFailed);
    let causes: [(&str, Cause<'_>); 6] = [
        ("another leader", &end_leadership),
        ("a replica that moves away", &unassign),
        ("a deleted topic", &delete_topic),
        ("the end of the lease", &end_lease),
        ("a shutdown", &shut_down),
        ("a failed directory", &fail_directory),
    ];
    for (what, cause) in causes {
        let cluster = Cluster::start(Settings::with_stable_isr());
        let mut writer = Writer::new();
        let leader = cluster.partition(1, 0);
        // Nothing is committed without the followers.
        (2..=3).for_each(|id| drop(cluster.kill(id, None)));
        writer.write(&leader, Acks::All, b"x").unwrap();
        cause(&cluster);
        assert_eq!(writer.outcome().await.unwrap_err(), OUTCOME_UNKNOWN, "{what}");
        let refused = writer.write(&leader, Acks::All, b"y").unwrap_err();
        assert_ne!(refused, OUTCOME_UNKNOWN, "{what}: nothing was appended");
    }
}
