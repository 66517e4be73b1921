//! Metrics for each broker. With them, an alert can distinguish one broker that stays away from a rolling restart, in
//! which the totals of the cluster stay above 0.

use std::collections::BTreeMap;
use std::fmt;

use strom_metadata::Image;
use strom_runtime::admin::SeriesWriter;
use strom_types::BrokerId;

pub(super) fn write(image: &Image, out: &mut SeriesWriter<'_>) -> fmt::Result {
    let label = |id: BrokerId| [("broker", id.get())];
    out.gauges(
        "strom_controller_broker_fenced",
        "1 if the broker is out of service, else 0",
        image
            .brokers()
            .map(|broker| (label(broker.id), i64::from(broker.fenced))),
    )?;
    out.gauges(
        "strom_controller_broker_replicas_out_of_sync",
        "Replicas on the broker that are not in sync with their leader, without those that a reassignment adds",
        out_of_sync(image).into_iter().map(|(id, count)| (label(id), count)),
    )
}

fn out_of_sync(image: &Image) -> BTreeMap<BrokerId, i64> {
    let mut counts: BTreeMap<_, _> = image.brokers().map(|broker| (broker.id, 0)).collect();
    for (_, state) in image.partitions().filter(|(_, state)| state.leader.is_some()) {
        for id in state.settled_replicas().filter(|id| !state.isr.contains(id)) {
            *counts.entry(id).or_default() += 1;
        }
    }
    counts
}
