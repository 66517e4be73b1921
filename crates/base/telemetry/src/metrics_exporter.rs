//! Sends encoded metrics to a collector by OTLP over gRPC.

use std::fmt;

use bytes::{Buf, BufMut, Bytes};
use http::uri::PathAndQuery;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Request, Status};

const EXPORT: &str = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export";

/// The connection to the collector for metrics, if one is configured. Cheap to clone.
#[derive(Clone, Default)]
pub struct MetricsExporter(Option<Connection>);

#[derive(Clone)]
struct Connection {
    channel: Channel,
    headers: MetadataMap,
}

impl MetricsExporter {
    /// `headers` are sent with each request.
    pub fn new(channel: Channel, headers: MetadataMap) -> Self {
        MetricsExporter(Some(Connection { channel, headers }))
    }

    pub fn has_collector(&self) -> bool {
        self.0.is_some()
    }

    /// Sends an encoded `ExportMetricsServiceRequest`. It is dropped if there is no collector.
    pub async fn send(&self, metrics: Bytes) -> Result<(), Status> {
        let Some(Connection { channel, headers }) = self.0.clone() else {
            return Ok(());
        };
        let mut client = Grpc::new(channel);
        let ready = client.ready().await;
        ready.map_err(|error| Status::unavailable(error.to_string()))?;
        let mut request = Request::new(metrics);
        *request.metadata_mut() = headers;
        let path = PathAndQuery::from_static(EXPORT);
        client.unary(request, path, EncodedMessages).await?;
        Ok(())
    }
}

impl fmt::Debug for MetricsExporter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MetricsExporter({})", self.has_collector())
    }
}

/// Passes on messages that are already encoded, and ignores the replies.
#[derive(Clone, Copy)]
struct EncodedMessages;

impl Codec for EncodedMessages {
    type Encode = Bytes;
    type Decode = ();
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for EncodedMessages {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put(message);
        Ok(())
    }
}

impl Decoder for EncodedMessages {
    type Item = ();
    type Error = Status;

    fn decode(&mut self, reply: &mut DecodeBuf<'_>) -> Result<Option<()>, Status> {
        reply.advance(reply.remaining());
        Ok(Some(()))
    }
}
