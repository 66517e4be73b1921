//! `api/transactions`: the open transactions, as their coordinators report them.

use std::sync::Arc;

use axum::extract::State;
use futures::future::try_join_all;
use serde::Serialize;
use strom_kafka_client::cluster::{active_brokers, describe_cluster};
use strom_kafka_client::{Client, KafkaError, Target};
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::describe_transactions_response::TransactionState;
use strom_kafka_codec::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ListTransactionsRequest,
};

use crate::app::App;
use crate::error::{ApiError, Json};
use crate::listing::{Listing, Page};
use crate::query::Query;
use crate::user::User;

/// The states in which a transaction holds back the last stable offset.
const OPEN_STATES: [&str; 3] = ["Ongoing", "PrepareCommit", "PrepareAbort"];

#[derive(Serialize)]
pub(super) struct OpenTransaction {
    transactional_id: String,
    state: String,
    producer_id: i64,
    started_ms: i64,
    timeout_ms: i32,
    topics: Vec<TransactionTopic>,
}

#[derive(Serialize)]
struct TransactionTopic {
    topic: String,
    partitions: Vec<i32>,
}

impl OpenTransaction {
    fn of(state: TransactionState) -> Self {
        let topics = state.topics.into_iter().map(|topic| TransactionTopic {
            topic: topic.topic.to_string(),
            partitions: topic.partitions,
        });
        OpenTransaction {
            transactional_id: state.transactional_id.to_string(),
            state: state.transaction_state.to_string(),
            producer_id: state.producer_id,
            started_ms: state.transaction_start_time_ms,
            timeout_ms: state.transaction_timeout_ms,
            topics: topics.collect(),
        }
    }
}

pub(super) async fn list(
    State(app): State<Arc<App>>,
    user: User,
    query: Query,
) -> Result<Json<Page<OpenTransaction>>, ApiError> {
    let listing = Listing::of(&query)?;
    let order = listing.order::<OpenTransaction>(&[
        ("started_ms", |a, b| a.started_ms.cmp(&b.started_ms)),
        ("transactional_id", |a, b| {
            a.transactional_id.cmp(&b.transactional_id)
        }),
    ])?;
    let client = &user.session.client;
    let brokers = active_brokers(&describe_cluster(client).await?);
    let states = try_join_all(brokers.into_iter().map(|broker| open_at(client, broker))).await?;
    let mut open: Vec<OpenTransaction> = states.into_iter().flatten().map(OpenTransaction::of).collect();
    open.retain(|one| {
        listing.matches(&one.transactional_id) || one.topics.iter().any(|topic| listing.matches(&topic.topic))
    });
    // A gateway that answers for several brokers lists the transactions of all.
    open.sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
    open.dedup_by(|a, b| a.transactional_id == b.transactional_id);
    Ok(Json(listing.page(open, order, app.clock.wall().0)))
}

/// The open transactions that a broker coordinates.
async fn open_at(client: &Client, broker: i32) -> Result<Vec<TransactionState>, KafkaError> {
    let filter = ListTransactionsRequest {
        state_filters: OPEN_STATES.map(ByteStr::from_static).into(),
        ..Default::default()
    };
    let listed = client.list_transactions(broker, &filter).await?;
    if listed.is_empty() {
        return Ok(Vec::new());
    }
    let request = DescribeTransactionsRequest {
        transactional_ids: listed
            .into_iter()
            .map(|one| one.transactional_id.into())
            .collect(),
    };
    let subject = format!("describing the transactions of broker {broker}");
    let response: DescribeTransactionsResponse = client
        .request(Target::Broker(broker), &subject, |_, _| request.clone(), |_| None)
        .await?;
    // Transactions may have ended since they were listed, or moved to another coordinator.
    let mut states = response.transaction_states;
    states.retain(|state| state.error_code == 0 && OPEN_STATES.contains(&state.transaction_state.as_str()));
    Ok(states)
}
