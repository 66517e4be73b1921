//! The data path: produce and fetch streams of gateways. Record bytes pass through without a copy.

mod disk_reads;
mod fetch;
mod memory_budget;
mod pending_batch;
mod pending_reply;
mod produce;
mod produce_streams;
mod query;
mod query_wake;
mod remote_reads;
mod sequence_gate;
mod validation;
mod verification;

use std::sync::Arc;

use http::{Request, Response};
use strom_proto::splice::{self, SplicedMethods};
use strom_settings::cores;
use strom_transport::Caller;
use tokio::sync::Semaphore;
use tonic::body::Body;

use crate::append_backpressure::AppendBackpressure;
use crate::broker_context::BrokerContext;
use crate::partition::TransactionCoordinators;
use crate::partitions::Partitions;
use disk_reads::DiskReads;
pub(crate) use disk_reads::{ReadClass, StreamDiskReads};
use memory_budget::MemoryBudget;
pub(crate) use memory_budget::{ReplyReservation, SMALL_REPLY_BYTES};
use produce_streams::ProduceStreams;
pub(crate) use query_wake::QueryWake;
pub use remote_reads::RemoteReads;
pub(crate) use remote_reads::{RemoteOutcomes, RemoteRead, StreamRemoteReads};

/// Maximum size of a message from a gateway: `socket.request.max.bytes` and the message head.
const MESSAGE_BYTES_MAX: usize = 128 * 1024 * 1024;
/// Bytes of acknowledgements that may be queued on one stream.
const ACK_QUEUE_BYTES: u32 = 64 * 1024 * 1024;
/// Replies from disk have their own limit, so that replies from memory wait behind no more than this.
const DISK_REPLY_QUEUE_BYTES: u32 = 8 * 1024 * 1024;

/// `strom.v1.BrokerData`.
#[derive(Clone)]
pub struct BrokerData {
    context: Arc<DataContext>,
}

/// The state that the streams of all gateways share.
struct DataContext {
    partitions: Arc<Partitions>,
    broker: Arc<BrokerContext>,
    backpressure: AppendBackpressure,
    transactions: Arc<dyn TransactionCoordinators>,
    produce_streams: ProduceStreams,
    /// Permits for validations that take long, one for each core.
    check_permits: Arc<Semaphore>,
    disk_reads: DiskReads,
    remote_reads: RemoteReads,
    memory: Arc<MemoryBudget>,
}

/// The limits that all replies with records share. Cheap to clone.
#[derive(Clone)]
pub struct ReplyLimits {
    pub(crate) memory: Arc<MemoryBudget>,
    pub(crate) disk_reads: DiskReads,
    pub(crate) remote_reads: RemoteReads,
}

impl BrokerData {
    pub fn new(
        partitions: Arc<Partitions>,
        broker: Arc<BrokerContext>,
        backpressure: AppendBackpressure,
        transactions: Arc<dyn TransactionCoordinators>,
        remote_reads: RemoteReads,
    ) -> Self {
        let cores = cores();
        let memory = MemoryBudget::new(partitions.config().request_bytes_max);
        let context = DataContext {
            partitions,
            broker,
            backpressure,
            transactions,
            produce_streams: ProduceStreams::default(),
            check_permits: Arc::new(Semaphore::new(cores)),
            disk_reads: DiskReads::new(cores),
            remote_reads,
            memory: Arc::new(memory),
        };
        BrokerData {
            context: Arc::new(context),
        }
    }

    /// For the replies of other services.
    pub fn reply_limits(&self) -> ReplyLimits {
        ReplyLimits {
            memory: self.context.memory.clone(),
            disk_reads: self.context.disk_reads.clone(),
            remote_reads: self.context.remote_reads.clone(),
        }
    }

    /// Bytes of replies that gateways have not received yet.
    #[cfg(any(test, feature = "test-hooks"))]
    pub fn reply_bytes(&self) -> usize {
        self.context.memory.used_by_replies()
    }

    /// Number of clients that have opened produce streams.
    #[cfg(any(test, feature = "test-hooks"))]
    pub fn produce_senders(&self) -> usize {
        self.context.produce_streams.senders()
    }
}

impl SplicedMethods for BrokerData {
    const NAME: &'static str = "strom.v1.BrokerData";

    fn call(&self, method: &str, request: Request<Body>) -> Option<Response<Body>> {
        match method {
            "Produce" => {
                let caller = Caller::of(request.extensions());
                let stream_id = produce_streams::StreamId::of(request.headers());
                let requests = splice::accept(request, MESSAGE_BYTES_MAX);
                let (sender, body) = splice::channel(ACK_QUEUE_BYTES);
                tokio::spawn(produce::serve(
                    self.context.clone(),
                    caller,
                    stream_id,
                    requests,
                    sender,
                ));
                Some(splice::respond(body))
            }
            "Fetch" => {
                let queue_bytes = self.context.memory.fetch_stream_bytes(request.headers());
                let local_channel = request.extensions().get().cloned();
                let requests = splice::accept(request, MESSAGE_BYTES_MAX);
                let (sender, body) = splice::channel(queue_bytes);
                tokio::spawn(fetch::serve(
                    self.context.clone(),
                    requests,
                    sender,
                    local_channel,
                ));
                Some(splice::respond(body))
            }
            _ => None,
        }
    }
}
