//! A request produces one trace with the spans of the gateway, the services that it calls and the followers that it
//! waits for.
#![allow(clippy::unwrap_used)]

mod recorder;

use opentelemetry::trace::SpanId;
use opentelemetry_sdk::trace::SpanData;
use recorder::Recorder;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::{create_topic, fetch, produce_values};
use strom_cluster::until;
use strom_testkit::{Cluster, Wiring};

/// The subscriber and the recorded spans belong to the process, so this test has its own binary.
#[tokio::test]
async fn a_request_is_one_trace_through_all_services() {
    let recorder = Recorder::install();
    for wiring in [Wiring::Grpc, Wiring::InProcess] {
        let cluster = Cluster::builder()
            .wiring(wiring)
            .brokers(2)
            .setting("default.replication.factor", "2")
            .setting("min.insync.replicas", "2")
            .start()
            .await;
        let mut raw = RawClient::connect(&cluster.bootstrap()).await;
        create_topic(&mut raw, "traced", 1, &[]).await;
        produce_values(&mut raw, "traced", 0, &["first"]).await;
        recorder.clear();

        create_topic(&mut raw, "other", 1, &[]).await;
        assert_trace(&recorder, &["CreateTopics", "/strom.v1.Controller/CreateTopics"]).await;

        produce_values(&mut raw, "traced", 0, &["second"]).await;
        assert_trace(&recorder, &["Produce", "produce", "replicate"]).await;

        fetch(&mut raw, "traced", 0, 0).await;
        assert_trace(&recorder, &["Fetch", "fetch"]).await;

        // Streams and background loops do not start traces.
        for span in recorder.spans().iter().filter(|span| is_root(span)) {
            let is_kafka_request = span.name.starts_with(char::is_uppercase);
            assert!(is_kafka_request, "{} starts a trace", span.name);
        }
    }
}

fn is_root(span: &SpanData) -> bool {
    span.parent_span_id == SpanId::INVALID
}

/// Waits until the newest request with the first name has all these spans. Each must be the child of the one before it.
async fn assert_trace(recorder: &Recorder, names: &[&str]) {
    let chain: Vec<SpanData> = until(&format!("the spans {names:?}"), || async {
        let spans = recorder.spans();
        let root = spans
            .iter()
            .rfind(|span| is_root(span) && span.name == names[0])?;
        let trace = root.span_context.trace_id();
        let named = |name: &&str| {
            spans
                .iter()
                .find(|span| span.span_context.trace_id() == trace && span.name == *name)
                .cloned()
        };
        names.iter().map(named).collect()
    })
    .await;
    for pair in chain.windows(2) {
        assert_eq!(
            pair[1].parent_span_id,
            pair[0].span_context.span_id(),
            "{chain:?}"
        );
    }
}
