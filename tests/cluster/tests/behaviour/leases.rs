//! The only broker of a cluster extends its lease without heartbeats only if no controller can lead.

use std::fs;
use std::os::unix::fs::symlink;
use std::time::Duration;

use strom_cluster::codes::*;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::*;
use strom_cluster::until;
use strom_testkit::{Cluster, Member, Wiring};
use tokio::time::sleep;

const SESSION: Duration = Duration::from_secs(5);
const MISDIRECTED: &str = "the controller's address leads to another controller";

#[tokio::test]
async fn a_controller_cannot_extend_a_lease_in_the_name_of_others() {
    let mut cluster = Cluster::builder()
        .wiring(Wiring::Grpc)
        .controllers(3)
        .setting(
            "strom.broker.session.timeout.ms",
            &SESSION.as_millis().to_string(),
        )
        .allow_log(MISDIRECTED)
        .allow_log("a raft peer refuses this node")
        .allow_log("dropped a raft message")
        .start()
        .await;
    let bootstrap = cluster.bootstrap();
    create_topic(&mut RawClient::connect(&bootstrap).await, "leased", 1, &[]).await;
    let write = || async {
        let mut raw = RawClient::connect(&bootstrap).await;
        produce(&mut raw, "leased", 0, batch(&["a"])).await.error_code
    };
    assert_eq!(write().await, NONE);

    let sockets = [0, 1, 2].map(|n| {
        cluster
            .internal_address(Member::Controller(n))
            .replace("unix://", "")
    });
    for n in [1, 2] {
        cluster.kill(Member::Controller(n)).await;
    }
    // No controller can lead, so the broker serves beyond its session.
    sleep(2 * SESSION).await;
    until("the lease is extended", || async {
        (write().await == NONE).then_some(())
    })
    .await;

    // All addresses lead to controller 0. The broker cannot rule out that the other two have elected a leader.
    for socket in &sockets[1..] {
        fs::remove_file(socket).ok();
        symlink(&sockets[0], socket).unwrap();
    }
    until("the broker reports the wrong controller", || async {
        cluster
            .logs()
            .into_iter()
            .find(|line| line.text.contains(MISDIRECTED))
    })
    .await;
    until("the lease ends", || async {
        (write().await == NOT_LEADER_OR_FOLLOWER).then_some(())
    })
    .await;
}
