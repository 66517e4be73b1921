//! Tests of the votes on cluster settings.

use strom_config::{
    BrokerLayers, ConfigMap, Effective, Source, Tally, Vote, describe_topic, disputes, registry, tally,
    vote_of,
};
use strom_types::Role::{self, Broker, Controller};

/// `key=value` pairs, separated by spaces.
fn file(text: &str) -> ConfigMap {
    let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
    pairs
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

#[derive(Default)]
struct Cluster {
    files: Vec<(Role, i32, Option<ConfigMap>)>,
    tally: Tally,
}

impl Cluster {
    fn of_brokers(files: &[&str]) -> Self {
        let mut cluster = Cluster::default();
        for (id, text) in (0..).zip(files) {
            cluster.start(Broker, id, text);
        }
        cluster
    }

    fn start(&mut self, role: Role, id: i32, text: &str) {
        self.files.retain(|known| (known.0, known.1) != (role, id));
        self.files.push((role, id, Some(vote_of(role, &file(text)))));
        self.tally = tally(&self.tally, &self.votes());
    }

    fn votes(&self) -> Vec<Vote<'_>> {
        let votes = self.files.iter().map(|(role, node_id, values)| Vote {
            role: *role,
            node_id: *node_id,
            values: values.as_ref(),
        });
        votes.collect()
    }

    /// The value of a topic config, on a node whose own file must not count.
    fn topic(&self, name: &str) -> String {
        let (own, wrong) = (ConfigMap::new(), file("log.retention.ms=1 min.insync.replicas=9"));
        let layers = BrokerLayers {
            voted: Some(&self.tally.values),
            ..BrokerLayers::of_static(&wrong)
        };
        let value = Effective::topic(&own, layers).value(name);
        value.map(|(value, _)| value.to_string()).unwrap_or_default()
    }

    fn disputed(&self) -> Vec<&'static str> {
        let disputes = disputes(&self.tally.values, &self.votes());
        disputes.iter().map(|dispute| dispute.name).collect()
    }
}

#[test]
fn an_edit_applies_when_the_rolling_restart_ends() {
    for (edit, wanted) in [("log.retention.ms=5", "5"), ("", "604800000")] {
        let mut cluster = Cluster::of_brokers(&["log.retention.hours=1"; 3]);
        for id in 0..2 {
            cluster.start(Broker, id, edit);
            assert_eq!(cluster.topic("retention.ms"), "3600000");
            assert_eq!(cluster.disputed(), ["log.retention.ms"]);
        }
        cluster.start(Broker, 2, edit);
        assert_eq!(
            (cluster.topic("retention.ms").as_str(), cluster.disputed()),
            (wanted, vec![])
        );
    }
}

#[test]
fn other_units_and_spellings_are_the_same_vote() {
    let cluster = Cluster::of_brokers(&[
        "log.retention.hours=2 log.cleanup.policy=compact,delete delete.topic.enable=TRUE",
        "log.retention.minutes=120 log.retention.hours=9 log.cleanup.policy=delete,compact",
        "log.retention.ms=7200000 log.cleanup.policy=compact,delete log.retention.bytes=-1",
    ]);
    assert_eq!(
        (cluster.topic("retention.ms").as_str(), cluster.disputed()),
        ("7200000", vec![])
    );
    let unlimited = Cluster::of_brokers(&["log.retention.hours=-1", "log.retention.ms=-1"]);
    assert!(unlimited.disputed().is_empty());
}

#[test]
fn without_an_earlier_agreement_the_safest_vote_applies_in_any_order() {
    for (first, second, name, wanted) in [
        ("log.retention.ms=5", "", "retention.ms", "604800000"),
        (
            "log.retention.hours=-1",
            "log.retention.hours=999",
            "retention.ms",
            "-1",
        ),
        ("log.retention.bytes=5", "", "retention.bytes", "-1"),
        ("log.cleanup.policy=compact", "", "cleanup.policy", ""),
        (
            "log.cleanup.policy=compact",
            "log.cleanup.policy=delete,compact",
            "cleanup.policy",
            "compact",
        ),
        (
            "log.message.timestamp.type=LogAppendTime",
            "",
            "message.timestamp.type",
            "LogAppendTime",
        ),
        (
            "log.message.timestamp.before.max.ms=5",
            "",
            "message.timestamp.before.max.ms",
            "5",
        ),
        ("log.flush.interval.ms=5", "", "flush.ms", "5"),
        ("min.insync.replicas=2", "", "min.insync.replicas", "2"),
    ] {
        for files in [[first, second], [second, first]] {
            assert_eq!(Cluster::of_brokers(&files).topic(name), wanted, "{files:?}");
        }
    }
    let mut cluster = Cluster::default();
    cluster.start(
        Controller,
        1,
        "unclean.leader.election.enable=true strom.durability=page_cache",
    );
    cluster.start(Controller, 2, "");
    assert_eq!(cluster.topic("unclean.leader.election.enable"), "false");
    assert_eq!(cluster.topic("strom.durability"), "durable");
}

