//! `api/transactions`: the open transactions, as their coordinators report them.

use std::sync::Arc;

use axum::extract::State;
use serde::Serialize;
use strom_kafka_client::admin::cluster::describe_cluster;
use strom_kafka_client::admin::transactions::open_transactions;
use strom_kafka_codec::messages::describe_transactions_response::TransactionState;
use strom_operations::brokers::active_brokers;

use crate::app::App;
use crate::error::{ApiError, Json};
use crate::listing::{Listing, Page};
use crate::query::Query;
use crate::user::User;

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
    let states = open_transactions(client, &brokers, None).await?;
    let mut open: Vec<OpenTransaction> = states.into_iter().map(OpenTransaction::of).collect();
    open.retain(|one| {
        listing.matches(&one.transactional_id) || one.topics.iter().any(|topic| listing.matches(&topic.topic))
    });
    Ok(Json(listing.page(open, order, app.clock.wall().0)))
}
