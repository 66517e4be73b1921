//! `kafka-reassign-partitions`: moves replicas as a JSON file describes, and proposes such files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::{ArgGroup, Args};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use strom_kafka_codec::messages::describe_cluster_response::DescribeClusterBroker;

use crate::changes::reassign::Throttle;
use crate::exit::Error;
use crate::kafka::{Client, KafkaError, TopicPartition};
use crate::output::{Block, Output, joined};
use crate::text_file;
use crate::verbs::broker::{describe_cluster, registered};

#[derive(Args, Clone, Debug)]
#[command(group = ArgGroup::new("action").required(true).args(["generate", "execute", "verify", "cancel", "list"]))]
pub(super) struct Reassign {
    /// Propose an assignment of the topics to the brokers in --broker-list
    #[arg(long, requires_all = ["topics_to_move_json_file", "broker_list"])]
    generate: bool,
    #[arg(long, requires = "reassignment_json_file")]
    execute: bool,
    /// Show the progress, and remove the throttle once all moves have completed
    #[arg(long, requires = "reassignment_json_file")]
    verify: bool,
    #[arg(long, requires = "reassignment_json_file")]
    cancel: bool,
    #[arg(long)]
    list: bool,
    /// {"version":1,"partitions":[{"topic":"foo","partition":1,"replicas":[1,2,3]}]}
    #[arg(long, value_name = "FILE")]
    reassignment_json_file: Option<PathBuf>,
    /// {"version":1,"topics":[{"topic":"foo"}]}
    #[arg(long, value_name = "FILE")]
    topics_to_move_json_file: Option<PathBuf>,
    #[arg(long, value_name = "ID,ID", value_delimiter = ',')]
    broker_list: Vec<i32>,
    #[arg(long)]
    disable_rack_aware: bool,
    /// Bytes per second that each broker may send and receive for the moves
    #[arg(long, value_name = "BYTES", default_value_t = -1, allow_negative_numbers = true)]
    throttle: i64,
    /// Start although other partitions are moving
    #[arg(long)]
    additional: bool,
    #[arg(long)]
    preserve_throttles: bool,
}

#[derive(Deserialize)]
struct Topics {
    topics: Vec<Topic>,
}

#[derive(Deserialize)]
struct Topic {
    topic: String,
}

#[derive(Debug, Deserialize, Serialize)]
struct Assignment {
    version: i32,
    partitions: Vec<PartitionAssignment>,
}

#[derive(Debug, Deserialize, Serialize)]
struct PartitionAssignment {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    #[serde(default)]
    log_dirs: Vec<String>,
}

impl PartitionAssignment {
    fn new(key: &TopicPartition, replicas: Vec<i32>) -> Self {
        Self {
            topic: key.topic.to_string(),
            partition: key.partition,
            log_dirs: vec!["any".to_owned(); replicas.len()],
            replicas,
        }
    }

    fn key(&self) -> TopicPartition {
        TopicPartition::new(&self.topic, self.partition)
    }
}

impl Assignment {
    fn of(partitions: impl Iterator<Item = PartitionAssignment>) -> Self {
        Self {
            version: 1,
            partitions: partitions.collect(),
        }
    }

    fn json(&self) -> Result<String, Error> {
        serde_json::to_string(self).map_err(|error| Error::Output(error.into()))
    }
}

type Replicas = BTreeMap<TopicPartition, Vec<i32>>;

fn failed(message: impl Into<String>) -> Error {
    Error::Failed {
        message: message.into(),
        hint: None,
    }
}

fn read<T: DeserializeOwned>(path: Option<&PathBuf>) -> Result<T, Error> {
    let path = path.ok_or_else(|| Error::Usage("the JSON file is missing".to_owned()))?;
    let text = text_file::read(path, "the JSON file")?;
    serde_json::from_str(&text).map_err(|error| {
        Error::Usage(format!(
            "{}: {}",
            path.display(),
            text_file::json_error(&text, &error)
        ))
    })
}

