//! A client that reads a large reply slowly while others wait for the memory.

use std::time::Duration;

use rustix::net::sockopt::set_socket_send_buffer_size;
use strom_kafka_codec::encode_request_frame;
use strom_kafka_codec::messages::MetadataRequest;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::{sleep, timeout};

use super::cluster::{Cluster, topic_id, topic_records};
use super::sockets::listen_on;

/// This is less time than the slow client needs for its reply.
const PATIENCE: Duration = Duration::from_secs(30);
/// Small socket buffers, so that the gateway notices how slowly the client reads.
const BUFFER_BYTES: usize = 16 * 1024;

/// Requests all topics. Returns when the reply starts to arrive.
async fn ask(port: u16) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket
        .set_recv_buffer_size(u32::try_from(BUFFER_BYTES).unwrap())
        .unwrap();
    let mut socket = socket.connect(([127, 0, 0, 1], port).into()).await.unwrap();
    let all = MetadataRequest {
        topics: None,
        ..Default::default()
    };
    let frame = encode_request_frame(1, 12, Some("test"), &all).unwrap();
    socket.write_all(&frame.into_contiguous()).await.unwrap();
    assert!(socket.read_i32().await.unwrap() > 0);
    socket
}

#[tokio::test]
async fn a_client_that_reads_slowly_does_not_block_others() {
    // The memory is sufficient for one such reply of about 7 MB.
    let cluster = Cluster::build(&[], |config| config.memory_bytes = 4 << 20).await;
    let replicas: Vec<i32> = (1..=200).collect();
    let records = topic_records(topic_id(1), "large", 3_000, &replicas);
    let at = cluster.controller.commit(records);
    cluster.wait_for(at).await;
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    set_socket_send_buffer_size(&socket, BUFFER_BYTES).unwrap();
    let (port, shutdown) = listen_on(&cluster, socket);
    let mut slow = ask(port).await;
    let takes_a_little = async {
        let mut chunk = vec![0; BUFFER_BYTES];
        while slow.read_exact(&mut chunk).await.is_ok() {
            sleep(Duration::from_millis(100)).await;
        }
        // The gateway has disconnected this client. The other one still waits.
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = takes_a_little => {}
        other = timeout(PATIENCE, ask(port)) => drop(other.expect("the metadata")),
    }
    shutdown.trigger("the test is over");
}
