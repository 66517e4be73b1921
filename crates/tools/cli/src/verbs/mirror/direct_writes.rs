//! Finds producers that write to the source cluster directly. A promoted topic would lack their later records.

use std::collections::BTreeSet;
use std::time::Duration;

use strom_kafka_codec::messages::describe_mirrors_response::MirrorTopic;
use strom_operations::mirror_status::{not_observed, written_directly};
use strom_operations::partition_names::named;
use strom_types::ProducerId;

use super::source::SourceCluster;
use crate::exit::Error;
use crate::kafka::{Client, KafkaError};

/// A promotion does not wait longer for the list of producers.
const LISTING_TIMEOUT: Duration = Duration::from_secs(5);

/// Fails if a leader has seen a direct write in the last minute.
pub(super) fn check_none_seen(topics: &[MirrorTopic]) -> Result<(), Error> {
    let written = written_directly(topics);
    match written.is_empty() {
        true => Ok(()),
        false => Err(Error::failed(
            format!(
                "producers wrote to the source cluster directly in the last minute: {}",
                named(&written)
            ),
            "move or stop the producers there, and wait a minute; or add --force",
        )),
    }
}

/// Also fails if a leader may have missed one.
pub(super) fn check_quiet(topics: &[MirrorTopic]) -> Result<(), Error> {
    check_none_seen(topics)?;
    let unknown = not_observed(topics);
    match unknown.is_empty() {
        true => Ok(()),
        false => Err(Error::failed(
            format!(
                "it is not known yet whether producers still use the source cluster: {}",
                named(&unknown)
            ),
            "each leader must observe the source cluster for a whole minute. Try again, or add --force",
        )),
    }
}

/// `is_forwarded` is whether the mirror writes to the partition for Strom's clients. They keep their producer ids,
/// which are never in Kafka's range.
pub(super) fn is_direct(producer: ProducerId, is_forwarded: bool) -> bool {
    !producer.is_of_reverse_copy() && (!is_forwarded || producer.may_collide())
}

/// A warning about the producers that the source still knows. One that writes rarely may still be running.
pub(super) async fn known_producers(
    source: &SourceCluster,
    here: &Client,
    mirror: &str,
    topics: &[MirrorTopic],
    is_forwarded: bool,
) -> Option<String> {
    let names: Vec<String> = topics.iter().map(|topic| topic.topic.to_string()).collect();
    let listing = Box::pin(async {
        source.verify(mirror, here).await?;
        Ok::<_, Error>(list_producers(source, &names, is_forwarded).await?)
    });
    let failure = match tokio::time::timeout(LISTING_TIMEOUT, listing).await {
        Ok(Ok(producers)) if producers.is_empty() => return None,
        Ok(Ok(producers)) => {
            return Some(format!(
                "check that these producers have stopped, because the source cluster still knows them: {}",
                named(&producers)
            ));
        }
        Ok(Err(error)) => error.to_string(),
        Err(_) => "it does not answer".to_owned(),
    };
    Some(format!(
        "cannot list the producers of the source cluster: {failure}"
    ))
}

async fn list_producers(
    source: &SourceCluster,
    topics: &[String],
    is_forwarded: bool,
) -> Result<Vec<String>, KafkaError> {
    let views = source.client.existing_topics(topics).await?;
    let transactions = source.transactions().await?;
    let producers = source.producers(&views, &transactions).await?.into_iter();
    let direct = producers.filter(|one| is_direct(ProducerId(one.state.producer_id), is_forwarded));
    Ok(Vec::from_iter(BTreeSet::from_iter(direct.map(|one| one.name))))
}
