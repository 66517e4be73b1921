//! Configurations: described with their sources, and changed through the controllers.

use strom_kafka_codec::messages::describe_configs_response::DescribeConfigsResult;
use strom_kafka_codec::messages::*;

use super::cluster::Cluster;

fn describe(resource_type: i8, name: &str, keys: Option<&[&str]>) -> DescribeConfigsRequest {
    DescribeConfigsRequest {
        resources: vec![describe_configs_request::DescribeConfigsResource {
            resource_type,
            resource_name: name.to_owned().into(),
            configuration_keys: keys.map(|keys| keys.iter().map(|key| (*key).to_owned().into()).collect()),
        }],
        include_synonyms: true,
        include_documentation: false,
    }
}

async fn described(cluster: &Cluster, request: &DescribeConfigsRequest) -> DescribeConfigsResult {
    let mut response = cluster.send(4, request).await;
    assert_eq!(response.results.len(), 1);
    response.results.remove(0)
}

/// Returns (value, source, synonyms) of the only key.
fn only(result: &DescribeConfigsResult) -> (Option<&str>, i8, Vec<(&str, i8)>) {
    assert_eq!(result.configs.len(), 1, "{result:?}");
    let config = &result.configs[0];
    let synonyms = config.synonyms.iter().map(|s| (s.name.as_str(), s.source));
    (config.value.as_deref(), config.config_source, synonyms.collect())
}

fn set(resource_type: i8, name: &str, ops: &[(&str, i8, Option<&str>)]) -> IncrementalAlterConfigsRequest {
    IncrementalAlterConfigsRequest {
        resources: vec![incremental_alter_configs_request::AlterConfigsResource {
            resource_type,
            resource_name: name.to_owned().into(),
            configs: ops
                .iter()
                .map(
                    |(key, op, value)| incremental_alter_configs_request::AlterableConfig {
                        name: (*key).to_owned().into(),
                        config_operation: *op,
                        value: value.map(|value| value.to_owned().into()),
                    },
                )
                .collect(),
        }],
        validate_only: false,
    }
}

async fn altered(cluster: &Cluster, request: &IncrementalAlterConfigsRequest) -> i16 {
    cluster.send(1, request).await.responses[0].error_code
}

#[tokio::test]
async fn a_topics_value_comes_from_the_highest_layer() {
    let cluster = Cluster::empty(&[("log.retention.hours", "2")]).await;
    for broker in &cluster.brokers {
        broker.script(|script| script.file = vec![("log.retention.hours", "2")]);
    }
    let topics = CreateTopicsRequest {
        topics: vec![create_topics_request::CreatableTopic {
            name: "t".into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        }],
        timeout_ms: 5000,
        ..Default::default()
    };
    cluster.send(7, &topics).await;
    let request = describe(2, "t", Some(&["retention.ms"]));
    let result = described(&cluster, &request).await;
    let (value, source, synonyms) = only(&result);
    assert_eq!((value, source), (Some("7200000"), 4), "static");
    assert_eq!(synonyms, [("log.retention.hours", 4), ("log.retention.hours", 5)]);
    assert_eq!(
        altered(&cluster, &set(4, "", &[("log.retention.ms", 0, Some("500"))])).await,
        0
    );
    let result = described(&cluster, &request).await;
    assert_eq!(
        (only(&result).0, only(&result).1),
        (Some("500"), 3),
        "dynamic default, at once"
    );
    assert_eq!(
        altered(&cluster, &set(2, "t", &[("retention.ms", 0, Some("9"))])).await,
        0
    );
    let result = described(&cluster, &request).await;
    assert_eq!(
        (only(&result).0, only(&result).1),
        (Some("9"), 1),
        "the topic's own"
    );
    assert_eq!(
        altered(&cluster, &set(2, "t", &[("retention.ms", 1, None)])).await,
        0
    );
    let result = described(&cluster, &request).await;
    assert_eq!(only(&result).1, 3);
}

