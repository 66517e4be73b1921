//! Tests the outcomes of messages in transactions, the last stable offset, and the list of open transactions.

use axum::http::StatusCode;
use bytes::Bytes;
use serde_json::{Value, json};
use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use strom_kafka_codec::messages::describe_transactions_response::{TopicData, TransactionState};
use strom_kafka_codec::messages::fetch_response::{
    AbortedTransaction, FetchableTopicResponse, PartitionData,
};
use strom_kafka_codec::messages::*;
use strom_records::{BatchBuilder, ControlMarker, MarkerKind, NewRecord};
use strom_types::{ProducerEpoch, ProducerId};

use super::fake_broker::{Answer, Call, FakeBroker};
use super::fake_cluster::{Records, answer};
use super::{Browser, config};

/// The producer of each batch of `orders-0`, and the kind of markers. Producer -1 has no transactions.
const LOG: [(i64, Option<MarkerKind>); 8] = [
    (1, None),
    (1, Some(MarkerKind::Abort)),
    (-1, None),
    (1, None),
    (1, Some(MarkerKind::Commit)),
    (2, None),
    (1, None),
    (1, Some(MarkerKind::Abort)),
];
/// Where the open transaction of producer 2 begins.
const LAST_STABLE: usize = 5;

fn batch(offset: i64) -> Bytes {
    let (producer, kind) = LOG[usize::try_from(offset).unwrap()];
    let (id, epoch) = (ProducerId(producer), ProducerEpoch(0));
    let built = match kind {
        Some(kind) => ControlMarker {
            kind,
            coordinator_epoch: 0,
        }
        .build(id, epoch, offset)
        .unwrap(),
        None => {
            let mut builder = BatchBuilder::new()
                .transactional(producer >= 0)
                .producer(id, epoch, 0);
            builder
                .push(&NewRecord {
                    timestamp: offset,
                    ..Default::default()
                })
                .unwrap();
            builder.build().unwrap()
        }
    };
    [&offset.to_be_bytes()[..], &built[8..]].concat().into()
}

/// Returns two batches at most, so that readers need several requests.
fn fetch(request: &FetchRequest) -> FetchResponse {
    let read_committed = request.isolation_level == 1;
    let from = request.topics[0].partitions[0].fetch_offset;
    let end = if read_committed { LAST_STABLE } else { LOG.len() };
    let batches: Vec<Bytes> = (from..i64::try_from(end).unwrap()).take(2).map(batch).collect();
    let aborted = AbortedTransaction {
        producer_id: 1,
        first_offset: 0,
    };
    FetchResponse {
        responses: vec![FetchableTopicResponse {
            topic: "orders".into(),
            partitions: vec![PartitionData {
                records: Some(batches.concat().into()),
                aborted_transactions: (read_committed && from <= 1).then(|| vec![aborted]),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn producers() -> DescribeProducersResponse {
    let producer = |producer_id, current_txn_start_offset| ProducerState {
        producer_id,
        current_txn_start_offset,
        ..Default::default()
    };
    DescribeProducersResponse {
        topics: vec![TopicResponse {
            name: "orders".into(),
            partitions: vec![PartitionResponse {
                active_producers: vec![producer(1, -1), producer(2, 5)],
                ..Default::default()
            }],
        }],
        ..Default::default()
    }
}

fn script(call: &Call) -> Answer {
    let listed = |id: &'static str| list_transactions_response::TransactionState {
        transactional_id: id.into(),
        producer_id: 2,
        transaction_state: "Ongoing".into(),
    };
    let described = |id: &'static str, state: &'static str| TransactionState {
        transactional_id: id.into(),
        transaction_state: state.into(),
        transaction_timeout_ms: 60_000,
        transaction_start_time_ms: 1000,
        producer_id: 2,
        topics: vec![TopicData {
            topic: "orders".into(),
            partitions: vec![0],
        }],
        ..Default::default()
    };
    match call.key {
        ApiKey::Fetch => call.reply(&fetch(&call.read())),
        ApiKey::ListOffsets => {
            let read_committed = call.read::<ListOffsetsRequest>().isolation_level == 1;
            let end = if read_committed { LAST_STABLE } else { LOG.len() };
            answer(&Records::from([(0, vec![(0, &b""[..], &b""[..]); end])]), call)
        }
        ApiKey::DescribeProducers => call.reply(&producers()),
        ApiKey::ListTransactions => call.reply(&ListTransactionsResponse {
            transaction_states: vec![listed("refunds"), listed("ended")],
            ..Default::default()
        }),
        ApiKey::DescribeTransactions => call.reply(&DescribeTransactionsResponse {
            transaction_states: vec![
                described("refunds", "Ongoing"),
                described("ended", "CompleteCommit"),
            ],
            ..Default::default()
        }),
        _ => answer(&Records::new(), call),
    }
}

fn outcomes(found: &Value) -> Value {
    let messages = found["messages"].as_array().unwrap().iter();
    messages
        .map(|message| json!([message["offset"], message["transaction"]]))
        .collect()
}

#[tokio::test]
async fn messages_show_the_outcome_of_their_transaction() {
    let broker = FakeBroker::start(script).await;
    let mut browser = Browser::open(config(&broker.address));
    let path = "/api/topics/orders/messages";
    let (_, all) = browser.get(&format!("{path}?order=oldest")).await;
    assert_eq!(
        outcomes(&all),
        json!([
            [0, "aborted"],
            [2, null],
            [3, "committed"],
            [5, "open"],
            [6, "unknown"]
        ])
    );
    let (_, committed) = browser.get(&format!("{path}?isolation=read_committed")).await;
    assert_eq!(outcomes(&committed), json!([[3, "committed"], [2, null]]));
    assert_eq!(committed["end"], true);
    assert_eq!(
        browser.get(&format!("{path}/0/0")).await.1["transaction"],
        "aborted"
    );
    let (status, _) = browser.get(&format!("{path}?isolation=serializable")).await;
    assert_eq!(status, StatusCode::BAD_REQUEST);
}

#[tokio::test]
async fn open_transactions_are_listed_and_hold_back_the_last_stable_offset() {
    let broker = FakeBroker::start(script).await;
    let mut browser = Browser::open(config(&broker.address));
    let (_, partitions) = browser.get("/api/topics/orders/partitions").await;
    let first = &partitions["items"][0];
    assert_eq!((&first["last_stable"], &first["end"]), (&json!(5), &json!(8)));
    let (_, open) = browser.get("/api/transactions").await;
    assert_eq!(
        open["items"],
        json!([{"transactional_id": "refunds", "state": "Ongoing", "producer_id": 2, "started_ms": 1000,
            "timeout_ms": 60_000, "topics": [{"topic": "orders", "partitions": [0]}]}])
    );
    for (search, total) in [("refund", 1), ("orders", 1), ("billing", 0)] {
        let (_, found) = browser.get(&format!("/api/transactions?search={search}")).await;
        assert_eq!(found["total"], total, "{search}");
    }
}
