//! A fake share service. Every partition has one record, which a consumer gets with each fetch.

use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response};
use strom_locks::Mutex;
use strom_proto::splice::{self, Payload, SplicedMessage, SplicedMethods, SplicedSender, SplicedStream};
use strom_proto::v1::{
    AcquiredRecords, LeaderHint, ShareAcknowledgementsReply, ShareFetchPartitionReply, ShareReplyHead,
    ShareRequestHead, ShareSessionEnd,
};
use strom_types::ErrorCode;
use tokio::sync::watch;
use tonic::body::Body;

pub(super) const LOCK_MS: i32 = 7_000;

/// The services of all brokers. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct FakeShareService {
    broker: i32,
    state: Arc<Mutex<State>>,
    /// The sessions that gateways have ended, and why.
    ended: Arc<watch::Sender<Vec<(u64, ShareSessionEnd)>>>,
}

#[derive(Default)]
struct State {
    requests: Vec<(i32, ShareRequestHead)>,
    /// The error of the next reply.
    refuses_with: Option<ErrorCode>,
    /// The error of all partitions.
    partition_error: i32,
    has_more: bool,
    /// The next request breaks its stream.
    breaks: bool,
}

impl FakeShareService {
    /// The same service on one broker.
    pub(super) fn at(&self, broker: i32) -> Self {
        FakeShareService {
            broker,
            ..self.clone()
        }
    }

    /// The requests so far, each with its broker.
    pub(super) fn take_requests(&self) -> Vec<(i32, ShareRequestHead)> {
        std::mem::take(&mut self.state.lock().requests)
    }

    pub(super) fn refuse_next(&self, code: ErrorCode) {
        self.state.lock().refuses_with = Some(code);
    }

    pub(super) fn fail_partitions(&self, code: ErrorCode) {
        self.state.lock().partition_error = code as i32;
    }

    pub(super) fn set_has_more(&self) {
        self.state.lock().has_more = true;
    }

    pub(super) fn break_next(&self) {
        self.state.lock().breaks = true;
    }

    /// Waits until the gateway has ended this session.
    pub(super) async fn ended(&self, session: u64, reason: ShareSessionEnd) {
        let mut ended = self.ended.subscribe();
        ended
            .wait_for(|ended| ended.contains(&(session, reason)))
            .await
            .unwrap();
    }

    async fn serve(
        self,
        mut requests: SplicedStream<ShareRequestHead>,
        replies: SplicedSender<ShareReplyHead>,
    ) {
        while let Some(Ok(request)) = requests.next().await {
            let head = request.head;
            if head.ends_session {
                self.ended
                    .send_modify(|ended| ended.push((head.session, head.end_reason())));
                let reply = ShareReplyHead {
                    correlation: head.correlation,
                    ..Default::default()
                };
                let _ = replies.send(SplicedMessage::new(reply, Payload::new())).await;
                continue;
            }
            if std::mem::take(&mut self.state.lock().breaks) {
                return;
            }
            if replies.send(self.reply(head)).await.is_err() {
                return;
            }
        }
    }

    fn reply(&self, head: ShareRequestHead) -> SplicedMessage<ShareReplyHead> {
        let mut state = self.state.lock();
        let mut reply = ShareReplyHead {
            correlation: head.correlation,
            lock_duration_ms: LOCK_MS,
            has_more: state.has_more,
            ..Default::default()
        };
        let mut payload = Payload::new();
        let error = state.partition_error;
        let current_leader = (error != 0).then_some(LeaderHint {
            leader_id: 2,
            leader_epoch: 6,
        });
        if let Some(code) = state.refuses_with.take() {
            reply.error = code as i32;
        } else {
            let acknowledged = |_: &_| ShareAcknowledgementsReply {
                error,
                current_leader,
            };
            reply.acknowledgements = head.acknowledgements.iter().map(acknowledged).collect();
            let partitions = head.fetch.iter().flat_map(|query| &query.partitions);
            let fetched = partitions.map(|key| {
                let record = Bytes::from(format!("record of {}", key.partition));
                let length = u32::try_from(record.len()).unwrap();
                payload.push(record);
                ShareFetchPartitionReply {
                    error,
                    current_leader,
                    length,
                    acquired: vec![AcquiredRecords {
                        first_offset: 10,
                        last_offset: 10,
                        delivery_count: 1,
                    }],
                }
            });
            reply.partitions = fetched.collect();
        }
        state.requests.push((self.broker, head));
        SplicedMessage::new(reply, payload)
    }
}

impl SplicedMethods for FakeShareService {
    const NAME: &'static str = "strom.v1.ShareData";

    fn call(&self, _: &str, request: Request<Body>) -> Option<Response<Body>> {
        let requests = splice::accept(request, 1 << 20);
        let (sender, body) = splice::channel(1 << 20);
        tokio::spawn(self.clone().serve(requests, sender));
        Some(splice::respond(body))
    }
}
