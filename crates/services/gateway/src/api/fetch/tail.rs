//! The long poll of a consumer without a backlog: the reply is sent as soon as there are new records.

use std::time::Duration;

use futures::future::{join, select_all};
use strom_grpc_client::{FetchCall, StreamFailure};
use strom_metadata::Image;
use strom_proto::local_channel::FileRanges;
use tokio::time::timeout;

use super::broker_requests::{BrokerRequest, split};
use super::{Call, FetchAnswers, FetchParams, REPLY_MARGIN, leader_ends, record_reply};
use crate::brokers::LeaderRequest;
use crate::error_codes::fetch_stream_code;
use crate::fetch_sessions::SessionFetch;

/// All such consumers share a few streams to each broker, so replies are limited to this size, or to the consumer's
/// minimum if that is larger. A consumer that is left with more to read counts as having a backlog.
const REPLY_BYTES: u32 = 256 * 1024;

/// A query that a broker has not answered yet, and the positions of its partitions in the fetch.
struct PendingQuery {
    call: FetchCall,
    leader: LeaderRequest,
    indexes: Vec<usize>,
}

/// Leaders confirm the ends of followers while these wait for records, so new records need no further round trip.
pub(super) async fn read(
    call: &Call,
    image: &Image,
    fetch: &SessionFetch,
    params: &FetchParams,
) -> FetchAnswers {
    let (broker_requests, mut answers) = split(call, image, fetch, params);
    if answers.unconfirmed.is_empty() {
        return wait_for_records(call, fetch, params, broker_requests, answers).await;
    }
    let unconfirmed = std::mem::take(&mut answers.unconfirmed);
    let records = wait_for_records(call, fetch, params, broker_requests, answers);
    let ends = leader_ends::query(call, params.read_committed, unconfirmed);
    let (mut answers, ends) = Box::pin(join(records, ends)).await;
    answers.leader_ends = ends;
    answers
}

/// Queries all brokers at the same time. When the first one replies, the others return what they have.
async fn wait_for_records(
    call: &Call,
    fetch: &SessionFetch,
    params: &FetchParams,
    broker_requests: Vec<BrokerRequest>,
    mut answers: FetchAnswers,
) -> FetchAnswers {
    let max_wait_ms = if broker_requests.is_empty() || answers.is_urgent() {
        0
    } else {
        params.max_wait_ms
    };
    let wait_max = Duration::from_millis(u64::from(max_wait_ms));
    let mut waiting: Vec<PendingQuery> = Vec::with_capacity(broker_requests.len());
    for broker_request in broker_requests {
        let BrokerRequest {
            broker,
            mut query,
            indexes,
        } = broker_request;
        query.max_wait_ms = max_wait_ms;
        query.min_bytes = params.min_bytes;
        query.max_bytes = query.max_bytes.min(REPLY_BYTES.max(params.min_bytes));
        let leader = LeaderRequest::begin(broker, wait_max);
        match leader.broker.fetch().tailing().query(query).await {
            Ok(call) => waiting.push(PendingQuery {
                call,
                leader,
                indexes,
            }),
            Err(error) => answers.fail(fetch, &indexes, fetch_stream_code(&error)),
        }
    }
    while !waiting.is_empty() {
        let next = select_all(waiting.iter_mut().map(|waiting| Box::pin(waiting.call.reply())));
        let answered = timeout(wait_max + REPLY_MARGIN, next).await;
        match answered.map(|(reply, at, _)| (reply, at)) {
            Ok((reply, at)) => {
                let PendingQuery { leader, indexes, .. } = waiting.swap_remove(at);
                record_reply(call, &leader, fetch, &indexes, reply.as_ref().ok());
                match reply {
                    Ok(reply) => answers.merge(fetch, params, &indexes, reply, FileRanges::new()),
                    Err(error) => answers.fail(fetch, &indexes, fetch_stream_code(&error)),
                }
                waiting.iter().for_each(|waiting| waiting.call.complete());
            }
            Err(_) => {
                for PendingQuery { leader, indexes, .. } in waiting.drain(..) {
                    record_reply(call, &leader, fetch, &indexes, None);
                    answers.fail(fetch, &indexes, fetch_stream_code(&StreamFailure::Broken));
                }
            }
        }
    }
    answers
}
