//! Connections to brokers: streams for records, and stubs for other calls. They are renewed when a broker restarts.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use strom_config::ConfigMap;
use strom_grpc_client::{
    CallError, ConnectionBudget, FetchStreams, Peers, ProduceClient, ProduceClients, ShareClient,
    StreamCounts, StreamLimits, Transport,
};
use strom_locks::RwLock;
use strom_metadata::{Image, PartitionState};
use strom_proto::convert::service_error;
use strom_proto::local_channel::RangeSlot;
use strom_proto::status::from_status;
use strom_proto::v1::broker_control_client::BrokerControlClient;
use strom_proto::v1::broker_group_progress_client::BrokerGroupProgressClient;
use strom_proto::v1::broker_mirrors_client::BrokerMirrorsClient;
use strom_proto::v1::group_coordinator_client::GroupCoordinatorClient;
use strom_proto::v1::share_group_coordinator_client::ShareGroupCoordinatorClient;
use strom_proto::v1::share_leader_client::ShareLeaderClient;
use strom_proto::v1::streams_group_coordinator_client::StreamsGroupCoordinatorClient;
use strom_proto::v1::transaction_coordinator_client::TransactionCoordinatorClient;
use strom_proto::v1::{DescribeConfigRequest, DescribeGroupProgressReply, DescribeGroupProgressRequest};
use strom_tasks::Clock;
use strom_types::{BrokerEpoch, BrokerId, ErrorCode, Mono};
use tonic::{Code, Response, Status};

use crate::slow_requests::{LeaderCall, LeaderTimes, PeerClock, Service, timed_call};

const CONTROL_MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;
const STATIC_CONFIG_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a broker may take to return its static configuration before the next one is asked too.
const NEXT_BROKER_DELAY: Duration = Duration::from_millis(50);

/// The connections to one broker. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Broker {
    pub id: BrokerId,
    pub rack: Option<Arc<str>>,
    epoch: BrokerEpoch,
    endpoint: Arc<str>,
    peers: Peers,
    produce: ProduceClients,
    fetch: FetchStreams,
    share: ShareClient,
    clock: Arc<PeerClock>,
    /// It cannot change within an epoch.
    static_config: Arc<OnceLock<ConfigMap>>,
}

/// All brokers contacted so far.
pub(crate) struct Brokers {
    peers: Peers,
    limits: StreamLimits,
    budget: ConnectionBudget,
    clock: Clock,
    contacted: RwLock<BTreeMap<BrokerId, Broker>>,
}

impl Brokers {
    pub(crate) fn new(peers: Peers, limits: StreamLimits, clock: Clock) -> Self {
        Brokers {
            peers,
            limits,
            budget: ConnectionBudget::default(),
            clock,
            contacted: RwLock::default(),
        }
    }

    /// Returns a broker in its current epoch, or `None` if the metadata does not have it.
    pub(crate) fn get(&self, image: &Image, id: BrokerId) -> Option<Broker> {
        let registered = image.broker(id)?;
        if let Some(contacted) = self.contacted.read().get(&id)
            && contacted.epoch == registered.epoch
        {
            return Some(contacted.clone());
        }
        let endpoint = registered.endpoint.clone();
        // They stay the same for the broker's epoch, so no client moves to another stream with batches in flight.
        let counts = StreamCounts::new(self.budget, image.brokers().count());
        let broker = Broker {
            id,
            rack: registered.rack.as_deref().map(Arc::from),
            epoch: registered.epoch,
            endpoint: endpoint.as_str().into(),
            peers: self.peers.clone(),
            produce: ProduceClients::new(&self.peers, id, &endpoint, self.limits, counts),
            fetch: FetchStreams::new(&self.peers, id, &endpoint, self.limits, counts),
            share: ShareClient::new(&self.peers, id, &endpoint, self.limits, counts),
            clock: Arc::new(PeerClock::new(self.clock.clone())),
            static_config: Arc::default(),
        };
        let mut contacted = self.contacted.write();
        let slot = contacted.entry(id).or_insert_with(|| broker.clone());
        if slot.epoch < broker.epoch {
            *slot = broker;
        }
        Some(slot.clone())
    }

