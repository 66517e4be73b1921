//! Tests of logging and traces in a whole process.
//! They have their own binary, because they install the global subscriber.

use std::time::Duration;

use strom_settings::{Sources, load};
use strom_telemetry::{LogFormat, TelemetryConfig, init, request_span, trace_context};
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;

fn config(flags: &[(&str, &str)], env: &[(&str, &str)]) -> TelemetryConfig {
    let pairs = |list: &[(&str, &str)]| -> Vec<(String, String)> {
        list.iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect()
    };
    let settings = load(&Sources {
        flags: pairs(flags),
        ..Sources::default()
    })
    .expect("good settings");
    TelemetryConfig::from_settings(&settings, &pairs(env), "strom-test")
}

#[test]
fn settings_and_standard_variables() {
    let plain = config(&[("strom.log.format", "pretty")], &[]);
    assert_eq!(
        (plain.format, plain.filter.as_str(), plain.collector),
        (LogFormat::Pretty, "info", None)
    );
    let endpoint = |config: &TelemetryConfig| config.collector.as_ref().map(|to| to.endpoint.clone());
    let env = [
        ("RUST_LOG", "debug"),
        ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://b:4317"),
    ];
    let both = config(
        &[
            ("strom.log.level", "warn"),
            ("strom.otlp.endpoint", "http://a:4317"),
            ("node.id", "3"),
        ],
        &env,
    );
    assert_eq!(
        (both.filter.as_str(), endpoint(&both).as_deref(), both.node_id),
        ("debug", Some("http://a:4317"), Some(3))
    );
    assert_eq!(endpoint(&config(&[], &env)).as_deref(), Some("http://b:4317"));
    let attributes = ("OTEL_RESOURCE_ATTRIBUTES", "team=a, service.name=b");
    for (env, service) in [
        (&[][..], "strom-test"),
        (&[("OTEL_SERVICE_NAME", "")], "strom-test"),
        (&[("OTEL_SERVICE_NAME", "a")], "a"),
        (&[attributes], "b"),
        (&[attributes, ("OTEL_SERVICE_NAME", "a")], "a"),
    ] {
        assert_eq!(config(&[], env).service, service, "{env:?}");
    }
}

#[test]
fn metrics_of_clients_go_to_the_most_specific_collector() {
    let setting = ("strom.otlp.metrics.endpoint", "http://a:4317");
    let variable = ("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT", "http://b:4317");
    let shared_setting = ("strom.otlp.endpoint", "http://c:4317");
    let shared_variable = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://d:4317");
    for (flags, env, expected) in [
        (
            &[setting, shared_setting][..],
            &[variable, shared_variable][..],
            Some("http://a:4317"),
        ),
        (
            &[shared_setting],
            &[variable, shared_variable],
            Some("http://b:4317"),
        ),
        (&[shared_setting], &[shared_variable], Some("http://c:4317")),
        (&[], &[shared_variable], Some("http://d:4317")),
        (&[], &[], None),
    ] {
        let collector = config(flags, env).metrics_collector;
        assert_eq!(
            collector.as_ref().map(|to| to.endpoint.as_str()),
            expected,
            "{flags:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn traces_go_to_the_collector() {
    let collector = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", collector.local_addr().unwrap());
    let config = config(
        &[
            ("strom.otlp.endpoint", &endpoint),
            ("strom.otlp.sample.ratio", "1"),
            ("strom.log.level", "off"),
        ],
        &[],
    );
    let guard = init(&config).unwrap();
    assert!(init(&config).is_err(), "logging can be set up only once");
    assert!(request_span!("produce").in_scope(|| trace_context::current_traceparent().is_some()));
    // The collector never responds, so the last flush times out, on another thread.
    let flush = std::thread::spawn(move || drop(guard));
    let (mut stream, _) = tokio::time::timeout(Duration::from_secs(20), collector.accept())
        .await
        .unwrap()
        .unwrap();
    let mut preface = [0; 14];
    stream.read_exact(&mut preface).await.unwrap();
    assert_eq!(&preface, b"PRI * HTTP/2.0");
    drop(stream);
    flush.join().unwrap();
}
