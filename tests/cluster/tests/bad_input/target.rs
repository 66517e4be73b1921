//! The server that receives bad input, and the checks after each step.

use strom_cluster::raw::RawClient;
use strom_cluster::requests::*;
use strom_cluster::until;
use strom_testkit::{
    Cluster, ClusterBuilder, Member, peak_resident_bytes, reset_peak_resident_bytes, resident_bytes,
};
use tokio::sync::{Mutex, MutexGuard};

/// The allowed memory growth for one connection, plus a margin for the client and the allocator, which share the
/// process.
const GROWTH_MAX: u64 = (64 + 16) << 20;
const CLOSED: &str = "strom_gateway_connections_closed";
/// The reasons for closing a connection because of bad input.
const BAD_INPUT: [&str; 3] = ["bad_frame", "malformed_request", "unsupported_request"];

/// The tests measure the memory of the whole process, so they run one at a time.
static TURN: Mutex<()> = Mutex::const_new(());

pub(crate) struct Target {
    pub(crate) cluster: Cluster,
    healthy: RawClient,
    sent: i64,
    _turn: MutexGuard<'static, ()>,
}

impl Target {
    pub(crate) async fn start() -> Self {
        let builder = Cluster::builder()
            .setting("auto.create.topics.enable", "false")
            // Partitions load one by one. With a single one, waiting for one group or producer covers all of them.
            .setting("offsets.topic.num.partitions", "1")
            .setting("transaction.state.log.num.partitions", "1");
        Self::build(builder).await
    }

    pub(crate) async fn build(builder: ClusterBuilder) -> Self {
        let turn = TURN.lock().await;
        let cluster = builder.allow_log("closed a client's connection").start().await;
        let mut healthy = RawClient::connect(&cluster.bootstrap()).await;
        create_topic(&mut healthy, "healthy", 1, &[]).await;
        Target {
            cluster,
            healthy,
            sent: 0,
            _turn: turn,
        }
    }

    pub(crate) async fn connect(&self) -> RawClient {
        RawClient::connect(&self.cluster.bootstrap()).await
    }

    /// Opens a connection and completes one valid request, after which the server accepts large frames.
    pub(crate) async fn known(&self) -> RawClient {
        let mut raw = self.connect().await;
        raw.call(0, &strom_kafka_codec::messages::ApiVersionsRequest::default())
            .await;
        raw
    }

    /// The number of connections closed because of bad input.
    fn bad_input(&self) -> f64 {
        let count = |reason| {
            self.cluster
                .metric(Member::Gateway(0), CLOSED, &[("reason", reason)])
        };
        BAD_INPUT.iter().map(|reason| count(reason)).sum()
    }

    /// Runs `input`, then checks the memory growth and that another client still works.
    pub(crate) async fn survives(&mut self, what: &str, run: impl Future<Output = ()>) {
        reset_peak_resident_bytes();
        let before = resident_bytes();
        run.await;
        let grown = peak_resident_bytes().saturating_sub(before);
        assert!(
            grown <= GROWTH_MAX,
            "{what}: the process grew by {} MiB",
            grown >> 20
        );
        let offset = produce_values(&mut self.healthy, "healthy", 0, &[what]).await;
        assert_eq!(offset, self.sent, "{what}: the healthy client's record");
        self.sent += 1;
        let data = fetch(&mut self.healthy, "healthy", 0, offset).await;
        let read = records_of(&data);
        let value = read.first().and_then(|record| record.value.as_deref());
        assert_eq!(
            value,
            Some(what.as_bytes()),
            "{what}: what the healthy client reads"
        );
    }

    /// Sends bytes that must close the connection without a reply and count as bad input.
    pub(crate) async fn closes(&mut self, what: &str, mut raw: RawClient, bytes: &[u8]) {
        let before = self.bad_input();
        self.survives(what, async {
            raw.send_bytes(bytes).await;
            let answer = raw.answer_within(strom_cluster::PATIENCE).await;
            assert_eq!(answer, None, "{what}: a reply instead of a closed connection");
        })
        .await;
        until(what, || async { (self.bad_input() > before).then_some(()) }).await;
        assert_eq!(self.bad_input(), before + 1.0, "{what}: counted once");
    }
}
