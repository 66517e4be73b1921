//! Supports `host.name`, `port` and their `advertised.` variants, which configured listeners before Kafka 3.0 and are
//! still in many files.

use super::Assignment;
use crate::host_port::HostPort;

const LISTENERS: &str = "listeners";
/// Kafka's default: port 9092 on all addresses.
const DEFAULT: HostPort = HostPort {
    host: String::new(),
    port: 9092,
};

const BOUND: [&str; 2] = ["host.name", "port"];
const ADVERTISED: [&str; 2] = ["advertised.host.name", "advertised.port"];

pub(super) fn is_part(key: &str) -> bool {
    BOUND.contains(&key) || ADVERTISED.contains(&key)
}

/// Returns the address in the role's own listener.
pub(super) fn preset(presets: &[(String, String)]) -> Option<HostPort> {
    let (_, listener) = presets.iter().find(|(key, _)| key == LISTENERS)?;
    listener.split_once("://")?.1.parse().ok()
}

/// Converts the parts to `listeners` and `advertised.listeners`, unless these are set. They take precedence, like in
/// Kafka.
pub(super) fn join(set: &mut Vec<Assignment>, preset: Option<HostPort>) {
    let preset = preset.filter(|_| !is_set(set, LISTENERS)).unwrap_or(DEFAULT);
    let found = [(LISTENERS, BOUND), ("advertised.listeners", ADVERTISED)];
    let found = found.map(|(key, parts)| (key, parts, address(set, parts, &preset)));
    for (key, parts, address) in found {
        let Some((address, place)) = address.filter(|_| !is_set(set, key)) else {
            continue;
        };
        set.retain(|assignment| !parts.contains(&assignment.key.as_str()));
        let value = format!("PLAINTEXT://{address}");
        set.push(Assignment::of_kafka(key.to_owned(), value, place));
    }
}

fn is_set(set: &[Assignment], key: &str) -> bool {
    set.iter()
        .any(|assignment| assignment.key == key && !assignment.value.is_empty())
}

/// Returns the address and the sources of its parts, if one of `parts` is set. Missing parts of an advertised address
/// come from the bound address, and those of the bound address from `preset`.
fn address(set: &[Assignment], parts: [&str; 2], preset: &HostPort) -> Option<(HostPort, String)> {
    let last = |key: &str| {
        let mut of_key = set.iter().rev().filter(|assignment| assignment.key == key);
        of_key.find(|assignment| !assignment.value.is_empty())
    };
    let [host, port] = parts.map(last);
    let places: Vec<String> = [host, port]
        .into_iter()
        .flatten()
        .map(|part| format!("{} in {}", part.key, part.place))
        .collect();
    let [bound_host, bound_port] = BOUND.map(last);
    let host = host.or(bound_host).map_or(&preset.host, |part| &part.value);
    let port = port.or(bound_port).and_then(|part| part.value.parse().ok());
    let address = HostPort {
        host: host.clone(),
        port: port.unwrap_or(preset.port),
    };
    (!places.is_empty()).then(|| (address, places.join(", ")))
}