    /// Returns the static configuration of one live broker, or `None` if none answers in time.
    pub(crate) async fn any_static_config(&self, image: &Image) -> Option<ConfigMap> {
        let live: Vec<Broker> = image
            .live_brokers()
            .filter_map(|broker| self.get(image, broker.id))
            .collect();
        if let Some(cached) = live.iter().find_map(|broker| broker.static_config.get()) {
            return Some(cached.clone());
        }
        let mut lookups = FuturesUnordered::new();
        for (turn, broker) in (0_u32..).zip(live) {
            lookups.push(broker.load_static_config(NEXT_BROKER_DELAY * turn));
        }
        while let Some(answer) = lookups.next().await {
            if answer.is_some() {
                return answer;
            }
        }
        None
    }

    /// Returns the leader of a partition. The error code makes clients refresh their metadata.
    pub(crate) fn leader(&self, image: &Image, partition: &PartitionState) -> Result<Broker, ErrorCode> {
        partition
            .leader
            .and_then(|id| self.get(image, id))
            .ok_or(ErrorCode::NotLeaderOrFollower)
    }
}

impl Broker {
    async fn load_static_config(self, delay: Duration) -> Option<ConfigMap> {
        let limit = STATIC_CONFIG_TIMEOUT.checked_sub(delay)?;
        tokio::time::sleep(delay).await;
        let reply = self.control(limit, |mut stub| async move {
            stub.describe_config(DescribeConfigRequest {}).await
        });
        let values = reply.await.ok()?.static_values;
        Some(self.static_config.get_or_init(|| values).clone())
    }

    /// Returns the produce stream for a client number.
    pub(crate) fn produce(&self, client: u64) -> &ProduceClient {
        self.produce.of_client(client)
    }

    pub(crate) fn fetch(&self) -> &FetchStreams {
        &self.fetch
    }

    /// Only a broker in this process fills the slot.
    pub(crate) fn open_range_slot(&self) -> RangeSlot {
        self.peers.local_channel().open_slot()
    }

    /// The streams for consumers of share groups.
    pub(crate) fn share(&self) -> &ShareClient {
        &self.share
    }

