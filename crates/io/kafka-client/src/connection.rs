//! One connection to a broker. Requests are pipelined, and replies are matched by order and correlation id.

mod authentication;
pub(crate) mod properties;
pub(crate) mod repeatable;
pub(crate) mod reply;
pub(crate) mod sasl_credentials;
pub(crate) mod security;
pub(crate) mod versions;
mod watch;

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use rustls::pki_types::CertificateDer;
use strom_kafka_codec::messages::{ApiVersionsRequest, ApiVersionsResponse};
use strom_kafka_codec::{
    ApiKey, ByteStr, Chunks, EncodeError, FrameError, FrameReader, Request, decode_response_frame,
    encode_request_frame,
};
use strom_types::ErrorCode;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use self::repeatable::may_repeat;
use self::reply::{PendingFrame, Reply, SentRequest};
use self::security::{Reader, SecuredStream, Writer};
use self::versions::{STROM_VERSION, ServedVersions, supported_versions};
use super::{Address, ClientSecurity, Deadline, KafkaError, OtherProtocol};

/// The largest reply that is accepted. Fetch requests ask for far less.
const REPLY_BYTES_MAX: usize = 256 << 20;
/// How long one address may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The version of the first `ApiVersions` request. A server that does not support it answers in version 0 (KIP-511).
const API_VERSIONS_VERSION: i16 = 3;

#[derive(Debug, Default)]
struct State {
    next_correlation: i32,
    /// Waiting callers in the order of their requests, which is also the order of the replies.
    waiting: VecDeque<Waiting>,
    /// When the server last sent something, or when the first request in `waiting` was sent if that was later.
    silent_since: Option<Instant>,
    /// Wakes the task that detects a server that hangs.
    due: Arc<Notify>,
    /// Why the connection has failed.
    broken: Option<String>,
    /// Set if the server does not speak Kafka's protocol.
    other_protocol: Option<OtherProtocol>,
    replies: u64,
    /// Whether a request has timed out since the last reply.
    is_stalled: bool,
}

#[derive(Debug)]
struct Waiting {
    /// `None` if the caller no longer waits for the reply.
    sender: Option<oneshot::Sender<Bytes>>,
    may_repeat: bool,
}

impl State {
    /// Counts a reply, and returns the caller that waits for it.
    fn next_waiting(&mut self) -> Option<Waiting> {
        self.replies += 1;
        self.is_stalled = false;
        self.waiting.pop_front()
    }
}

type Shared = Arc<Mutex<State>>;

fn lock(shared: &Shared) -> MutexGuard<'_, State> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Marks the connection as failed. Dropping the senders wakes the waiting callers.
fn fail(shared: &Shared, reason: String) {
    let mut state = lock(shared);
    state.broken.get_or_insert(reason);
    state.waiting.clear();
}

/// An open connection to a server whose API versions are known. Dropping it closes it.
#[derive(Debug)]
pub struct Connection {
    address: Address,
    client_id: Arc<str>,
    served: ServedVersions,
    is_strom: bool,
    certificate: Option<CertificateDer<'static>>,
    shared: Shared,
    /// Number of replies before the connection was ready for use.
    handshake_replies: u64,
    /// When the login is about to expire.
    renewal: Option<Instant>,
    outgoing: mpsc::UnboundedSender<Chunks>,
    tasks: Vec<AbortHandle>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.tasks.iter().for_each(AbortHandle::abort);
    }
}

/// A request of any API, so that the code that sends it is compiled only once.
trait AnyRequest {
    fn api(&self) -> ApiKey;
    fn frame(&self, correlation_id: i32, version: i16, client_id: &str) -> Result<Chunks, EncodeError>;
}

impl<R: Request> AnyRequest for R {
    fn api(&self) -> ApiKey {
        R::KEY
    }

    fn frame(&self, correlation_id: i32, version: i16, client_id: &str) -> Result<Chunks, EncodeError> {
        encode_request_frame(correlation_id, version, Some(client_id), self)
    }
}

