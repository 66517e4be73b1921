//! The gRPC transport. It has one stream of envelopes per peer, and a separate stream for each snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use strom_locks::Mutex;
use strom_proto::v1::raft_client::RaftClient;
use strom_proto::v1::{RaftEnvelope, RaftSnapshotChunk};
use strom_transport::{ConnectionTimeouts, Connector, Endpoint, InternalTls};
use strom_types::{Identity, NodeId};
use thiserror::Error;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::error::PeerUnreachable;
use crate::identity::RaftId;
use crate::inbox::DeliveryReporter;
use crate::store::{SnapshotSource, StoreError};
use crate::transport::peers::{Addresses, Peers};
use crate::transport::{SnapshotTransfer, Transport};

pub use super::service::{RaftService, service};

pub(super) const CHUNK_MESSAGE_BYTES_MAX: usize = 24 << 20;

/// Why the configured endpoint of a voter is invalid.
#[derive(Debug, Error)]
pub enum EndpointError {
    #[error("node {0} has a negative id")]
    NegativeNodeId(NodeId),
    #[error("the endpoint of node {node}: {error}")]
    Invalid {
        node: NodeId,
        error: strom_transport::EndpointError,
    },
}

/// Sends to peers in tasks on the given runtime. Dropping it stops them.
pub struct GrpcTransport {
    runtime: Handle,
    tls: Option<InternalTls>,
    peers: Mutex<Peers>,
}

impl GrpcTransport {
    /// Connects to the other first voters. The entry of `me` is skipped.
    pub fn from_voters(
        me: NodeId,
        voters: &[(NodeId, String)],
        tls: Option<&InternalTls>,
        runtime: Handle,
    ) -> Result<Arc<Self>, EndpointError> {
        let transport = GrpcTransport {
            runtime,
            tls: tls.cloned(),
            peers: Mutex::default(),
        };
        let others = voters.iter().filter(|(node, _)| *node != me);
        let peer = |(node, endpoint): &(NodeId, String)| {
            let id = RaftId::first(*node).ok_or(EndpointError::NegativeNodeId(*node))?;
            Ok((id, vec![endpoint.clone()]))
        };
        transport.set_peers(others.map(peer).collect::<Result<_, EndpointError>>()?)?;
        Ok(Arc::new(transport))
    }

    /// Replaces the peers. Each peer is reached at the first of its addresses that responds.
    pub fn set_peers(&self, peers: BTreeMap<RaftId, Vec<String>>) -> Result<(), EndpointError> {
        let addresses = |(id, endpoints): (RaftId, Vec<String>)| {
            let connectors = self.connectors(id, &endpoints)?;
            Ok((
                id,
                Addresses {
                    endpoints,
                    connectors,
                },
            ))
        };
        let peers = peers
            .into_iter()
            .map(addresses)
            .collect::<Result<_, EndpointError>>()?;
        self.peers.lock().replace(peers, &self.runtime);
        Ok(())
    }

    fn connectors(&self, id: RaftId, endpoints: &[String]) -> Result<Arc<[Connector]>, EndpointError> {
        let connector = |text: &String| {
            let address: Endpoint = text.parse()?;
            let connector = Connector::new(address, self.tls.clone(), ConnectionTimeouts::QUORUM);
            connector.map(|connector| connector.expecting([Identity::Controller]))
        };
        let connectors: Result<_, _> = endpoints.iter().map(connector).collect();
        connectors.map_err(|error| EndpointError::Invalid {
            node: id.node().unwrap_or(NodeId(-1)),
            error,
        })
    }
}

impl Transport for GrpcTransport {
    fn attach(&self, reporter: DeliveryReporter) {
        self.peers.lock().attach(reporter, &self.runtime);
    }

    fn send(&self, to: RaftId, envelope: RaftEnvelope) -> Result<(), PeerUnreachable> {
        self.peers.lock().send(to, envelope)
    }

    fn send_snapshot(&self, transfer: SnapshotTransfer) {
        let mut peers = self.peers.lock();
        if let Some(connector) = peers.connector(transfer.snapshot.to) {
            peers.spawn(stream_snapshot(connector, transfer), &self.runtime);
        }
    }
}

/// Streams one snapshot. The transfer reports the outcome to raft.
async fn stream_snapshot(connector: Connector, transfer: SnapshotTransfer) {
    let index = transfer.snapshot.source.meta().index;
    match try_stream_snapshot(&connector, &transfer).await {
        Ok(()) => transfer.delivered(),
        Err(error) => tracing::warn!(to = ?transfer.snapshot.to, index, %error, "cannot send a snapshot"),
    }
}

#[derive(Debug, Error)]
enum SnapshotStreamError {
    #[error("connect: {0}")]
    Connect(#[from] tonic::transport::Error),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("refused: {0}")]
    Status(#[from] Box<tonic::Status>),
    #[error("reading the snapshot was cancelled")]
    Cancelled,
    #[error("no answer in time")]
    TimedOut,
}

/// A snapshot stream fails after this time without progress.
const SNAPSHOT_STALL_MAX: Duration = Duration::from_secs(30);

async fn try_stream_snapshot(
    connector: &Connector,
    transfer: &SnapshotTransfer,
) -> Result<(), SnapshotStreamError> {
    let channel = connector.connect().await?;
    let mut client = RaftClient::new(channel).max_encoding_message_size(CHUNK_MESSAGE_BYTES_MAX);
    let (feed, stream) = mpsc::channel(2);
    let call = client.install_snapshot(ReceiverStream::new(stream));
    let feeding = feed_chunks(feed, transfer);
    let (fed, answer) = tokio::join!(feeding, call);
    fed?;
    answer.map_err(Box::new)?;
    Ok(())
}

async fn feed_chunks(
    feed: mpsc::Sender<RaftSnapshotChunk>,
    transfer: &SnapshotTransfer,
) -> Result<(), SnapshotStreamError> {
    let snapshot = &transfer.snapshot;
    let envelope = &snapshot.envelope;
    let mut next = RaftSnapshotChunk {
        cluster_id: envelope.cluster_id.clone(),
        from: envelope.from,
        to: envelope.to,
        message: envelope.messages.first().cloned().unwrap_or_default(),
        total: snapshot.source.meta().bytes,
        from_storage: envelope.from_storage.clone(),
        to_storage: envelope.to_storage.clone(),
        ..RaftSnapshotChunk::default()
    };
    let mut offset = 0;
    let mut number = 0;
    loop {
        let chunk = read_chunk(snapshot.source.clone(), number).await?;
        let last = chunk.is_none();
        if last && number > 0 {
            return Ok(());
        }
        next.data = chunk.unwrap_or_default();
        next.data_crc32c = crc32c::crc32c(&next.data);
        next.offset = offset;
        offset += u64::try_from(next.data.len()).unwrap_or(u64::MAX);
        number += 1;
        match tokio::time::timeout(SNAPSHOT_STALL_MAX, feed.send(std::mem::take(&mut next))).await {
            Ok(Ok(())) if last => return Ok(()),
            Ok(Ok(())) => {}
            // The call has ended. Its status says why.
            Ok(Err(_)) => return Ok(()),
            Err(_) => return Err(SnapshotStreamError::TimedOut),
        }
    }
}

/// Reads on a blocking thread, since the chunk comes from the disk.
async fn read_chunk(
    source: Arc<dyn SnapshotSource>,
    number: u32,
) -> Result<Option<Bytes>, SnapshotStreamError> {
    let chunk = tokio::task::spawn_blocking(move || source.chunk(number)).await;
    Ok(chunk.map_err(|_| SnapshotStreamError::Cancelled)??)
}
