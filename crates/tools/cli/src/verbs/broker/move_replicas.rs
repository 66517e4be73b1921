//! `strom broker move-replicas`: moves replicas to another log directory of their broker.

use std::collections::BTreeMap;

use clap::Args;
use serde::Serialize;
use strom_kafka_codec::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use strom_kafka_codec::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use strom_operations::partition_names::counted;

use crate::args::partition_selection::{Selection, resolve};
use crate::args::{Confirmation, ConnectionArgs};
use crate::changes::outcome::report_failures;
use crate::exit::Error;
use crate::kafka::KafkaError;
use crate::output::{Block, Output, View, or_dash};

#[derive(Args, Clone, Debug)]
pub struct MoveReplicasArgs {
    /// Topic, or some of its partitions: orders, orders:0,2
    #[arg(value_name = "TOPIC[:P,P]", required = true)]
    topics: Vec<Selection>,
    /// Id of the broker whose replicas to move
    #[arg(long, value_name = "ID")]
    broker: i32,
    /// Log directory to move the replicas to, as `strom broker describe` shows it
    #[arg(long, value_name = "DIR")]
    to: String,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Debug, Serialize)]
struct ReplicaMove {
    topic: String,
    partition: i32,
    error: Option<String>,
}

#[derive(Serialize)]
#[serde(transparent)]
struct ReplicaMoves(Vec<ReplicaMove>);

impl View for ReplicaMoves {
    fn blocks(&self) -> Vec<Block> {
        let row = |moved: &ReplicaMove| {
            vec![
                moved.topic.clone(),
                moved.partition.to_string(),
                or_dash(moved.error.as_ref()),
            ]
        };
        vec![Block::table(
            &["TOPIC", "PARTITION", "ERROR"],
            self.0.iter().map(row).collect(),
        )]
    }
}

pub(super) async fn run(args: &MoveReplicasArgs, output: &mut Output) -> Result<(), Error> {
    args.connect.apply(output);
    let client = args.connect.client();
    let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    let keys = resolve(&args.topics, &client).await?;
    let plan = format!(
        "to move on broker {}: {} to {}",
        args.broker,
        counted(keys.len()),
        args.to
    );
    output.confirm_at_terminal(&plan, args.confirmation.yes)?;
    for key in keys {
        topics
            .entry(key.topic.to_string())
            .or_default()
            .push(key.partition);
    }
    let topics = topics
        .into_iter()
        .map(|(name, partitions)| AlterReplicaLogDirTopic {
            name: name.into(),
            partitions,
        });
    let request = AlterReplicaLogDirsRequest {
        dirs: vec![AlterReplicaLogDir {
            path: args.to.clone().into(),
            topics: topics.collect(),
        }],
    };
    let deadline = client.deadline();
    let connection = client.broker(args.broker, deadline).await?;
    let response: AlterReplicaLogDirsResponse = connection.call(deadline, |_| request.clone()).await?;
    let (mut moved, mut failures) = (Vec::new(), Vec::new());
    for topic in &response.results {
        for partition in &topic.partitions {
            let subject = format!("{}-{}", topic.topic_name.as_str(), partition.partition_index);
            let failure = KafkaError::check(&subject, partition.error_code, None).err();
            moved.push(ReplicaMove {
                topic: topic.topic_name.as_str().to_owned(),
                partition: partition.partition_index,
                error: failure.as_ref().map(ToString::to_string),
            });
            failures.extend(failure);
        }
    }
    let total = moved.len();
    output.show(&ReplicaMoves(moved))?;
    report_failures(total, failures, output)
}
