//! `strom txn describe`: shows the state and the partitions of transactions.

use clap::Args;
use serde::Serialize;
use strom_kafka_codec::messages::describe_transactions_response::TransactionState;

use crate::datetime::rfc3339;
use crate::exit::Error;
use crate::kafka::Client;
use crate::output::{Block, Output, Table, View, joined};

/// Show the state, the producer, the start time and the partitions of transactions
#[derive(Args, Clone, Debug)]
#[group(required = true, multiple = true)]
pub(crate) struct DescribeArgs {
    /// Transactional ids
    #[arg(value_name = "ID")]
    ids: Vec<String>,
    /// Transactional id, as an option like in Kafka's tool
    #[arg(long = "transactional-id", value_name = "ID")]
    transactional_ids: Vec<String>,
}

#[derive(Debug, Serialize)]
struct TransactionDescription {
    transactional_id: String,
    state: String,
    producer_id: i64,
    producer_epoch: i16,
    timeout_ms: i32,
    /// Null if no transaction was started.
    start_time_ms: Option<i64>,
    /// While a transaction completes, these are the partitions that have no marker yet.
    partitions: Vec<String>,
}

#[derive(Serialize)]
#[serde(transparent)]
struct Descriptions(Vec<TransactionDescription>);

impl View for Descriptions {
    fn blocks(&self) -> Vec<Block> {
        let row = |described: &TransactionDescription| {
            vec![
                described.transactional_id.clone(),
                described.state.clone(),
                described.producer_id.to_string(),
                described.producer_epoch.to_string(),
                format!("{} ms", described.timeout_ms),
                rfc3339(described.start_time_ms.unwrap_or(-1)),
                joined(&described.partitions),
            ]
        };
        vec![Block::Table(
            Table::new(
                &[
                    "TRANSACTIONAL ID",
                    "STATE",
                    "PRODUCER",
                    "EPOCH",
                    "TIMEOUT",
                    "BEGAN",
                    "PARTITIONS",
                ],
                self.0.iter().map(row).collect(),
            )
            .optional(&["TIMEOUT", "EPOCH"]),
        )]
    }
}

pub(super) async fn run(args: &DescribeArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let mut described = Vec::new();
    for id in args.ids.iter().chain(&args.transactional_ids) {
        described.push(describe(&client.describe_transaction(id).await?));
    }
    output.show(&Descriptions(described))
}

fn describe(state: &TransactionState) -> TransactionDescription {
    let partitions = state.topics.iter().flat_map(|topic| {
        let name = move |partition: &i32| format!("{}-{partition}", topic.topic);
        topic.partitions.iter().map(name)
    });
    TransactionDescription {
        partitions: partitions.collect(),
        transactional_id: state.transactional_id.to_string(),
        state: state.transaction_state.to_string(),
        producer_id: state.producer_id,
        producer_epoch: state.producer_epoch,
        timeout_ms: state.transaction_timeout_ms,
        start_time_ms: Some(state.transaction_start_time_ms).filter(|at| *at >= 0),
    }
}
