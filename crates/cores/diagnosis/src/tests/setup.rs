//! How a cluster is set up: its settings, addresses, racks and schema registry.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_types::TopicPartition;

use super::{GATEWAY, causes, healthy, status};
use crate::{
    AddressFault, BrokerInventory, DirectoryFacts, Facts, FeatureFacts, FindingKind, HangingTransaction,
    Inventory, MoveFacts, OpenTransaction, Placement, QuorumFacts, RegistryFacts, ReplicationSettings,
    Severity, diagnose,
};

fn inventory(facts: &mut Facts) -> &mut Inventory {
    Arc::make_mut(&mut facts.inventory)
}

fn add_topic(facts: &mut Facts, name: &str, copies: i32, min_isr: usize) {
    let placement = Placement {
        leader: Some(0),
        replicas: (0..copies).collect(),
    };
    facts.placement.insert(name.to_owned(), [(0, placement)].into());
    let settings = ReplicationSettings {
        min_isr: Some(min_isr),
        allows_unclean_elections: false,
    };
    inventory(facts).topics.insert(name.to_owned(), settings);
}

/// Of the brokers from 0 on.
fn racks(names: &[&str]) -> BTreeMap<i32, String> {
    (0..).zip(names.iter().map(ToString::to_string)).collect()
}

#[test]
fn a_single_node_with_its_defaults_has_no_findings() {
    let mut facts = healthy();
    facts.brokers.retain(|id, _| *id == 0);
    facts.quorum = QuorumFacts::Active {
        voters: 1,
        silent: [].into(),
    };
    add_topic(&mut facts, "hello", 1, 1);
    let broker = BrokerInventory {
        default_replication_factor: Some(1),
        ..BrokerInventory::default()
    };
    inventory(&mut facts).brokers.insert(0, broker);
    inventory(&mut facts).registry = Some(RegistryFacts::default());
    assert_eq!(causes(&facts), [""; 0]);
    facts.brokers = healthy().brokers;
    assert_eq!(
        causes(&facts),
        [
            "Warning: Topics have a replication factor of 1",
            "Warning: New topics get a replication factor of 1",
            "Warning: The cluster cannot make changes while its only voter is down"
        ]
    );
}

#[test]
fn unsafe_topics_are_one_finding_below_everything_that_happens_now() {
    let mut facts = healthy();
    for (name, min_isr) in [
        ("__consumer_offsets", 3),
        ("orders", 3),
        ("safe", 2),
        ("moving", 1),
    ] {
        add_topic(&mut facts, name, 3, min_isr);
    }
    let moving = MoveFacts {
        replicas: 2,
        copying: vec![2],
    };
    facts.moves.insert(TopicPartition::new("moving", 0), moving);
    facts.transactions.push(OpenTransaction::default());
    let findings = diagnose(&facts);
    assert_eq!(findings.len(), 2);
    assert_eq!(findings[1].names, ["orders", "__consumer_offsets"]);
    assert!(!findings[1].makes_unhealthy);
}

#[test]
fn versions_differ_during_an_upgrade_and_are_raised_after_it() {
    let mut facts = healthy();
    let mut upgrade = |id, supported_max, uptime_ms| {
        let features = [(
            "strom.version".to_owned(),
            FeatureFacts {
                supported_max,
                finalized: Some(9),
            },
        )]
        .into();
        inventory(&mut facts).brokers.insert(
            id,
            BrokerInventory {
                features,
                ..BrokerInventory::default()
            },
        );
        status(&mut facts, 0).uptime_ms = uptime_ms;
        causes(&facts)
    };
    assert_eq!(upgrade(0, 9, 1000), [""; 0]);
    assert_eq!(upgrade(1, 10, 1000), ["Notice: The nodes run different versions"]);
    assert_eq!(
        upgrade(1, 10, 3_600_000),
        ["Warning: The nodes run different versions"]
    );
    assert_eq!(
        upgrade(0, 10, 1000),
        ["Notice: The last upgrade has not raised strom.version"]
    );
    assert_eq!(
        upgrade(0, 10, 3_600_000),
        ["Warning: The last upgrade has not raised strom.version"]
    );
    assert!(diagnose(&facts)[0].command.is_some());
    facts.brokers.get_mut(&2).unwrap().is_up = false;
    assert_eq!(diagnose(&facts).pop().unwrap().command, None);
}

#[test]
fn racks_matter_only_to_gateways_that_read_from_their_own() {
    let mut facts = healthy();
    facts.nodes.observed_ms = 60_000;
    facts.racks = racks(&["a", "b", "a"]);
    status(&mut facts, 3).listeners = vec!["PLAINTEXT".to_owned()];
    assert_eq!(causes(&facts), [""; 0]);
    status(&mut facts, 3).reads_from_own_rack = true;
    assert_eq!(diagnose(&facts)[0].names, [GATEWAY]);
    status(&mut facts, 3).rack = "a".to_owned();
    facts.nodes.nodes.push(facts.nodes.nodes[3].clone());
    let beside_broker = status(&mut facts, 4);
    (beside_broker.rack, beside_broker.has_direct_address) = ("b".to_owned(), true);
    assert_eq!(causes(&facts), ["Warning: Racks have brokers, but no gateway"]);
    assert_eq!(diagnose(&facts)[0].names, ["rack b"]);
}