async fn replicas(client: &Client, topics: BTreeSet<String>) -> Result<Replicas, KafkaError> {
    let names: Vec<String> = topics.into_iter().collect();
    let present = client.existing_topics(&names).await?;
    let of_topic = present.iter().flat_map(|topic| {
        let replicas = topic.partitions.values().map(|view| view.replicas.clone());
        topic.keys().zip(replicas)
    });
    Ok(of_topic.collect())
}

/// The brokers in an order that alternates between racks.
fn interleaved(brokers: &[&DescribeClusterBroker], by_rack: bool) -> Vec<i32> {
    let mut racks: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for broker in brokers {
        let rack = broker.rack.as_ref().filter(|_| by_rack);
        let rack = rack.map_or("", |rack| rack.as_str());
        racks.entry(rack).or_default().push(broker.broker_id);
    }
    let longest = racks.values().map(Vec::len).max().unwrap_or(0);
    let nth = |n: usize| racks.values().filter_map(move |ids| ids.get(n).copied());
    (0..longest).flat_map(nth).collect()
}

impl Reassign {
    pub(super) async fn run(&self, client: &Client, output: &mut Output) -> Result<(), Error> {
        let text = if self.generate {
            self.propose(client).await?
        } else if self.execute {
            self.begin(client).await?
        } else if self.verify {
            self.follow(client).await?
        } else if self.cancel {
            self.stop(client).await?
        } else {
            list(client).await?
        };
        for line in text.lines() {
            output.block(Block::Line(line.to_owned()))?;
        }
        output.flush()
    }

    async fn propose(&self, client: &Client) -> Result<String, Error> {
        let asked: Topics = read(self.topics_to_move_json_file.as_ref())?;
        let now = replicas(
            client,
            asked.topics.into_iter().map(|topic| topic.topic).collect(),
        )
        .await?;
        let described = describe_cluster(client).await?.brokers;
        let mut chosen: Vec<_> = described
            .iter()
            .filter(|broker| self.broker_list.contains(&broker.broker_id))
            .collect();
        chosen.sort_by_key(|broker| broker.broker_id);
        let ring = interleaved(&chosen, !self.disable_rack_aware);
        let mut proposed = Vec::new();
        for (at, (key, before)) in now.iter().enumerate() {
            if before.len() > ring.len() {
                return Err(failed(format!(
                    "Replication factor: {} larger than available brokers: {}",
                    before.len(),
                    ring.len()
                )));
            }
            let turn = ring.iter().cycle().skip(at % ring.len().max(1));
            proposed.push(PartitionAssignment::new(
                key,
                turn.take(before.len()).copied().collect(),
            ));
        }
        let current = now
            .into_iter()
            .map(|(key, ids)| PartitionAssignment::new(&key, ids));
        Ok(format!(
            "Current partition replica assignment\n{}\n\nProposed partition reassignment configuration\n{}",
            Assignment::of(current).json()?,
            Assignment::of(proposed.into_iter()).json()?
        ))
    }

    async fn begin(&self, client: &Client) -> Result<String, Error> {
        let wanted: Assignment = read(self.reassignment_json_file.as_ref())?;
        if !self.additional && !client.reassignments().await?.is_empty() {
            return Err(failed(
                "Cannot execute because there is an existing partition assignment.  Use --additional to override this.",
            ));
        }
        let known = registered(client).await?;
        let ids = wanted.partitions.iter().flat_map(|partition| &partition.replicas);
        if let Some(id) = ids.clone().find(|id| !known.contains(id)) {
            return Err(failed(format!("Unknown broker id {id}")));
        }
        let mut dirs = wanted.partitions.iter().flat_map(|partition| &partition.log_dirs);
        if dirs.any(|dir| dir != "any") {
            return Err(Error::failed(
                "log_dirs other than \"any\" are not supported here",
                "strom broker move-replicas moves replicas between the log directories of a broker",
            ));
        }
        let now = replicas(
            client,
            wanted.partitions.iter().map(|one| one.topic.clone()).collect(),
        )
        .await?;
        let mut before = Vec::new();
        for key in wanted.partitions.iter().map(PartitionAssignment::key) {
            let ids = now
                .get(&key)
                .ok_or_else(|| failed(format!("There is no partition {key}")))?;
            before.push(PartitionAssignment::new(&key, ids.clone()));
        }
        let mut text = format!(
            "Current partition replica assignment\n\n{}\n\nSave this to use as the --reassignment-json-file option during rollback\n",
            Assignment::of(before.into_iter()).json()?
        );
        if let Ok(rate @ 1..) = usize::try_from(self.throttle) {
            let mut throttle = Throttle::begin(client, known, rate).await?;
            for partition in &wanted.partitions {
                throttle.cover(client, partition.topic.as_str()).await?;
            }
            text += "Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed.\n";
            text += &format!("The inter-broker throttle limit was set to {rate} B/s\n");
        }
        let targets: Vec<_> = wanted
            .partitions
            .into_iter()
            .map(|one| (one.key(), one.replicas))
            .collect();
        if let Some((_, refused)) = client.reassign(&targets).await?.into_iter().next() {
            return Err(refused.into());
        }
        let keys: Vec<&TopicPartition> = targets.iter().map(|(key, _)| key).collect();
        let more = if keys.len() == 1 { "" } else { "s" };
        Ok(text
            + &format!(
                "Successfully started partition reassignment{more} for {}",
                joined(&keys)
            ))
    }

