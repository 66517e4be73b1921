//! The conditions under which a lost volume is replaced.

use strom_kafka_client::PartitionView;

use super::super::storage_pod::tests::broker;
use super::*;

const DELAY: Duration = Duration::from_secs(300);

type Change = fn(&mut Case);

/// Five brokers, of which broker 2 has lost its node.
struct Case {
    pods: Vec<StoragePod>,
    replicas: Replicas,
    is_known: bool,
}

impl Case {
    fn new() -> Self {
        let partition = |replicas: [i32; 3]| PartitionView {
            leader: replicas[0],
            leader_epoch: 0,
            replicas: replicas.into(),
            isr: replicas.into(),
            offline: Vec::new(),
        };
        let topic = TopicView {
            name: "orders".to_owned(),
            id: Default::default(),
            internal: false,
            partitions: BTreeMap::from([(0, partition([0, 1, 2])), (1, partition([0, 3, 4]))]),
        };
        let mut case = Case {
            pods: (0..5).map(|id| broker(id, "1Gi", "1Gi")).collect(),
            replicas: Replicas {
                topics: vec![topic],
                registered_brokers: (0..5).collect(),
                min_isr: BTreeMap::from([("orders".to_owned(), 2)]),
                ..Replicas::default()
            },
            is_known: true,
        };
        case.lose(2);
        case
    }

    fn lose(&mut self, index: usize) {
        let pod = &mut self.pods[index];
        pod.unscheduled_pod = Some(Object::default());
        pod.node = Some(VolumeNode::Lost("node".to_owned()));
        self.replicas.fenced_brokers.insert(pod.id);
        for partition in self.replicas.topics[0].partitions.values_mut() {
            partition.isr.retain(|id| *id != pod.id);
        }
    }

    fn claim(&mut self) -> &mut Object {
        self.pods[2].claim.as_mut().unwrap()
    }

    fn set_zone(&mut self) {
        self.claim().metadata.annotations = Some([("strom/zone".to_owned(), "c".to_owned())].into());
    }

    fn steps_without_delay(&self) -> String {
        self.steps(&mut Replacement::new(Duration::ZERO), 0)
    }

    fn partition(&mut self, index: i32) -> &mut PartitionView {
        self.replicas.topics[0].partitions.get_mut(&index).unwrap()
    }

    fn steps(&self, replacement: &mut Replacement, delays: u32) -> String {
        let replicas = self.is_known.then_some(&self.replicas).ok_or("no answer");
        let steps = replacement.steps(&self.pods, replicas, Mono(0) + DELAY * delays);
        let show = |step: &Step<'_>| match step {
            Step::DeleteClaim(_, claim, _) => format!("delete {}", claim.uid()),
            Step::DeletePod(_) => "delete pod".to_owned(),
            Step::Wait(_, event) => event.message.clone(),
        };
        steps.iter().map(show).collect::<Vec<_>>().join("; ")
    }
}

#[test]
fn the_claim_is_deleted_after_the_delay_and_the_pod_after_the_claim() {
    let (mut case, mut replacement) = (Case::new(), Replacement::new(DELAY));
    assert!(case.steps(&mut replacement, 0).ends_with("if that lasts 300 s"));
    assert_eq!(case.steps(&mut replacement, 1), "delete claim-2");
    case.pods[2].claim = None;
    assert_eq!(case.steps(&mut Replacement::new(DELAY), 1), "delete pod");
    case.pods[2].unscheduled_pod = None;
    assert_eq!(case.steps(&mut replacement, 1), "");
}

#[test]
fn each_broken_condition_keeps_the_claim_and_restarts_the_delay() {
    let changes: [(Change, &str); 16] = [
        (|case| case.pods[2].unscheduled_pod = None, ""),
        (|case| case.pods[2].node = None, "bound to a single node"),
        (
            |case| case.pods[2].node = Some(VolumeNode::Exists("a".to_owned())),
            "node a still exists",
        ),
        (
            |case| case.claim().status["phase"] = "Lost".into(),
            "bound to a single node",
        ),
        (
            |case| {
                case.claim().metadata.deletion_timestamp = case.claim().metadata.creation_timestamp.clone();
            },
            "still holds it",
        ),
        (|case| case.is_known = false, "no answer"),
        (
            |case| case.replicas.may_be_safe_mode = true,
            "in safe mode, or has not reported that it is not",
        ),
        (|case| case.replicas.fenced_brokers.clear(), "broker 2 as fenced"),
        (
            |case| case.partition(0).isr.push(2),
            "may need its replica on broker 2",
        ),
        (
            |case| case.replicas.eligible_leaders = [(TopicPartition::new("orders", 0), vec![2])].into(),
            "on broker 2",
        ),
        (
            |case| case.partition(0).leader = -1,
            "may need its replica on broker 2",
        ),
        (|case| case.partition(0).isr = vec![0], "than min.insync.replicas"),
        (|case| case.replicas.min_isr.clear(), "of topic orders is unknown"),
        (
            |case| case.replicas.registered_brokers.clear(),
            "has replicas and is not registered",
        ),
        (Case::set_zone, "zone c has no ready node for the pod"),
        (
            |case| case.partition(0).replicas.push(4),
            "broker 4 has replicas that are not in sync",
        ),
    ];
    for (change, cause) in changes {
        let (mut broken, mut replacement) = (Case::new(), Replacement::new(DELAY));
        change(&mut broken);
        Case::new().steps(&mut replacement, 0);
        assert!(
            !broken.steps(&mut replacement, 1).starts_with("delete"),
            "{cause}"
        );
        let steps = broken.steps(&mut replacement, 2);
        assert!(
            steps.ends_with(cause) && steps.is_empty() == cause.is_empty(),
            "{steps}"
        );
        assert!(
            Case::new().steps(&mut replacement, 3).ends_with("300 s"),
            "{cause}"
        );
        assert_eq!(Case::new().steps(&mut replacement, 4), "delete claim-2");
    }
}

