//! Prints effects for the scenario files.

use strom_transactions::{Effect, Partitions, Producer, Record, Reply, TransactionVersion};
use strom_types::ErrorCode;

pub(crate) fn print_partitions(partitions: &Partitions) -> String {
    let topics = partitions.topics();
    let names = topics.flat_map(|(topic, partitions)| partitions.iter().map(move |p| format!("{topic}:{p}")));
    format!("[{}]", names.collect::<Vec<_>>().join(" "))
}

fn print_producer(answer: &Result<Producer, ErrorCode>) -> String {
    answer.map_or_else(|error| error.to_string(), |producer| producer.to_string())
}

pub(crate) fn print_reply(reply: &Reply) -> String {
    match reply {
        Reply::InitProducerId(answer) => format!("init {}", print_producer(answer)),
        Reply::AddPartitionsToTxn(errors) => {
            let names: Vec<&str> = errors.iter().map(|error| error.name()).collect();
            format!("add {}", names.join(" "))
        }
        Reply::AddOffsetsToTxn(error) => format!("offsets {error}"),
        Reply::EndTxn(answer) => format!("end {}", print_producer(answer)),
    }
}

pub(crate) fn print_record(record: &Record) -> String {
    match record {
        Record::Tombstone { transactional_id } => format!("{transactional_id} gone"),
        Record::Transaction {
            transactional_id,
            value,
        } => {
            let mut text = format!("{transactional_id} {} {}", value.state, value.producer);
            if let Some(previous) = value.previous {
                text += &format!(" was {previous}");
            }
            if let Some(next) = value.next_producer_id {
                text += &format!(" then {next}");
            }
            if !value.partitions.is_empty() {
                text += &format!(" {}", print_partitions(&value.partitions));
            }
            text
        }
    }
}

/// Prints an effect. Replies are printed by the caller, which knows the label of the request.
pub(crate) fn print_effect(effect: &Effect) -> String {
    match effect {
        Effect::Reply { request, reply } => format!("{request:?} <- {}", print_reply(reply)),
        Effect::Append { token, records } => {
            let records: Vec<String> = records.iter().map(print_record).collect();
            format!("append {token}: {}", records.join("; "))
        }
        Effect::WriteMarker(marker) => {
            let verb = if marker.committed { "commit" } else { "abort" };
            let version = match marker.version {
                TransactionVersion::V0 => "",
                TransactionVersion::V2 => " v2",
            };
            format!(
                "marker {}: {verb} {} {} by coordinator epoch {}{version}",
                marker.token.number,
                marker.producer,
                print_partitions(&marker.partitions),
                marker.token.coordinator_epoch
            )
        }
        Effect::AllocateProducerIds { count } => format!("needs {count} producer ids"),
        Effect::Aborting {
            transactional_id,
            producer,
            reason,
        } => format!("aborting {transactional_id} of {producer}: {reason:?}"),
    }
}