#[tokio::test]
async fn a_default_comes_from_the_role_that_reads_it() {
    let cluster = Cluster::with_topics().await;
    for broker in &cluster.brokers {
        broker
            .script(|script| script.file = vec![("message.max.bytes", "5000"), ("fetch.max.bytes", "5000")]);
    }
    let of_broker = described(&cluster, &describe(4, "2", Some(&["fetch.max.bytes"]))).await;
    assert_eq!(only(&of_broker).1, 5, "the gateway has the default");
    // The first answer is cached, so it outlasts the failure of all brokers.
    for broker in &cluster.brokers {
        broker.script(|script| script.status = Some(tonic::Status::unavailable("gone")));
        let of_topic = described(&cluster, &describe(2, "orders", Some(&["max.message.bytes"]))).await;
        assert_eq!(only(&of_topic).0, Some("5000"));
    }
}

#[tokio::test]
async fn null_and_empty_keys_mean_all() {
    let cluster = Cluster::with_topics().await;
    for keys in [None, Some::<&[&str]>(&[])] {
        let topic = described(&cluster, &describe(2, "orders", keys)).await;
        assert!(
            topic.configs.len() >= 33,
            "every topic key, {}",
            topic.configs.len()
        );
        assert!(topic.configs.iter().all(|config| config.config_type != 0));
    }
    let broker = described(&cluster, &describe(4, "2", None)).await;
    assert!(broker.configs.len() >= 300, "every broker key");
    let node = broker
        .configs
        .iter()
        .find(|config| config.name == "node.id")
        .unwrap();
    assert_eq!((node.value.as_deref(), node.read_only), (Some("2"), true));
    let rack = broker
        .configs
        .iter()
        .find(|config| config.name == "broker.rack")
        .unwrap();
    assert_eq!(rack.value.as_deref(), Some("rack-2"));
    assert!(
        broker.configs.iter().all(|config| config.documentation.is_none()),
        "not requested"
    );
    let mut documented = describe(2, "orders", Some(&["retention.ms"]));
    documented.include_documentation = true;
    let result = described(&cluster, &documented).await;
    assert!(
        result.configs[0]
            .documentation
            .as_deref()
            .is_some_and(|doc| !doc.is_empty())
    );
}

#[tokio::test]
async fn only_the_broker_itself_knows_its_static_values() {
    let cluster = Cluster::empty(&[("log.dirs", "/the-gateways")]).await;
    let request = describe(4, "2", Some(&["log.dirs"]));
    let of_two = described(&cluster, &request).await;
    assert_eq!((only(&of_two).0, only(&of_two).1), (Some("/data-2"), 4));
    assert_eq!(cluster.brokers[1].take_calls(), ["describe_config"]);
    cluster.brokers[1].script(|script| script.status = Some(tonic::Status::unavailable("gone")));
    let gone = described(&cluster, &request).await;
    assert_eq!((gone.error_code, gone.configs.len()), (8, 0));
    let keys = Some::<&[&str]>(&["log.dirs"]);
    let other = described(&cluster, &describe(4, "1", keys)).await;
    assert_eq!(only(&other).0, Some("/data-1"), "others are");
}

#[tokio::test]
async fn resources_that_cannot_be_described() {
    let cluster = Cluster::with_topics().await;
    for (resource_type, name, code) in [
        (2, "missing", 3),
        (2, "no/name", 17),
        (4, "9", 42),
        (4, "x", 42),
        (8, "", 42),
        (16, "", 42),
        (32, "", 42),
        (0, "x", 42),
        (2, "orders", 0),
        (4, "", 0),
        (8, "1", 0),
        (16, "m", 0),
        (32, "g", 0),
    ] {
        let result = described(&cluster, &describe(resource_type, name, None)).await;
        assert_eq!(result.error_code, code, "{resource_type} {name:?}");
        assert_eq!(result.error_message.is_some(), code != 0);
    }
}

#[tokio::test]
async fn duplicate_resources_are_described_once() {
    let cluster = Cluster::with_topics().await;
    let mut request = describe(4, "1", None);
    request.resources = vec![request.resources[0].clone(); 1000];
    assert_eq!(cluster.send(4, &request).await.results.len(), 1);
    let template = request.resources[0].clone();
    let group = |n: u32| describe_configs_request::DescribeConfigsResource {
        resource_type: 32,
        resource_name: format!("g{n}").into(),
        ..template.clone()
    };
    request.resources = (0..2_100).map(group).collect();
    request.include_synonyms = false;
    let response = cluster.send(4, &request).await;
    let refused = response.results.iter().filter(|result| result.error_code == 42);
    assert_eq!((response.results.len(), refused.count()), (2_100, 100));
}