impl Connection {
    /// Connects, fetches the server's API versions and logs in.
    pub fn open<'a>(
        address: &'a Address,
        client_id: &'a str,
        security: &'a ClientSecurity,
        deadline: Deadline,
    ) -> BoxFuture<'a, Result<Self, KafkaError>> {
        Box::pin(async move {
            let failed = |reason: String| KafkaError::Connect {
                address: address.to_string(),
                reason,
            };
            let connect = TcpStream::connect((address.host.as_str(), address.port));
            let limit = CONNECT_TIMEOUT.min(deadline.remaining());
            let stream = match tokio::time::timeout(limit, connect).await {
                Ok(Ok(stream)) => stream,
                Ok(Err(error)) => return Err(failed(error.to_string())),
                Err(_) => return Err(failed(format!("no answer within {limit:?}"))),
            };
            stream
                .set_nodelay(true)
                .map_err(|error| failed(error.to_string()))?;
            Self::over(stream, address, client_id, security, deadline).await
        })
    }

    /// Like [`open`](Self::open), over a TCP connection that is open already.
    pub fn over<'a>(
        stream: TcpStream,
        address: &'a Address,
        client_id: &'a str,
        security: &'a ClientSecurity,
        deadline: Deadline,
    ) -> BoxFuture<'a, Result<Self, KafkaError>> {
        Box::pin(async move {
            let secured = security.split(stream, address, deadline).await?;
            let mut connection = Self::start(secured, address.clone(), client_id);
            let versions = connection.fetch_versions(deadline).await?;
            connection.served = ServedVersions::of(&versions);
            connection.is_strom = versions
                .supported_features
                .iter()
                .any(|one| &*one.name == STROM_VERSION);
            if let Some(credentials) = &security.credentials {
                connection.authenticate(credentials, deadline).await?;
            }
            connection.handshake_replies = lock(&connection.shared).replies;
            Ok(connection)
        })
    }

    fn start((read, write, certificate): SecuredStream, address: Address, client_id: &str) -> Self {
        let shared = Shared::default();
        let (outgoing, queue) = mpsc::unbounded_channel();
        let reader = tokio::spawn(read_replies(read, Arc::clone(&shared)));
        let writer = tokio::spawn(write_requests(write, queue, Arc::clone(&shared)));
        Self {
            address,
            client_id: client_id.into(),
            served: ServedVersions::default(),
            is_strom: false,
            certificate,
            shared,
            handshake_replies: 0,
            renewal: None,
            outgoing,
            tasks: vec![reader.abort_handle(), writer.abort_handle()],
        }
    }

    async fn fetch_versions(&self, deadline: Deadline) -> Result<ApiVersionsResponse, KafkaError> {
        let request = ApiVersionsRequest {
            client_software_name: ByteStr::from(self.client_id.to_string()),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            ..Default::default()
        };
        let unsupported = i16::try_from(ErrorCode::UnsupportedVersion as i32).ok();
        let mut version = API_VERSIONS_VERSION;
        loop {
            // The reply may be in version 0, so it is decoded here instead of by `call`.
            let pending = self.enqueue(&request, version)?;
            let (correlation_id, receiver) = (pending.request.correlation_id, pending.receiver);
            let work = async { receiver.await.map_err(|_| self.lost(ApiKey::ApiVersions)) };
            let frame = deadline
                .run(|| format!("ApiVersions to {}", self.address), work)
                .await?;
            let decoded = decode_response_frame::<ApiVersionsResponse>(frame.clone(), version)
                .or_else(|error| decode_response_frame(frame, 0).map_err(|_| error));
            let response = match decoded {
                Ok((id, response)) if id == correlation_id => response,
                Ok((id, _)) => {
                    let reason = format!("correlation id {id} instead of {correlation_id}");
                    return Err(KafkaError::lost(&self.address, ApiKey::ApiVersions, reason));
                }
                Err(source) => {
                    let address = self.address.to_string();
                    return Err(KafkaError::Malformed {
                        address,
                        api: ApiKey::ApiVersions,
                        source,
                    });
                }
            };
            if version > 0 && Some(response.error_code) == unsupported {
                version = 0;
                continue;
            }
            KafkaError::check("ApiVersions", response.error_code, None)?;
            return Ok(response);
        }
    }

    pub fn address(&self) -> &Address {
        &self.address
    }

    pub fn served(&self) -> &ServedVersions {
        &self.served
    }

    pub fn is_strom(&self) -> bool {
        self.is_strom
    }

    /// The server's certificate in DER. `None` without TLS.
    pub fn certificate(&self) -> Option<&[u8]> {
        self.certificate.as_deref()
    }

    /// Whether the connection has failed. New requests then fail at once.
    pub fn is_broken(&self) -> bool {
        lock(&self.shared).broken.is_some()
    }

    /// Whether new requests would wait behind one that has timed out. The server's machine may be gone, while its address
    /// leads to another one.
    pub(super) fn is_stalled(&self) -> bool {
        lock(&self.shared).is_stalled
    }

    /// Whether the login is about to expire. The server will then refuse new requests on this connection.
    pub fn expires_soon(&self) -> bool {
        self.renewal.is_some_and(|renewal| Instant::now() >= renewal)
    }

    /// Whether the server has closed the connection without a reply to any request after the handshake.
    pub(super) fn was_rejected(&self) -> bool {
        let state = lock(&self.shared);
        state.broken.is_some() && state.replies == self.handshake_replies
    }

    /// The version in which to send `R`.
    pub fn version<R: Request>(&self) -> Result<i16, KafkaError> {
        self.served.choose(R::KEY).ok_or_else(|| self.unsupported(R::KEY))
    }

    fn unsupported(&self, api: ApiKey) -> KafkaError {
        KafkaError::Unsupported {
            address: self.address.to_string(),
            api,
            theirs: self.served.get(api.as_i16()),
            ours: supported_versions(api),
        }
    }

    /// Sends a request in the newest version that both sides support. Requests are sent in the order of these calls.
    pub fn send<R: Request>(&self, build: impl FnOnce(i16) -> R) -> Result<Reply<R::Response>, KafkaError> {
        let version = self.version::<R>()?;
        self.enqueue(&build(version), version).map(Reply::new)
    }

    /// Sends a request that gets no reply (produce with acks=0).
    pub fn send_unanswered<R: Request>(&self, build: impl FnOnce(i16) -> R) -> Result<(), KafkaError> {
        let version = self.version::<R>()?;
        let mut state = lock(&self.shared);
        self.push(&mut state, &build(version), version).map(|_| ())
    }

    /// Sends a request and waits for its reply.
    pub async fn call<R: Request>(
        &self,
        deadline: Deadline,
        build: impl FnOnce(i16) -> R,
    ) -> Result<R::Response, KafkaError> {
        self.send(build)?.wait(deadline).await
    }

    fn enqueue(&self, request: &dyn AnyRequest, version: i16) -> Result<PendingFrame, KafkaError> {
        let (sender, receiver) = oneshot::channel();
        let api = request.api();
        let mut state = lock(&self.shared);
        let correlation_id = self.push(&mut state, request, version)?;
        if state.waiting.is_empty() {
            state.reset_silence();
            state.due.notify_one();
        }
        state.waiting.push_back(Waiting {
            sender: Some(sender),
            may_repeat: may_repeat(api),
        });
        Ok(PendingFrame {
            receiver,
            shared: Arc::clone(&self.shared),
            request: SentRequest {
                api,
                correlation_id,
                version,
                address: self.address.clone(),
            },
        })
    }

    fn push(&self, state: &mut State, request: &dyn AnyRequest, version: i16) -> Result<i32, KafkaError> {
        let api = request.api();
        if let Some(reason) = &state.broken {
            return Err(KafkaError::lost(&self.address, api, reason.clone()));
        }
        let correlation_id = state.next_correlation;
        let frame = request
            .frame(correlation_id, version, &self.client_id)
            .map_err(|source| KafkaError::Encode { api, source })?;
        state.next_correlation = correlation_id.wrapping_add(1);
        self.outgoing
            .send(frame)
            .map_err(|_| KafkaError::lost(&self.address, api, "the connection is closed"))?;
        Ok(correlation_id)
    }

    fn lost(&self, api: ApiKey) -> KafkaError {
        let state = lock(&self.shared);
        match state.other_protocol {
            Some(protocol) => KafkaError::OtherProtocol {
                address: self.address.to_string(),
                protocol,
            },
            None => KafkaError::lost(&self.address, api, state.broken.clone().unwrap_or_default()),
        }
    }
}

