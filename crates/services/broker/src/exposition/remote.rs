//! Metrics of tiered storage: those of Kafka (KIP-405, KIP-963) for each topic in the object store and for all together,
//! and the requests and errors of the object store.

use std::fmt;

use strom_broker_core::metrics::Traffic;
use strom_object_store::{ErrorKind, RequestKind, StoreMetrics};
use strom_remote_log::{Lag, RemoteLog};
use strom_telemetry::SeriesWriter;

use super::{BrokerSnapshot, Replica};

type CountRow = (&'static str, &'static str, fn(&Traffic) -> u64);

const COUNTERS: &[CountRow] = &[
    (
        "kafka_server_brokertopicmetrics_remotecopybytes",
        "Bytes of records copied to the object store",
        |topic| topic.remote_copy_bytes.get(),
    ),
    (
        "kafka_server_brokertopicmetrics_remotecopyrequests",
        "Segments whose copy to the object store has begun",
        |topic| topic.remote_copy_requests.get(),
    ),
    (
        "kafka_server_brokertopicmetrics_remotecopyerrors",
        "Segments whose copy to the object store has failed",
        |topic| topic.remote_copy_errors.get(),
    ),
    (
        "kafka_server_brokertopicmetrics_remotedeleterequests",
        "Segments whose deletion from the object store has begun",
        |topic| topic.remote_delete_requests.get(),
    ),
    (
        "kafka_server_brokertopicmetrics_remotedeleteerrors",
        "Segments whose deletion from the object store has failed",
        |topic| topic.remote_delete_errors.get(),
    ),
    (
        "kafka_server_brokertopicmetrics_remotefetchbytes",
        "Bytes read from the object store for consumers",
        |topic| topic.remote_fetch_bytes.get(),
    ),
    (
        "kafka_server_brokertopicmetrics_remotefetchrequests",
        "Reads from the object store for consumers",
        |topic| topic.remote_fetch_requests.get(),
    ),
    (
        "kafka_server_brokertopicmetrics_remotefetcherrors",
        "Failed reads from the object store for consumers",
        |topic| topic.remote_fetch_errors.get(),
    ),
];

/// The remote logs of one topic's partitions together.
#[derive(Clone, Copy, Default)]
struct RemoteSizes {
    copy_lag: Lag,
    delete_lag: Lag,
    bytes: u64,
    segments: usize,
}

type SizeRow = (&'static str, &'static str, fn(&RemoteSizes) -> u64);

const GAUGES: &[SizeRow] = &[
    (
        "kafka_server_brokertopicmetrics_remotecopylagbytes",
        "Bytes of complete segments that are not in the object store yet",
        |sizes| sizes.copy_lag.bytes,
    ),
    (
        "kafka_server_brokertopicmetrics_remotecopylagsegments",
        "Complete segments that are not in the object store yet",
        |sizes| sizes.copy_lag.segments as u64,
    ),
    (
        "kafka_server_brokertopicmetrics_remotedeletelagbytes",
        "Bytes of expired segments that are still in the object store",
        |sizes| sizes.delete_lag.bytes,
    ),
    (
        "kafka_server_brokertopicmetrics_remotedeletelagsegments",
        "Expired segments that are still in the object store",
        |sizes| sizes.delete_lag.segments as u64,
    ),
    (
        "kafka_server_brokertopicmetrics_remotelogsizebytes",
        "Bytes of the log that are in the object store",
        |sizes| sizes.bytes,
    ),
    (
        "kafka_server_brokertopicmetrics_remotelogmetadatacount",
        "Segments of the log that are in the object store",
        |sizes| sizes.segments as u64,
    ),
];

impl RemoteSizes {
    fn add(&mut self, log: &RemoteLog) {
        let add = |sum: &mut Lag, lag: Lag| {
            sum.bytes += lag.bytes;
            sum.segments += lag.segments;
        };
        add(&mut self.copy_lag, log.upload_lag());
        add(&mut self.delete_lag, log.deletion_lag());
        self.bytes += log.size_bytes();
        self.segments += log.segments().len();
    }
}

pub(super) fn write(at: &BrokerSnapshot, out: &mut SeriesWriter<'_>) -> fmt::Result {
    let Some(storage) = &at.remote_storage else {
        return Ok(());
    };
    write_store_requests(storage.store.metrics(), out)?;
    let is_uploaded = |replica: &Replica| replica.partition.remote().is_uploaded();
    let uploaded = at.topics().filter(|replicas| replicas.iter().any(is_uploaded));
    let uploaded: Vec<&[Replica]> = uploaded.collect();
    for (name, help, feed) in COUNTERS {
        let topics = uploaded.iter().filter_map(|replicas| {
            let first = replicas.first()?;
            Some(([("topic", first.topic())], feed(first.partition.traffic())))
        });
        out.counters(name, help, Some(feed(at.metrics.traffic())), topics)?;
    }
    let sizes: Vec<(&str, RemoteSizes)> = uploaded
        .iter()
        .filter_map(|replicas| {
            let mut sizes = RemoteSizes::default();
            for replica in *replicas {
                // Other replicas do not know the remote log.
                replica.partition.remote().led(|log| sizes.add(log));
            }
            Some((replicas.first()?.topic(), sizes))
        })
        .collect();
    for (name, help, feed) in GAUGES {
        let topics = sizes.iter().map(|(topic, sizes)| {
            (
                [("topic", *topic)],
                i64::try_from(feed(sizes)).unwrap_or(i64::MAX),
            )
        });
        out.gauges(name, help, topics)?;
    }
    Ok(())
}

fn write_store_requests(metrics: &StoreMetrics, out: &mut SeriesWriter<'_>) -> fmt::Result {
    let requests =
        RequestKind::ALL.map(|request| ([("operation", request.name())], metrics.requests(request)));
    out.counters(
        "strom_broker_object_store_requests",
        "Requests to the object store, retries included",
        None,
        requests,
    )?;
    let kinds = RequestKind::ALL
        .into_iter()
        .flat_map(|request| ErrorKind::ALL.map(|error| (request, error)));
    let errors = kinds.map(|(request, error)| {
        let labels = [("operation", request.name()), ("error", error.name())];
        (labels, metrics.errors(request, error))
    });
    out.counters(
        "strom_broker_object_store_errors",
        "Failed requests to the object store, retries included",
        None,
        errors,
    )
}
