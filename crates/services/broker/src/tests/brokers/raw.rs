//! Lets a test act as the follower or the leader of a replication stream.

use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response};
use strom_locks::Mutex;
use strom_proto::convert::error_code;
use strom_proto::splice::{self, Payload, SplicedMessage, SplicedMethods, SplicedSender, SplicedStream};
use strom_proto::v1::{
    FollowerHead, FollowerHello, FollowerPosition, FollowerPositions, LeaderHead, follower_head::Message,
};
use strom_types::{BrokerId, ErrorCode, TopicIdPartition};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::body::Body;
use tonic::metadata::MetadataMap;

use super::cluster::{CLUSTER, Cluster, PATIENCE, Settings, eventually};

/// A follower whose messages the test sends.
pub(super) struct RawFollower {
    pub(super) sender: SplicedSender<FollowerHead>,
    pub(super) messages: SplicedStream<LeaderHead>,
}

/// A cluster in which the test acts as broker 3.
pub(super) async fn without_broker_3(settings: Settings) -> Cluster {
    let cluster = Cluster::start(settings);
    // A stream that broker 3 is just opening would replace the test's.
    let streams = &cluster.node(1).replication.streams;
    eventually(|| "3 follows 1".into(), || streams.is_open(BrokerId(3))).await;
    cluster.kill(3, None);
    cluster
}

pub(super) fn hello() -> FollowerHello {
    FollowerHello {
        cluster_id: CLUSTER.into(),
        broker_id: 3,
        broker_epoch: 1,
        leader_id: 1,
        generation: 0,
        stream: 0,
    }
}

pub(super) fn position(key: TopicIdPartition, fetch_offset: i64) -> FollowerPosition {
    FollowerPosition {
        topic_id: key.topic_id.as_bytes().to_vec().into(),
        partition: key.partition,
        leader_epoch: 1,
        fetch_offset,
        last_fetched_epoch: if fetch_offset == 0 { -1 } else { 1 },
        restart: true,
        ..Default::default()
    }
}

impl RawFollower {
    /// Opens a stream to broker 1.
    pub(super) async fn open(cluster: &Cluster) -> Self {
        let transport = cluster.node(2).peers.data(BrokerId(1), "local:broker-1").unwrap();
        let (sender, body) = splice::channel(1 << 20);
        let path = strom_broker_core::replication::PATH;
        let messages = splice::open(transport, path, MetadataMap::new(), body, 64 << 20)
            .await
            .unwrap();
        RawFollower { sender, messages }
    }

    pub(super) async fn send(&self, message: Message) {
        let head = FollowerHead {
            message: Some(message),
        };
        self.sender
            .send(SplicedMessage::new(head, Payload::new()))
            .await
            .unwrap();
    }

    pub(super) async fn send_positions(&self, partitions: Vec<FollowerPosition>, consumed_bytes: u64) {
        let positions = FollowerPositions {
            partitions,
            consumed_bytes,
            taken_bytes: 0,
        };
        self.send(Message::Positions(positions)).await;
    }

    /// The next message. `None` at the end of the stream.
    pub(super) async fn next(&mut self) -> Option<SplicedMessage<LeaderHead>> {
        let next = timeout(PATIENCE, self.messages.next());
        next.await.expect("no message in time").map(Result::unwrap)
    }

    /// The messages that arrive until there is none for the time `quiet`.
    pub(super) async fn drain(&mut self, quiet: Duration) -> Vec<SplicedMessage<LeaderHead>> {
        let mut all = Vec::new();
        while let Ok(Some(message)) = timeout(quiet, self.messages.next()).await {
            all.push(message.unwrap());
        }
        all
    }

    /// The refusal, which must be the last message.
    pub(super) async fn refusal(&mut self) -> (ErrorCode, String) {
        loop {
            let message = self.next().await.expect("the stream ended without a refusal");
            if let Some(refused) = message.head.refused {
                assert!(
                    self.next().await.is_none(),
                    "there is a message after the refusal"
                );
                return (error_code(refused.code), refused.message);
            }
        }
    }
}

type AcceptedStream<H> = (SplicedStream<FollowerHead>, SplicedSender<H>);

/// A leader whose messages the test sends. It returns the streams that followers open. Leaders of other versions have
/// another message head.
pub(super) struct RawLeader<H = LeaderHead> {
    accepted: mpsc::UnboundedSender<AcceptedStream<H>>,
}

pub(super) struct RawStreams<H = LeaderHead>(Arc<Mutex<mpsc::UnboundedReceiver<AcceptedStream<H>>>>);

impl<H> Clone for RawLeader<H> {
    fn clone(&self) -> Self {
        RawLeader {
            accepted: self.accepted.clone(),
        }
    }
}

impl<H> RawLeader<H> {
    pub(super) fn new() -> (Self, RawStreams<H>) {
        let (accepted, streams) = mpsc::unbounded_channel();
        (RawLeader { accepted }, RawStreams(Arc::new(Mutex::new(streams))))
    }
}

impl<H> RawStreams<H> {
    /// The next stream, with the first positions on it.
    pub(super) async fn next(&self) -> (RawStream<H>, Vec<FollowerPosition>) {
        let taken = timeout(PATIENCE, async {
            loop {
                if let Ok(accepted) = self.0.lock().try_recv() {
                    return accepted;
                }
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        });
        let (messages, sender) = taken.await.expect("no stream in time");
        let mut stream = RawStream { messages, sender };
        assert!(matches!(stream.next().await, Some(Message::Hello(_))));
        let positions = stream.positions().await;
        (stream, positions)
    }
}

pub(super) struct RawStream<H = LeaderHead> {
    messages: SplicedStream<FollowerHead>,
    pub(super) sender: SplicedSender<H>,
}

impl<H> RawStream<H> {
    pub(super) async fn next(&mut self) -> Option<Message> {
        let next = timeout(PATIENCE, self.messages.next());
        next.await
            .expect("no message in time")?
            .ok()
            .and_then(|message| message.head.message)
    }

    /// The next positions with at least one partition.
    pub(super) async fn positions(&mut self) -> Vec<FollowerPosition> {
        loop {
            match self.next().await {
                Some(Message::Positions(positions)) if positions.partitions.is_empty() => {}
                Some(Message::Positions(positions)) => return positions.partitions,
                other => panic!("expected positions, got {other:?}"),
            }
        }
    }

    pub(super) async fn send(&self, head: H, payload: impl Into<Payload>) {
        self.sender
            .send(SplicedMessage::new(head, payload))
            .await
            .unwrap();
    }
}

impl<H: prost::Message + Unpin + 'static> SplicedMethods for RawLeader<H> {
    const NAME: &'static str = strom_broker_core::replication::SERVICE;

    fn call(&self, _: &str, request: Request<Body>) -> Option<Response<Body>> {
        let messages = splice::accept(request, 64 << 20);
        let (sender, body) = splice::channel(1 << 20);
        let _ = self.accepted.send((messages, sender));
        Some(splice::respond(body))
    }
}
