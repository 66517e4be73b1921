//! Splits a request by broker, and merges the replies in the order of the request.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;

use strom_grpc_client::CallError;
use strom_metadata::Image;
use strom_proto::convert::partition_key;
use strom_proto::v1::PartitionKey;
use strom_security::acl::Operation;
use strom_types::{BrokerId, ErrorCode, TopicIdPartition};

use super::Call;
use super::concurrent::join_all;
use crate::brokers::Broker;

/// Sends each broker its items in one request, to all brokers at the same time. `send` returns one answer for each
/// item, in order. `failed` maps a failed call to an error code. The result has the order of `requested`.
pub(super) async fn fan_out<W, A, F, Fut>(
    requested: Vec<Result<(Broker, W), ErrorCode>>,
    failed: fn(&CallError) -> ErrorCode,
    send: F,
) -> Vec<Result<A, ErrorCode>>
where
    A: Send,
    F: Fn(Broker, Vec<W>) -> Fut,
    Fut: Future<Output = Result<Vec<A>, CallError>> + Send,
{
    // The code for items that a broker's reply leaves out: their result is unknown.
    let unknown = failed(&CallError::Indeterminate {
        target: "broker".into(),
        reason: "missing in the reply".into(),
    });
    let mut answers = Vec::with_capacity(requested.len());
    let mut items = Vec::with_capacity(requested.len());
    // The map has indexes instead of items, so that it is compiled once.
    let mut by_broker: BTreeMap<BrokerId, (Broker, Vec<usize>)> = BTreeMap::new();
    for (index, want) in requested.into_iter().enumerate() {
        match want {
            Ok((broker, item)) => {
                let (_, indexes) = by_broker.entry(broker.id).or_insert((broker, Vec::new()));
                indexes.push(index);
                items.push(Some(item));
                answers.push(Err(unknown));
            }
            Err(code) => {
                items.push(None);
                answers.push(Err(code));
            }
        }
    }
    let asked = by_broker.into_values().map(|(broker, indexes)| {
        let own = indexes.iter().filter_map(|index| items.get_mut(*index)?.take());
        let reply = send(broker, own.collect());
        async move { (indexes, reply.await) }
    });
    for (indexes, reply) in join_all(asked).await {
        match reply {
            Ok(list) => {
                for (index, answer) in indexes.into_iter().zip(list) {
                    set_answer(&mut answers, index, Ok(answer));
                }
            }
            Err(error) => {
                let code = failed(&error);
                indexes
                    .into_iter()
                    .for_each(|index| set_answer(&mut answers, index, Err(code)));
            }
        }
    }
    answers
}

fn set_answer<A>(answers: &mut [Result<A, ErrorCode>], index: usize, answer: Result<A, ErrorCode>) {
    if let Some(slot) = answers.get_mut(index) {
        *slot = answer;
    }
}

/// Finds the leaders of the partitions in one request.
pub(super) struct Leaders<'a> {
    call: &'a Call,
    image: &'a Image,
    /// The permission that the topics require. `None` = the request has been checked already.
    operation: Option<Operation>,
    named: BTreeSet<TopicIdPartition>,
}

impl<'a> Leaders<'a> {
    pub(super) fn new(call: &'a Call, image: &'a Image, operation: impl Into<Option<Operation>>) -> Self {
        Leaders {
            call,
            image,
            operation: operation.into(),
            named: BTreeSet::new(),
        }
    }

    /// Returns the leader and the internal key of a partition. A partition that is named twice gets INVALID_REQUEST,
    /// which bounds the size of the reply.
    pub(super) fn find(&mut self, topic: &str, partition: i32) -> Result<(Broker, PartitionKey), ErrorCode> {
        let topic = match self.operation {
            Some(operation) => self.call.topic_by_name(self.image, topic, operation)?,
            None => self
                .image
                .topic_by_name(topic)
                .ok_or(ErrorCode::UnknownTopicOrPartition)?,
        };
        let state = topic
            .partitions
            .get(&partition)
            .ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let key = TopicIdPartition::new(topic.id, partition);
        if !self.named.insert(key) {
            return Err(ErrorCode::InvalidRequest);
        }
        let broker = self.call.gateway.brokers().leader(self.image, state)?;
        Ok((broker, partition_key(key)))
    }
}