#[tokio::test]
async fn invalid_changes_are_refused() {
    let cluster = Cluster::with_topics().await;
    for (resource_type, name, ops, code) in [
        (2, "orders", vec![("retention.ms", 0, Some("x"))], 40),
        (2, "orders", vec![("no.such.key", 0, Some("x"))], 40),
        (2, "orders", vec![("retention.ms", 0, None)], 42),
        (2, "orders", vec![("retention.ms", 9, Some("1"))], 42),
        (2, "orders", vec![("cleanup.policy", 2, Some("compact"))], 0),
        (2, "orders", vec![("retention.ms", 2, Some("1"))], 40),
        (2, "missing", vec![("retention.ms", 0, Some("1"))], 3),
        (4, "9", vec![("log.retention.ms", 0, Some("1"))], 42),
        (8, "1", vec![("root", 0, Some("DEBUG"))], 40),
        (2, "", vec![("retention.ms", 0, Some("1"))], 42),
        (77, "1", vec![("root", 0, Some("DEBUG"))], 42),
    ] {
        let request = set(resource_type, name, &ops);
        assert_eq!(
            altered(&cluster, &request).await,
            code,
            "{resource_type} {name} {ops:?}"
        );
    }
    let mut check = set(2, "orders", &[("retention.ms", 0, Some("5"))]);
    check.validate_only = true;
    assert_eq!(altered(&cluster, &check).await, 0);
    let result = described(&cluster, &describe(2, "orders", Some(&["retention.ms"]))).await;
    assert_eq!(only(&result).1, 5, "only checked");
}

/// The error message repeats the value, and must still fit into the reply.
#[tokio::test]
async fn invalid_values_of_any_length_get_a_reply() {
    let cluster = Cluster::with_topics().await;
    let value = "ß".repeat(16_383);
    let request = set(2, "orders", &[("retention.ms", 0, Some(&value))]);
    for version in [0, 1] {
        let response = cluster.send(version, &request).await;
        let refused = &response.responses[0];
        let text = refused.error_message.as_deref().unwrap();
        assert_eq!(refused.error_code, 40);
        assert!(text.contains("for configuration retention.ms"), "{text}");
    }
}

#[tokio::test]
async fn alter_configs_replaces_all_values() {
    let cluster = Cluster::with_topics().await;
    altered(&cluster, &set(2, "orders", &[("retention.ms", 0, Some("5"))])).await;
    let request = AlterConfigsRequest {
        resources: vec![alter_configs_request::AlterConfigsResource {
            resource_type: 2,
            resource_name: "orders".into(),
            configs: vec![alter_configs_request::AlterableConfig {
                name: "max.message.bytes".into(),
                value: Some("1000".into()),
            }],
        }],
        validate_only: false,
    };
    assert_eq!(cluster.send(2, &request).await.responses[0].error_code, 0);
    let keys = Some::<&[&str]>(&["max.message.bytes", "retention.ms"]);
    let result = described(&cluster, &describe(2, "orders", keys)).await;
    let sources: Vec<_> = result
        .configs
        .iter()
        .map(|c| (c.name.as_str(), c.config_source))
        .collect();
    assert_eq!(sources, [("max.message.bytes", 1), ("retention.ms", 5)]);
}

#[tokio::test]
async fn resources_are_listed() {
    let cluster = Cluster::with_topics().await;
    altered(&cluster, &set(16, "m", &[("interval.ms", 0, Some("1000"))])).await;
    let list = |response: ListConfigResourcesResponse| -> Vec<(i8, String)> {
        let resources = response.config_resources.iter();
        resources
            .map(|r| (r.resource_type, r.resource_name.to_string()))
            .collect()
    };
    let v0 = list(cluster.send(0, &ListConfigResourcesRequest::default()).await);
    assert_eq!(v0, [(16, "m".to_owned())]);
    let topics = ListConfigResourcesRequest {
        resource_types: vec![2, 2],
    };
    let v1 = list(cluster.send(1, &topics).await);
    assert_eq!(
        v1,
        [(2, "__consumer_offsets".to_owned()), (2, "orders".to_owned())]
    );
    let all = list(cluster.send(1, &ListConfigResourcesRequest::default()).await);
    assert_eq!(all.len(), 2 + 2 + 2 + 1);
    let odd = ListConfigResourcesRequest {
        resource_types: vec![3],
    };
    assert_eq!(cluster.send(1, &odd).await.error_code, 35);
}

