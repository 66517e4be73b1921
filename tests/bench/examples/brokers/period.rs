//! What the brokers observe during one period of the measurement.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

#[derive(Default)]
pub(crate) struct Period {
    /// By how much the slow broker delays its answers to restore points.
    pub(crate) delay: Duration,
    /// Round trips of all brokers.
    pub(crate) heartbeats: Vec<Duration>,
    /// Heartbeats that were answered with `fenced`.
    pub(crate) fenced: u64,
    /// From the request until all brokers have the topic.
    pub(crate) topic_creations: Vec<Duration>,
    /// By the number of the hold.
    pub(crate) holds: BTreeMap<u64, Hold>,
}

/// An attempt to take a restore point.
#[derive(Default)]
pub(crate) struct Hold {
    /// The longest time for which a broker has stopped its high watermarks.
    pub(crate) pause: Duration,
    pub(crate) is_taken: bool,
}

impl Period {
    pub(crate) fn new(delay: Duration) -> Self {
        Period {
            delay,
            ..Period::default()
        }
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({
            "heartbeats_ms": milliseconds(self.heartbeats.iter().copied()),
            "fenced": self.fenced,
            "topic_creations_ms": milliseconds(self.topic_creations.iter().copied()),
            "pauses_ms": milliseconds(self.holds.values().map(|hold| hold.pause)),
            "restore_points": self.holds.values().filter(|hold| hold.is_taken).count(),
        })
    }
}

fn milliseconds(times: impl Iterator<Item = Duration>) -> Vec<f64> {
    times.map(|time| time.as_secs_f64() * 1000.0).collect()
}
