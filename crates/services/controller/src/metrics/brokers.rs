//! Metrics for each broker. Alerts use them instead of the cluster's totals, which can stay above 0 for a whole rolling
//! restart.

use std::collections::BTreeMap;
use std::fmt;

use strom_metadata::Image;
use strom_telemetry::SeriesWriter;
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

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use strom_proto::v1::{self, metadata_record::Record};
    use strom_types::MetadataOffset;

    use super::*;

    #[test]
    fn added_replicas_and_partitions_without_a_leader_do_not_count() {
        let topic_id = Bytes::from_static(&[7; 16]);
        let partition = |partition, leader, isr: &[i32], adding: &[i32]| {
            Record::Partition(v1::PartitionRecord {
                topic_id: topic_id.clone(),
                partition,
                replicas: vec![1, 2, 3],
                adding_replicas: adding.to_vec(),
                leader,
                isr: isr.to_vec(),
                min_isr: 1,
                ..Default::default()
            })
        };
        let topic = Record::Topic(v1::TopicRecord {
            topic_id: topic_id.clone(),
            name: "t".into(),
            ..Default::default()
        });
        let records = [
            topic,
            partition(0, 1, &[1], &[]),
            partition(1, 1, &[1], &[3]),
            partition(2, -1, &[], &[]),
        ];
        let batch = v1::MetadataBatch {
            records: records
                .map(|record| v1::MetadataRecord { record: Some(record) })
                .into(),
            timestamp_ms: 0,
            previous: None,
        };
        let mut image = Image::empty();
        image.apply(MetadataOffset(1), &batch).expect("valid");
        assert_eq!(out_of_sync(&image), [(BrokerId(2), 2), (BrokerId(3), 1)].into());
    }
}
