//! Quotas of users, clients and IP addresses.

use strom_kafka_client::admin::quotas::{CLIENT_ID, IP, USER};
use strom_kafka_client::admin::units::QuotaValue;

use super::values::whole_number;
use super::{Declarations, Limits};
use crate::error::Error;
use crate::fields::{Field, Fields};

/// The names in Strimzi and in Kafka.
pub(crate) const OF_CLIENTS: [(&str, &str); 4] = [
    ("producerByteRate", "producer_byte_rate"),
    ("consumerByteRate", "consumer_byte_rate"),
    ("requestPercentage", "request_percentage"),
    ("controllerMutationRate", "controller_mutation_rate"),
];
pub(crate) const OF_ADDRESSES: [(&str, &str); 1] = [("connectionCreationRate", "connection_creation_rate")];

/// The fields that select clients, and Kafka's names for them.
pub(crate) const PARTS: [(&str, &str); 3] = [("clientId", CLIENT_ID), ("ip", IP), ("user", USER)];
/// Selects all clients without a quota of their own.
const DEFAULT: &str = "<default>";

/// The text for the name of a user or client. A client can be named `<default>`, too, which is written `\<default>`.
pub(crate) fn escaped(name: Option<&str>) -> String {
    match name {
        None => DEFAULT.to_owned(),
        Some(name) if name.trim_start_matches('\\') == DEFAULT => format!("\\{name}"),
        Some(name) => name.to_owned(),
    }
}

fn unescaped(text: &str) -> Option<&str> {
    match text.trim_start_matches('\\') == DEFAULT {
        true => text.strip_prefix('\\'),
        false => Some(text),
    }
}

pub(super) fn add(declared: &mut Declarations, resource: &Fields<'_>) -> Result<(), Error> {
    let spec = resource
        .require("spec")?
        .fields(&["user", "clientId", "ip", "quotas"])?;
    let mut entity = Vec::new();
    for (field, kind) in PARTS {
        if let Some(name) = spec.text(field)? {
            entity.push((kind.to_owned(), unescaped(name).map(str::to_owned)));
        }
    }
    let is_address = entity.iter().any(|(kind, _)| kind == IP);
    if entity.is_empty() || (is_address && entity.len() > 1) {
        let what = format!(
            "no client selected: set user, clientId, or both, or ip; {DEFAULT} selects all clients without a quota"
        );
        return Err(spec.location.wrong(what));
    }
    let quotas = spec.require("quotas")?;
    let limits = limits(quotas, is_address)?;
    declared.add_limits(entity, &quotas.location(), limits)
}

pub(super) fn limits(field: Field<'_>, is_address: bool) -> Result<Limits, Error> {
    let known = if is_address {
        &OF_ADDRESSES[..]
    } else {
        &OF_CLIENTS[..]
    };
    let names: Vec<&'static str> = known.iter().map(|(name, _)| *name).collect();
    let mut limits = Limits::new();
    for (name, field) in field.fields(&names)?.iter() {
        let value = match whole_number(field.text()?) {
            Some(number) => number as f64,
            None => field.parsed::<QuotaValue>()?.0,
        };
        if value < 0.0 {
            return Err(field.location().wrong("expected a number of at least 0"));
        }
        let in_kafka = known.iter().find(|(known, _)| *known == name);
        limits.extend(in_kafka.map(|(_, key)| ((*key).to_owned(), value)));
    }
    Ok(limits)
}