#[test]
fn a_successor_of_the_claim_has_its_own_delay() {
    let (mut case, mut replacement) = (Case::new(), Replacement::new(DELAY));
    case.steps(&mut replacement, 0);
    case.claim().metadata.uid = Some("successor".to_owned());
    assert!(case.steps(&mut replacement, 1).ends_with("300 s"));
}

#[test]
fn two_lost_volumes_of_a_partition_are_replaced_one_after_the_other() {
    let (mut case, mut replacement) = (Case::new(), Replacement::new(DELAY));
    case.partition(0).replicas.push(4);
    case.lose(4);
    case.steps(&mut replacement, 0);
    assert_eq!(case.steps(&mut replacement, 1), "delete claim-2");
    case.pods[2] = broker(2, "1Gi", "1Gi");
    assert!(
        case.steps(&mut replacement, 2)
            .ends_with("broker 2 has replicas that are not in sync")
    );
    case.partition(0).isr.push(2);
    case.steps(&mut replacement, 3);
    assert_eq!(case.steps(&mut replacement, 4), "delete claim-4");
}

#[test]
fn reassignments_do_not_delay_a_replacement() {
    let mut case = Case::new();
    (case.partition(0).replicas, case.partition(0).isr) = (vec![0, 2], vec![0]);
    case.partition(1).replicas.push(1);
    for (partition, added) in [(0, 2), (1, 1)] {
        let moving = Reassignment {
            adding: vec![added],
            ..Reassignment::default()
        };
        case.replicas
            .reassignments
            .insert(TopicPartition::new("orders", partition), moving);
    }
    assert_eq!(
        case.steps(&mut Replacement::new(Duration::ZERO), 0),
        "delete claim-2"
    );
}

#[test]
fn a_lagging_replica_of_another_partition_delays_no_replacement() {
    let mut case = Case::new();
    case.partition(1).isr = vec![0, 3];
    assert_eq!(case.steps_without_delay(), "delete claim-2");
}

#[test]
fn a_broker_that_was_scaled_away_gets_a_volume_in_any_zone() {
    let mut case = Case::new();
    case.set_zone();
    case.replicas.fenced_brokers.clear();
    case.partition(0).replicas = vec![0, 1];
    assert!(case.steps_without_delay().ends_with("as fenced"));
    case.replicas.registered_brokers.remove(&2);
    assert_eq!(case.steps_without_delay(), "delete claim-2");
}

#[test]
fn with_hard_anti_affinity_the_zone_needs_a_node_without_a_peer() {
    let mut case = Case::new();
    case.set_zone();
    case.pods[0].host = Some("used".to_owned());
    case.pods[2].nodes_in_zone.push("used".to_owned());
    assert_eq!(case.steps_without_delay(), "delete claim-2");
    case.pods[2].unscheduled_pod.as_mut().unwrap().spec = serde_json::json!({
        "affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{}]}},
    });
    assert!(case.steps_without_delay().ends_with("no ready node for the pod"));
    case.pods[2].nodes_in_zone.push("free".to_owned());
    assert_eq!(case.steps_without_delay(), "delete claim-2");
}

#[test]
fn a_controller_gets_a_volume_only_while_the_others_are_a_majority_with_a_leader() {
    let changes: [(Change, &str); 10] = [
        (|_| (), "delete claim-2"),
        (|case| case.replicas.voters.all = [0].into(), "delete claim-2"),
        (|case| case.replicas.voters.has_leader = false, "has no leader"),
        (|case| case.replicas.voters.silent.clear(), "still running"),
        (
            |case| case.replicas.voters.silent = [1, 2].into(),
            "not a majority",
        ),
        (|case| case.replicas.voters.lagging = [1].into(), "not a majority"),
        (|case| case.replicas.voters.all = [0, 2].into(), "not a majority"),
        (|case| case.lose(1), "not a majority"),
        (|case| case.replicas.may_be_safe_mode = true, "that it is not"),
        (Case::set_zone, "no ready node for the pod"),
    ];
    for (change, expected) in changes {
        let mut case = Case::new();
        for pod in &mut case.pods {
            pod.tier = StorageTier::Controllers;
        }
        case.replicas.voters = Voters {
            has_leader: true,
            all: [0, 1, 2].into(),
            silent: [2].into(),
            ..Voters::default()
        };
        change(&mut case);
        let steps = case.steps_without_delay();
        assert!(steps.ends_with(expected), "{steps}");
    }
}

#[test]
fn a_claim_stays_while_its_pod_could_leave_the_zone() {
    let mut case = Case::new();
    case.set_zone();
    case.pods[2].nodes_in_zone.push("near".to_owned());
    case.pods[2].nodes_elsewhere.push("far".to_owned());
    for (action, expected) in [
        ("ScheduleAnyway", "outside zone c"),
        ("DoNotSchedule", "delete claim-2"),
    ] {
        case.pods[2].unscheduled_pod.as_mut().unwrap().spec = serde_json::json!({"topologySpreadConstraints": [
            {"topologyKey": "topology.kubernetes.io/zone", "maxSkew": 1, "whenUnsatisfiable": action},
        ]});
        assert!(case.steps_without_delay().contains(expected), "{action}");
    }
}
