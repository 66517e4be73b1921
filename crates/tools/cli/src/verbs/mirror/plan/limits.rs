//! The limits for groups and transactions that are lower here than at the source.

use strom_config::{BrokerLayers, ConfigMap, Effective};

use super::advice::Advice;

/// With a lower value here, clients that work at the source may be refused, or lose their offsets.
const LIMITS: [&str; 8] = [
    "group.consumer.max.size",
    "group.max.session.timeout.ms",
    "group.max.size",
    "group.share.max.size",
    "group.streams.max.size",
    "offset.metadata.max.bytes",
    "offsets.retention.minutes",
    "transaction.max.timeout.ms",
];

/// `source` has the configs that are set for a broker of the source.
pub(super) fn advise(source: &ConfigMap, here: BrokerLayers<'_>, advice: &mut Advice) {
    let (source, here) = (
        Effective::broker(BrokerLayers::of_static(source)),
        Effective::broker(here),
    );
    for name in LIMITS {
        let (limit, own) = (source.int(name), here.int(name));
        if own < limit {
            advice
                .tasks
                .push(format!("raise {name} from {own} to the source's {limit}"));
        }
    }
}