async fn write_requests(mut write: Writer, mut queue: mpsc::UnboundedReceiver<Chunks>, shared: Shared) {
    while let Some(mut frame) = queue.recv().await {
        let written = async {
            write.write_all_buf(&mut frame).await?;
            // TLS buffers small writes.
            write.flush().await
        };
        if let Err(error) = written.await {
            return fail(&shared, error.to_string());
        }
    }
}

async fn read_replies(mut read: Reader, shared: Shared) {
    let reason = match receive(&mut read, &shared).await {
        Ok(()) => "end of stream".to_owned(),
        Err(error) => error.to_string(),
    };
    fail(&shared, reason);
}

fn next_frame(frames: &mut FrameReader, shared: &Shared) -> io::Result<Option<Bytes>> {
    frames.next_frame().map_err(|error| {
        let mut state = lock(shared);
        if let (0, FrameError::TooLarge { len, .. }) = (state.replies, &error) {
            state.other_protocol = OtherProtocol::from_reply_size(*len);
        }
        io::Error::other(error)
    })
}

async fn receive(read: &mut Reader, shared: &Shared) -> io::Result<()> {
    let mut frames = FrameReader::new(REPLY_BYTES_MAX);
    loop {
        while let Some(frame) = next_frame(&mut frames, shared)? {
            let Some(waiting) = lock(shared).next_waiting() else {
                return Err(io::Error::other("a reply without a request"));
            };
            // The caller may have given up waiting.
            if let Some(sender) = waiting.sender {
                let _ = sender.send(frame);
            }
        }
        frames.reserve_frame();
        if read.read_buf(frames.buffer_mut()).await? == 0 {
            return Ok(());
        }
        lock(shared).reset_silence();
    }
}