#[test]
fn all_brokers_need_a_rack_if_the_cluster_uses_racks() {
    let mut facts = healthy();
    facts.racks = racks(&["a", "b"]);
    assert_eq!(
        causes(&facts),
        ["Warning: The cluster uses racks, but brokers have none"]
    );
    assert_eq!(diagnose(&facts)[0].names, ["broker 2"]);
    facts.racks.clear();
    assert_eq!(causes(&facts), [""; 0]);
    status(&mut facts, 3).reads_from_own_rack = true;
    assert_eq!(diagnose(&facts)[0].names.len(), 3);
}

#[test]
fn replicas_may_share_a_rack_only_if_no_other_is_left() {
    let mut facts = healthy();
    facts.racks = racks(&["a", "a", "b"]);
    add_topic(&mut facts, "spread", 3, 2);
    assert_eq!(causes(&facts), [""; 0]);
    add_topic(&mut facts, "crowded", 2, 1);
    let findings = diagnose(&facts);
    assert_eq!(findings.len(), 1);
    assert_eq!(findings[0].evidence[0], "This concerns crowded-0.");
    assert!(!findings[0].makes_unhealthy && !findings[0].fails_doctor);
}

#[test]
fn a_rack_is_out_of_use_only_if_no_directory_takes_replicas() {
    let crowded = |facts: &Facts| {
        let mut findings = diagnose(facts).into_iter();
        let finding = findings.find(|finding| finding.kind == FindingKind::UnevenRacks);
        finding.map(|finding| finding.severity)
    };
    let mut facts = healthy();
    facts.racks = racks(&["a", "a", "b"]);
    add_topic(&mut facts, "spread", 3, 2);
    add_topic(&mut facts, "crowded", 2, 1);
    facts.brokers.get_mut(&2).unwrap().is_up = false;
    assert_eq!(crowded(&facts), Some(Severity::Warning));
    let moving = MoveFacts {
        replicas: 3,
        copying: vec![2],
    };
    facts.moves.insert(TopicPartition::new("spread", 0), moving);
    assert_eq!(crowded(&facts), Some(Severity::Notice));
    let drained = facts.brokers.get_mut(&2).unwrap();
    drained.is_up = true;
    drained.directories.push(DirectoryFacts {
        is_cordoned: true,
        ..DirectoryFacts::default()
    });
    assert_eq!(crowded(&facts), None);
    let directories = &mut facts.brokers.get_mut(&2).unwrap().directories;
    directories.push(DirectoryFacts {
        error: Some("KAFKA_STORAGE_ERROR".to_owned()),
        ..DirectoryFacts::default()
    });
    assert_eq!(crowded(&facts), None);
}

#[test]
fn each_problem_of_the_inventory_has_a_finding() {
    fn registry(facts: &mut Inventory) -> &mut RegistryFacts {
        facts.registry.insert(RegistryFacts {
            versions: 1,
            ..RegistryFacts::default()
        })
    }
    let expect = |cause: &str, change: fn(&mut Inventory)| {
        let mut facts = healthy();
        change(inventory(&mut facts));
        let causes = causes(&facts);
        assert!(causes.len() == 1 && causes[0].contains(cause), "{causes:?}");
    };
    expect("cannot read", |all| {
        registry(all).read_error = Some("no leader".to_owned());
    });
    expect("Warning: Schema ids", |all| registry(all).conflicting_ids = 1);
    expect("retention", |all| registry(all).has_retention = true);
    expect("skipped", |all| registry(all).unreadable_records = 1);
    expect("cannot parse", |all| registry(all).unparsable_schemas = 1);
    expect("without TLS", |all| registry(all).exposes_passwords = true);
    expect("Notice", |all| {
        registry(all).read_only_reason = Some("foreign".to_owned());
    });
    expect("ACLs", |all| all.unenforced_acls.push(Default::default()));
    expect("strom.restore.from", |all| {
        all.brokers.entry(0).or_default().has_restore_source = true;
    });
    expect("Hanging", |all| {
        let key = TopicPartition::new("orders", 0);
        all.hanging_transactions.push(HangingTransaction {
            key,
            start_offset: 3,
            last_ms: 0,
        });
    });
}

#[test]
fn an_address_is_wrong_only_if_that_of_another_gateway_works() {
    let mut facts = healthy();
    let gateway = status(&mut facts, 3);
    (gateway.machine, gateway.listeners) = ("edge-1".to_owned(), vec!["OUTSIDE".to_owned()]);
    facts
        .gateway_addresses
        .insert(GATEWAY.to_owned(), Some("refused".to_owned()));
    assert_eq!(causes(&facts), [""; 0]);
    facts.address_faults.push(AddressFault {
        address: "10.0.0.1:9100".to_owned(),
        broker: Some(0),
        ..AddressFault::default()
    });
    let has_setting = |facts: &Facts| {
        diagnose(facts)[0]
            .evidence
            .concat()
            .contains("OUTSIDE://10.0.0.1:9092")
    };
    assert!(causes(&facts)[0].contains("The address of broker 0") && has_setting(&facts));
    facts.gateway_addresses.insert("10.0.0.2:9092".to_owned(), None);
    assert_eq!(
        causes(&facts),
        [
            "Warning: The gateway on edge-1 advertises 10.0.0.1:9092, which cannot be reached from this machine"
        ]
    );
    assert!(has_setting(&facts));
}