    /// Calls the broker's control service.
    pub(crate) async fn control<A: Send, F, R>(&self, limit: Duration, call: F) -> Result<A, CallError>
    where
        F: FnOnce(BrokerControlClient<Transport>) -> R,
        R: Future<Output = Result<Response<A>, Status>> + Send,
    {
        let transport = self.peers.control(self.id, &self.endpoint)?;
        let stub = BrokerControlClient::new(transport).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX);
        self.with_timeout(limit, call(stub)).await
    }

    /// Calls the broker's group coordinator.
    pub(crate) async fn groups<A: Send, F, R>(&self, limit: Duration, call: F) -> Result<A, CallError>
    where
        F: FnOnce(GroupCoordinatorClient<Transport>) -> R,
        R: Future<Output = Result<Response<A>, Status>> + Send,
    {
        let transport = self.peers.control(self.id, &self.endpoint)?;
        let stub =
            GroupCoordinatorClient::new(transport).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX);
        self.with_timeout(limit, call(stub)).await
    }

    /// Calls the broker's coordinator of share groups.
    pub(crate) async fn share_groups<A: Send, F, R>(&self, limit: Duration, call: F) -> Result<A, CallError>
    where
        F: FnOnce(ShareGroupCoordinatorClient<Transport>) -> R,
        R: Future<Output = Result<Response<A>, Status>> + Send,
    {
        let transport = self.peers.control(self.id, &self.endpoint)?;
        let stub =
            ShareGroupCoordinatorClient::new(transport).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX);
        self.with_timeout(limit, call(stub)).await
    }

    /// Calls the broker as the leader of share partitions.
    pub(crate) async fn share_leader<A: Send, F, R>(&self, limit: Duration, call: F) -> Result<A, CallError>
    where
        F: FnOnce(ShareLeaderClient<Transport>) -> R,
        R: Future<Output = Result<Response<A>, Status>> + Send,
    {
        let transport = self.peers.control(self.id, &self.endpoint)?;
        let stub = ShareLeaderClient::new(transport).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX);
        self.with_timeout(limit, call(stub)).await
    }

    /// Calls the broker's coordinator of Streams groups.
    pub(crate) async fn streams_groups<A: Send, F, R>(&self, limit: Duration, call: F) -> Result<A, CallError>
    where
        F: FnOnce(StreamsGroupCoordinatorClient<Transport>) -> R,
        R: Future<Output = Result<Response<A>, Status>> + Send,
    {
        let transport = self.peers.control(self.id, &self.endpoint)?;
        let stub = StreamsGroupCoordinatorClient::new(transport)
            .max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX);
        self.with_timeout(limit, call(stub)).await
    }

    /// Calls the broker's transaction coordinator.
    pub(crate) async fn transactions<A: Send, F, R>(&self, limit: Duration, call: F) -> Result<A, CallError>
    where
        F: FnOnce(TransactionCoordinatorClient<Transport>) -> R,
        R: Future<Output = Result<Response<A>, Status>> + Send,
    {
        let transport = self.peers.control(self.id, &self.endpoint)?;
        let stub =
            TransactionCoordinatorClient::new(transport).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX);
        self.with_timeout(limit, call(stub)).await
    }

    /// Asks the broker about mirrors.
    pub(crate) async fn mirrors<A: Send, F, R>(&self, limit: Duration, call: F) -> Result<A, CallError>
    where
        F: FnOnce(BrokerMirrorsClient<Transport>) -> R,
        R: Future<Output = Result<Response<A>, Status>> + Send,
    {
        let transport = self.peers.control(self.id, &self.endpoint)?;
        let stub = BrokerMirrorsClient::new(transport).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX);
        self.with_timeout(limit, call(stub)).await
    }

    pub(crate) async fn group_progress(
        &self,
        limit: Duration,
    ) -> Result<DescribeGroupProgressReply, CallError> {
        let transport = self.peers.control(self.id, &self.endpoint)?;
        let mut stub =
            BrokerGroupProgressClient::new(transport).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX);
        self.with_timeout(
            limit,
            stub.describe_group_progress(DescribeGroupProgressRequest {}),
        )
        .await
    }

    /// This is compiled for each call, so it leaves the work to functions without type parameters.
    async fn with_timeout<A: Send>(
        &self,
        limit: Duration,
        call: impl Future<Output = Result<Response<A>, Status>> + Send,
    ) -> Result<A, CallError> {
        let mut reply = None;
        self.wait(limit, Box::pin(async { reply = Some(call.await) }))
            .await;
        match reply {
            Some(Ok(response)) => Ok(response.into_inner()),
            Some(Err(status)) => Err(self.call_error(&status)),
            None => Err(self.indeterminate("timed out")),
        }
    }

    /// Runs a call for at most `limit`, and records how long it took.
    async fn wait(&self, limit: Duration, call: BoxFuture<'_, ()>) {
        let call = tokio::time::timeout(limit, call);
        let _ = timed_call(Service::Broker(self.id), self.clock.local(), call).await;
    }

    fn call_error(&self, status: &Status) -> CallError {
        if !status.details().is_empty() || status.code() == Code::PermissionDenied {
            CallError::Refused(from_status(status))
        } else if status.code() == Code::Unimplemented {
            CallError::Refused(service_error(ErrorCode::UnsupportedVersion, status.message()))
        } else {
            self.indeterminate(status.message())
        }
    }

    fn indeterminate(&self, reason: &str) -> CallError {
        CallError::Indeterminate {
            target: format!("broker {}", self.id),
            reason: reason.to_owned(),
        }
    }
}

/// The timing of a produce or fetch request to a leader. It starts before the stream is open.
pub(crate) struct LeaderRequest {
    pub broker: Broker,
    sent: Mono,
    /// How long the leader may wait for records.
    wait_max: Duration,
}

impl LeaderRequest {
    pub(crate) fn begin(broker: Broker, wait_max: Duration) -> Self {
        LeaderRequest {
            sent: broker.clock.local().mono(),
            broker,
            wait_max,
        }
    }

    /// Records the duration. See [`LeaderCall::record`].
    pub(crate) fn complete<N, P>(&self, times: Option<LeaderTimes>, partitions: N)
    where
        N: FnOnce() -> P,
        P: Iterator<Item = String>,
    {
        let call = LeaderCall {
            leader: self.broker.id,
            clock: &self.broker.clock,
            sent: self.sent,
            wait_max: self.wait_max,
        };
        call.record(times, partitions);
    }
}
