//! `strom mirror failover` shows what applications may lose.

use strom_kafka_codec::ApiKey;

use super::fake_broker::{Answer, FakeBroker};
use super::mirror_clusters::{COPYING, MirrorCluster, OF_TOPIC};
use super::strom;
use crate::ExitCode;

#[tokio::test]
async fn the_offsets_topic_of_connect_is_recognized_by_its_keys() {
    let position = r#"["files",{"filename":"a.txt"}]"#;
    let in_envelope = r#"{"schema":null,"payload":["files",null]}"#;
    for (policy, key, is_named) in [
        ("compact", position, true),
        ("compact", in_envelope, true),
        ("compact", "connector-files", false),
        ("delete", position, false),
    ] {
        let mut here = MirrorCluster::new("new");
        here.copy.state = COPYING;
        here.configs = vec![("cleanup.policy", policy, OF_TOPIC)];
        here.records = vec![(4, key, Some("{}"))];
        let broker = FakeBroker::start(move |call| here.serve(call)).await;
        let ran = strom(&broker.address, "mirror failover old --all --dry-run", "").await;
        assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
        assert_eq!(ran.err.contains("Kafka Connect stores"), is_named, "{}", ran.err);
        assert!(!ran.err.contains("may store"), "{}", ran.err);
        assert!(ran.err.contains("copied further than its output"), "{}", ran.err);
    }
}

#[tokio::test]
async fn a_leader_that_hangs_does_not_prevent_a_failover() {
    let mut here = MirrorCluster::new("new");
    here.copy.state = COPYING;
    here.configs = vec![("cleanup.policy", "compact", OF_TOPIC)];
    let broker = FakeBroker::start(move |call| match call.key {
        ApiKey::ListOffsets => Answer::Silence,
        _ => here.serve(call),
    })
    .await;
    let ran = strom(&broker.address, "mirror failover old --all --yes", "").await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    assert!(ran.err.contains("Kafka Connect may store"), "{}", ran.err);
    assert!(ran.err.contains("mirror append-late old --all"), "{}", ran.err);
    assert_eq!(broker.count(ApiKey::AlterMirror), 1);
}

#[tokio::test]
async fn a_failover_asks_for_a_review_of_the_acls_if_they_are_enforced() {
    for has_acls in [true, false] {
        let mut here = MirrorCluster::new("new");
        (here.copy.state, here.has_acls) = (COPYING, has_acls);
        let broker = FakeBroker::start(move |call| here.serve(call)).await;
        let ran = strom(&broker.address, "mirror failover old --all --dry-run", "").await;
        assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
        assert_eq!(ran.err.contains("strom acl list"), has_acls, "{}", ran.err);
    }
}