#[test]
fn one_node_with_both_roles_follows_its_file() {
    let mut cluster = Cluster::default();
    for (text, wanted) in [("min.insync.replicas=2", "2"), ("", "1")] {
        cluster.start(Controller, 0, text);
        cluster.start(Broker, 0, text);
        assert_eq!(cluster.topic("min.insync.replicas"), wanted);
        assert!(cluster.tally.agreed.is_empty());
    }
}

#[test]
fn a_role_that_does_not_mention_a_key_abstains() {
    let mut cluster = Cluster::of_brokers(&["min.insync.replicas=2"; 2]);
    cluster.start(Controller, 9, "log.retention.ms=5");
    assert_eq!(
        (cluster.topic("min.insync.replicas").as_str(), cluster.disputed()),
        ("2", vec![])
    );
    assert_eq!(
        cluster.topic("retention.ms"),
        "604800000",
        "controllers have no vote on it"
    );
    cluster.start(Controller, 9, "min.insync.replicas=1");
    let dispute = disputes(&cluster.tally.values, &cluster.votes()).remove(0);
    assert_eq!(dispute.in_force, "2");
    assert_eq!(dispute.votes["1"], [(Controller, 9)]);
}

#[test]
fn brokers_can_veto_a_value_of_the_only_controller_but_cannot_set_it() {
    for (name, safe, risky) in [
        ("unclean.leader.election.enable", "false", "true"),
        ("strom.durability", "durable", "page_cache"),
    ] {
        let [safe_file, risky_file] = [safe, risky].map(|value| format!("{name}={value}"));
        for (brokers, controller, wanted, disputed) in [
            (safe_file.as_str(), risky_file.as_str(), safe, vec![name]),
            (risky_file.as_str(), "", safe, vec![]),
            (risky_file.as_str(), risky_file.as_str(), risky, vec![]),
            ("", risky_file.as_str(), risky, vec![]),
        ] {
            let mut cluster = Cluster::of_brokers(&[brokers; 2]);
            cluster.start(Controller, 9, &safe_file);
            cluster.start(Controller, 9, controller);
            assert_eq!(
                (cluster.topic(name).as_str(), cluster.disputed()),
                (wanted, disputed)
            );
        }
    }
}

#[test]
fn a_missing_vote_prevents_an_agreement() {
    let mut cluster = Cluster::default();
    cluster.files.push((Broker, 2, None));
    cluster.start(Broker, 0, "log.retention.ms=5");
    cluster.start(Broker, 1, "log.retention.ms=5");
    cluster.start(Broker, 2, "log.retention.ms=900");
    assert_eq!(cluster.topic("retention.ms"), "900");
}

#[test]
fn the_result_is_described_as_static_and_lies_below_the_dynamic_defaults() {
    let (own, voted) = (
        ConfigMap::new(),
        file("log.retention.hours=1 min.insync.replicas=2"),
    );
    let (dynamic, local) = (
        file("min.insync.replicas=3"),
        file("log.retention.bytes=5 message.max.bytes=77"),
    );
    let layers = BrokerLayers {
        dynamic_default: &dynamic,
        voted: Some(&voted),
        ..BrokerLayers::of_static(&local)
    };
    let entries = describe_topic(&own, layers);
    for (name, value, source) in [
        ("retention.ms", "3600000", Source::StaticBroker),
        ("retention.bytes", "-1", Source::Default),
        ("min.insync.replicas", "3", Source::DynamicDefaultBroker),
        ("max.message.bytes", "77", Source::StaticBroker),
    ] {
        let entry = entries.iter().find(|entry| entry.name == name).unwrap();
        assert_eq!(
            (entry.value.as_deref(), entry.source),
            (Some(value), source),
            "{name}"
        );
    }
}

/// A node that lacks a cluster setting would not vote on it, and so would seem to vote for its default.
#[test]
fn a_new_cluster_setting_needs_a_new_feature_level() {
    let settings = registry()
        .broker_keys()
        .filter(|key| key.cluster_setting.is_some());
    assert_eq!(settings.count(), 26);
}
