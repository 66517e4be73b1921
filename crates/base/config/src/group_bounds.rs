//! Corrects contradicting settings of share and Streams groups. Kafka does not start with them, but the first release did,
//! because these keys had no effect.

use crate::effective::Effective;
use crate::layers::{BrokerLayers, ConfigMap};

/// A value that contradicts another key, and the value that is used instead.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CorrectedValue {
    pub key: &'static str,
    pub configured: i64,
    pub corrected: i64,
    /// The other key.
    pub bound: &'static str,
}

/// Default, minimum and maximum of the configs that groups can override.
const BOUNDED: [[&str; 3]; 9] = [
    [
        SHARE_HEARTBEAT,
        "group.share.min.heartbeat.interval.ms",
        "group.share.max.heartbeat.interval.ms",
    ],
    [
        SHARE_SESSION,
        "group.share.min.session.timeout.ms",
        "group.share.max.session.timeout.ms",
    ],
    [
        "group.share.assignment.interval.ms",
        "group.share.min.assignment.interval.ms",
        "group.share.max.assignment.interval.ms",
    ],
    [
        "group.share.delivery.count.limit",
        "group.share.min.delivery.count.limit",
        "group.share.max.delivery.count.limit",
    ],
    [
        "group.share.record.lock.duration.ms",
        "group.share.min.record.lock.duration.ms",
        "group.share.max.record.lock.duration.ms",
    ],
    [
        "group.share.partition.max.record.locks",
        "group.share.min.partition.max.record.locks",
        "group.share.max.partition.max.record.locks",
    ],
    [
        STREAMS_HEARTBEAT,
        "group.streams.min.heartbeat.interval.ms",
        "group.streams.max.heartbeat.interval.ms",
    ],
    [
        STREAMS_SESSION,
        "group.streams.min.session.timeout.ms",
        "group.streams.max.session.timeout.ms",
    ],
    [
        "group.streams.assignment.interval.ms",
        "group.streams.min.assignment.interval.ms",
        "group.streams.max.assignment.interval.ms",
    ],
];
const SHARE_HEARTBEAT: &str = "group.share.heartbeat.interval.ms";
const SHARE_SESSION: &str = "group.share.session.timeout.ms";
const STREAMS_HEARTBEAT: &str = "group.streams.heartbeat.interval.ms";
const STREAMS_SESSION: &str = "group.streams.session.timeout.ms";
const STANDBY_REPLICAS: &str = "group.streams.num.standby.replicas";
const STANDBY_REPLICAS_MAX: &str = "group.streams.max.standby.replicas";

/// Corrects the static configuration of a node. Returns the changes.
pub fn correct_group_bounds(own: &mut ConfigMap) -> Vec<CorrectedValue> {
    let mut settings = GroupSettings {
        own,
        corrected: Vec::new(),
    };
    for [value, min, max] in BOUNDED {
        settings.raise_to(max, min);
        settings.raise_to(value, min);
        settings.lower_to(value, max);
    }
    settings.lower_to(STANDBY_REPLICAS, STANDBY_REPLICAS_MAX);
    for [heartbeat, session] in [
        [SHARE_HEARTBEAT, SHARE_SESSION],
        [STREAMS_HEARTBEAT, STREAMS_SESSION],
    ] {
        let session_ms = settings.int(session);
        if settings.int(heartbeat) >= session_ms {
            // With a longer interval, one lost heartbeat would end the session.
            settings.correct(heartbeat, (session_ms / 3).max(1), session);
        }
    }
    settings.corrected
}

struct GroupSettings<'a> {
    own: &'a mut ConfigMap,
    corrected: Vec<CorrectedValue>,
}

impl GroupSettings<'_> {
    fn int(&self, key: &str) -> i64 {
        Effective::broker(BrokerLayers::of_static(self.own)).int(key)
    }

    fn raise_to(&mut self, key: &'static str, min: &'static str) {
        let bound = self.int(min);
        if self.int(key) < bound {
            self.correct(key, bound, min);
        }
    }

    fn lower_to(&mut self, key: &'static str, max: &'static str) {
        let bound = self.int(max);
        if self.int(key) > bound {
            self.correct(key, bound, max);
        }
    }

    fn correct(&mut self, key: &'static str, corrected: i64, bound: &'static str) {
        self.corrected.push(CorrectedValue {
            key,
            configured: self.int(key),
            corrected,
            bound,
        });
        self.own.insert(key.to_owned(), corrected.to_string());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the new values and the keys that they were corrected to.
    fn corrected(own: &[(&str, &str)]) -> Vec<(&'static str, i64, &'static str)> {
        let own = own
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let mut own: ConfigMap = own.collect();
        let corrected = correct_group_bounds(&mut own);
        assert_eq!(correct_group_bounds(&mut own), [], "nothing is left to correct");
        let corrected = corrected.iter();
        corrected
            .map(|value| (value.key, value.corrected, value.bound))
            .collect()
    }

    #[test]
    fn values_move_to_the_nearest_bound() {
        assert_eq!(corrected(&[]), []);
        assert_eq!(
            corrected(&[(SHARE_SESSION, "50000"), (STANDBY_REPLICAS, "2")]),
            []
        );
        let max = "group.share.max.heartbeat.interval.ms";
        assert_eq!(
            corrected(&[(SHARE_HEARTBEAT, "60000")]),
            [(SHARE_HEARTBEAT, 15_000, max)]
        );
        assert_eq!(
            corrected(&[(STANDBY_REPLICAS, "9")]),
            [(STANDBY_REPLICAS, 2, STANDBY_REPLICAS_MAX)]
        );
        // The defaults move, too.
        let (min, max) = (
            "group.streams.min.session.timeout.ms",
            "group.streams.max.session.timeout.ms",
        );
        assert_eq!(
            corrected(&[(min, "70000")]),
            [(max, 70_000, min), (STREAMS_SESSION, 70_000, min)]
        );
    }

    #[test]
    fn sessions_outlast_their_heartbeats() {
        let max = "group.share.max.heartbeat.interval.ms";
        assert_eq!(
            corrected(&[(max, "90000"), (SHARE_HEARTBEAT, "90000")]),
            [(SHARE_HEARTBEAT, 15_000, SHARE_SESSION)]
        );
    }
}