/// Writes a keystore whose certificate expires in `year`.
fn write_keystore(path: &str, year: i32) {
    let mut params = rcgen::CertificateParams::new(vec!["server.test".to_owned()]).unwrap();
    params.not_after = rcgen::date_time_ymd(year, 1, 1);
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = params.self_signed(&key).unwrap();
    std::fs::write(path, key.serialize_pem() + &certificate.pem()).unwrap();
}

#[tokio::test]
async fn setting_the_location_of_a_keystore_again_reloads_it() {
    const LOCATION: &str = "listener.name.ssl.ssl.keystore.location";
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("keystore.pem");
    let path = path.to_str().unwrap();
    write_keystore(path, 2090);
    let cluster = Cluster::empty(&[("ssl.keystore.location", path)]).await;
    let expires = || cluster.gateway.listener_tls("ssl").unwrap().expires();
    let first = expires();

    write_keystore(path, 2091);
    let reload = [
        (LOCATION, 0, Some(path)),
        ("listener.name.ssl.ssl.keystore.type", 0, Some("PEM")),
        ("log.cleaner.threads", 0, Some("2")),
    ];
    assert_eq!(altered(&cluster, &set(4, "1", &reload)).await, 0);
    let second = expires();
    assert!(second > first);
    let stored = described(&cluster, &describe(4, "1", Some(&["log.cleaner.threads"]))).await;
    assert_eq!(only(&stored).0, Some("2"));

    for (broker, key, value, code) in [
        ("2", LOCATION, "/keystore-2", 0),
        ("1", "listener.name.internal.ssl.keystore.location", path, 0),
        ("1", LOCATION, "/keystore-2", 42),
        ("1", "listener.name.ssl.ssl.keystore.password", "new", 42),
        ("1", "ssl.keystore.location", path, 42),
        ("", LOCATION, path, 42),
        ("9", LOCATION, path, 42),
    ] {
        let request = set(4, broker, &[(key, 0, Some(value))]);
        assert_eq!(altered(&cluster, &request).await, code, "{broker} {key}={value}");
    }

    std::fs::write(path, "half a file").unwrap();
    assert_eq!(altered(&cluster, &set(4, "1", &reload)).await, 42);
    assert_eq!(expires(), second);
}

#[tokio::test]
async fn log_levels_are_shown_and_changed_for_one_broker() {
    const LOGGER: &str = "kafka.server.ReplicaManager";
    let cluster = Cluster::empty(&[]).await.at_level(9).await;
    let level = async |broker: &str| {
        let result = described(&cluster, &describe(8, broker, Some(&[LOGGER]))).await;
        let (level, source, _) = only(&result);
        assert_eq!(source, 6);
        level.unwrap().to_owned()
    };
    let mut both = set(8, "1", &[(LOGGER, 0, Some("DEBUG"))]);
    both.resources
        .extend(set(4, "1", &[("log.cleaner.threads", 0, Some("2"))]).resources);
    let response = cluster.send(1, &both).await;
    let results: Vec<_> = response
        .responses
        .iter()
        .map(|one| (one.resource_type, one.error_code))
        .collect();
    assert_eq!(results, [(8, 0), (4, 0)]);
    assert_eq!(level("1").await, "DEBUG");
    assert_eq!(level("2").await, "INFO");
    let broker = described(&cluster, &describe(4, "1", None)).await;
    assert!(
        broker
            .configs
            .iter()
            .all(|config| !config.name.as_str().contains(LOGGER))
    );

    for (broker, op, code) in [
        ("1", ("no.such.logger", 0, Some("DEBUG")), 40),
        ("1", (LOGGER, 0, Some("LOUD")), 40),
        ("1", (LOGGER, 2, Some("DEBUG")), 42),
        ("1", ("root", 1, None), 42),
        ("", ("root", 0, Some("WARN")), 42),
        ("9", ("root", 0, Some("WARN")), 42),
        ("1", ("root", 0, Some("WARN")), 0),
        ("1", (LOGGER, 1, Some("")), 0),
    ] {
        assert_eq!(
            altered(&cluster, &set(8, broker, &[op])).await,
            code,
            "{broker} {op:?}"
        );
    }
    assert_eq!(level("1").await, "WARN");
}