    async fn follow(&self, client: &Client) -> Result<String, Error> {
        let wanted: Assignment = read(self.reassignment_json_file.as_ref())?;
        let moving = client.reassignments().await?;
        let now = replicas(
            client,
            wanted.partitions.iter().map(|one| one.topic.clone()).collect(),
        )
        .await?;
        let mut text = "Status of partition reassignment:\n".to_owned();
        let mut is_moving = false;
        for partition in &wanted.partitions {
            let key = partition.key();
            text += &if moving.contains_key(&key) {
                is_moving = true;
                format!("Reassignment of partition {key} is still in progress.\n")
            } else if now.get(&key) == Some(&partition.replicas) {
                format!("Reassignment of partition {key} is completed.\n")
            } else {
                let ids = now.get(&key).map(|ids| joined(ids)).unwrap_or_default();
                let target = joined(&partition.replicas);
                format!(
                    "There is no active reassignment of partition {key}, but replica set is {ids} rather than {target}.\n"
                )
            };
        }
        if !is_moving && moving.is_empty() && !self.preserve_throttles {
            text += &unthrottle(client).await?;
        }
        Ok(text)
    }

    async fn stop(&self, client: &Client) -> Result<String, Error> {
        let wanted: Assignment = read(self.reassignment_json_file.as_ref())?;
        let moving = client.reassignments().await?;
        let mut keys: Vec<_> = wanted.partitions.iter().map(PartitionAssignment::key).collect();
        keys.retain(|key| moving.contains_key(key));
        if keys.is_empty() {
            return Ok("None of the specified partition reassignments are active.".to_owned());
        }
        if let Some((_, refused)) = client.cancel_reassignments(&keys).await?.into_iter().next() {
            return Err(refused.into());
        }
        let text = format!(
            "Successfully cancelled partition reassignments for: {}\n",
            joined(&keys)
        );
        match self.preserve_throttles {
            true => Ok(text),
            false => Ok(text + &unthrottle(client).await?),
        }
    }
}

async fn list(client: &Client) -> Result<String, Error> {
    let moving = client.reassignments().await?;
    if moving.is_empty() {
        return Ok("No partition reassignments found.".to_owned());
    }
    let mut text = "Current partition reassignments:\n".to_owned();
    for (key, to) in moving {
        let all: Vec<i32> = to.target.iter().chain(&to.removing).copied().collect();
        text += &format!("{key}: replicas: {}.", joined(&all));
        for (what, ids) in [("adding", &to.adding), ("removing", &to.removing)] {
            if !ids.is_empty() {
                text += &format!(" {what}: {}.", joined(ids));
            }
        }
        text.push('\n');
    }
    Ok(text)
}

async fn unthrottle(client: &Client) -> Result<String, Error> {
    let brokers = registered(client).await?;
    let named = joined(&brokers.iter().copied().collect::<Vec<_>>());
    Throttle::left_behind(client, brokers).await?.end(client).await?;
    Ok(format!(
        "\nClearing broker-level throttles on brokers {named}\nClearing topic-level throttles\n"
    ))
}
