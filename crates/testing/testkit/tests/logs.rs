//! An unexpected warning of a process fails the test.

use strom_testkit::Cluster;

const CLOSED: &str = "closed a client's connection";

/// Causes a warning of the gateway.
async fn send_garbage(cluster: &Cluster) {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let mut socket = tokio::net::TcpStream::connect(cluster.gateway(0))
        .await
        .expect("a gateway");
    socket.write_all(&[0xff; 8]).await.expect("sent");
    let _ = socket.read(&mut [0; 8]).await;
    let deadline = tokio::time::Instant::now() + std::time::Duration::from_secs(60);
    let is_logged = |text: &str| cluster.logs().iter().any(|line| line.text.contains(text));
    while !is_logged(CLOSED) {
        assert!(tokio::time::Instant::now() < deadline, "there was no warning");
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
}

#[tokio::test]
#[should_panic(expected = "unexpected logs")]
async fn an_unexpected_warning_fails_the_test() {
    let cluster = Cluster::builder().start().await;
    send_garbage(&cluster).await;
}

#[tokio::test]
async fn an_allowed_warning_passes() {
    let cluster = Cluster::builder().allow_log(CLOSED).start().await;
    send_garbage(&cluster).await;
}
