//! A problem with its cause, its evidence, its symptoms and what to do next.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use strom_types::TopicPartition;

/// The worst is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// A part of the cluster does not work. Problems that a client can cause by itself are never failures.
    Failure,
    Warning,
    /// It may be intended, or end by itself.
    Notice,
}

/// Each kind has a section in the manual. Among equally urgent findings that began together, earlier kinds come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum FindingKind {
    Unreachable,
    NoQuorum,
    LostMetadata,
    BadNetwork,
    BadZone,
    BadMachine,
    CutOffNode,
    SlowNode,
    BrokenLink,
    SlowLink,
    HangingGateway,
    FailedDirectory,
    UnusableLog,
    RestartLoop,
    HangingBroker,
    BrokerDown,
    ControllerDown,
    FullDisk,
    SlowDisk,
    DamagedLog,
    OutdatedLeader,
    NoLeader,
    WaitingForBackup,
    GatewayDown,
    WrongAddress,
    UnreachableAddress,
    ObjectStore,
    IncompleteRestore,
    UnpinnedRestore,
    MissingProducerState,
    SafeMode,
    KeptLogs,
    WrongClock,
    DisputedSetting,
    MisplacedKey,
    NoRestorePoints,
    IncompleteBackup,
    DamagedBackup,
    ExpiringCertificate,
    ConnectionLimit,
    WaitingRequests,
    FailedLogin,
    MissingAcl,
    RecordTooLarge,
    InvalidRecord,
    RepeatedError,
    Quota,
    DeadLetters,
    UnavailableRegistry,
    SchemaIdConflict,
    HangingTransaction,
    OpenTransaction,
    ExpiredRecords,
    CompactedRecords,
    UnassignedPartitions,
    Rebalancing,
    StuckPartition,
    HotPartition,
    SlowGroup,
    SkippedRecords,
    Mirror,
    NonVotingController,
    ThrottledReplicas,
    ReplicasOutOfSync,
    StalledMove,
    Balancer,
    FillingDisk,
    NearlyFullDisk,
    UncleanElection,
    ReplicaAlarm,
    SkippedDamage,
    DemotedBroker,
    Restarting,
    UnknownTopic,
    StoppedGroup,
    NotChecked,
    UnsafeTopic,
    UnsafeDefault,
    UnevenRacks,
    UnsafeAccess,
    UnenforcedAcl,
    RegistryRisk,
    PausedRetention,
    VoterCount,
    MixedVersions,
    UnfinishedUpgrade,
    RackWithoutGateway,
    UnevenLeaders,
    ClockSkew,
    ResourceLimit,
    UnreadyNode,
    DegradedNode,
    SharedFileSystem,
    UncompactableBatch,
}

impl FindingKind {
    /// Whether all its findings are about something that is over, and is only remembered. They are never failures.
    fn is_event(self) -> bool {
        matches!(
            self,
            Self::UncleanElection | Self::ReplicaAlarm | Self::SkippedDamage | Self::SkippedRecords
        )
    }

    fn fails_doctor(self) -> bool {
        matches!(
            self,
            Self::HangingTransaction
                | Self::UnavailableRegistry
                | Self::SchemaIdConflict
                | Self::ClockSkew
                | Self::UnreadyNode
        )
    }

    /// Whether it is about the network, a node or its storage.
    pub(crate) fn is_about_infrastructure(self) -> bool {
        self <= Self::ObjectStore
    }

    /// Whether it is about how the cluster and its processes are set up. This includes a node's own status, which must
    /// not come before the finding that names the cause.
    pub fn is_about_setup(self) -> bool {
        (Self::UnsafeTopic..=Self::DegradedNode).contains(&self)
    }
}

/// What to look at next.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case", tag = "type")]
pub enum Subject {
    #[default]
    Cluster,
    Controllers,
    Broker {
        id: i32,
    },
    Gateway {
        name: String,
    },
    Topic {
        name: String,
    },
    Record {
        topic: String,
        partition: i32,
        offset: i64,
    },
    Group {
        name: String,
    },
    Transaction {
        name: String,
    },
    User {
        name: String,
    },
    Mirror {
        name: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub severity: Severity,
    pub kind: FindingKind,
    /// It is about something that is over, and is only remembered. It explains no present problem.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_event: bool,
    pub subject: Subject,
    /// One line. It has no measurements, so it stays the same while the problem lasts.
    pub cause: String,
    /// Sentences.
    pub evidence: Vec<String>,
    /// Sentences about the partitions, clients and groups that are affected.
    pub symptoms: Vec<String>,
    /// The consumer groups that are affected.
    pub groups: BTreeSet<String>,
    pub advice: String,
    /// For a shell.
    pub command: Option<String>,
    /// How long the problem has lasted, if that is known.
    #[serde(rename = "lasted_ms")]
    pub age_ms: Option<u64>,
    /// The consumers that this problem holds up: a client id, and a topic. `None` = in all topics.
    #[serde(skip)]
    pub(crate) consumers: BTreeSet<(String, Option<String>)>,
    /// The topics whose records its group has lost, each with the age of the last loss.
    #[serde(skip)]
    pub(crate) lost_topics: BTreeMap<String, u64>,
    /// It is about errors that keep consumers out of their group.
    #[serde(skip)]
    pub(crate) refuses_members: bool,
    /// The brokers whose bad links this explains, with or without the subject.
    #[serde(skip)]
    pub(crate) brokers: BTreeSet<i32>,
    /// The bad links between brokers that this explains and that no tunnel bypasses, each from the broker that reports it.
    #[serde(skip)]
    pub(crate) links: BTreeSet<(i32, i32)>,
    /// The only partitions of its broker that it concerns. `None` = all.
    #[serde(skip)]
    pub(crate) partitions: Option<BTreeSet<TopicPartition>>,
    /// The id of the controller that is down.
    #[serde(skip)]
    pub(crate) controller: Option<i32>,
    /// Whether it is a reason why the cluster is not healthy. So is a restart, although it is only a notice.
    #[serde(skip)]
    pub makes_unhealthy: bool,
    /// Even as a warning, it fails the doctor. `cluster health` accepts it, because a rolling restart must not wait for it.
    #[serde(skip)]
    pub fails_doctor: bool,
    /// The topics, nodes or ACLs that it is about, if the subject cannot name them all.
    #[serde(skip)]
    pub names: Vec<String>,
    /// The unreachable addresses that this explains.
    #[serde(skip)]
    pub addresses: Vec<String>,
}

impl Finding {
    pub(crate) fn new(
        severity: Severity,
        kind: FindingKind,
        subject: Subject,
        cause: impl Into<String>,
    ) -> Self {
        Finding {
            severity,
            kind,
            is_event: kind.is_event(),
            subject,
            cause: cause.into(),
            evidence: Vec::new(),
            symptoms: Vec::new(),
            groups: BTreeSet::new(),
            advice: String::new(),
            command: None,
            age_ms: None,
            consumers: BTreeSet::new(),
            lost_topics: BTreeMap::new(),
            refuses_members: false,
            brokers: BTreeSet::new(),
            links: BTreeSet::new(),
            partitions: None,
            controller: None,
            makes_unhealthy: false,
            fails_doctor: kind.fails_doctor(),
            names: Vec::new(),
            addresses: Vec::new(),
        }
    }

    pub(crate) fn evidence(mut self, sentence: impl Into<String>) -> Self {
        self.evidence.push(sentence.into());
        self
    }

    pub(crate) fn symptom(mut self, sentence: impl Into<String>) -> Self {
        self.symptoms.push(sentence.into());
        self
    }

    pub(crate) fn advice(mut self, advice: impl Into<String>) -> Self {
        self.advice = advice.into();
        self
    }

    pub(crate) fn command(mut self, command: impl Into<String>) -> Self {
        self.command = Some(command.into());
        self
    }

    pub(crate) fn names(mut self, names: impl IntoIterator<Item = String>) -> Self {
        self.names.extend(names);
        self
    }

    pub(crate) fn since(mut self, age_ms: impl Into<Option<u64>>) -> Self {
        self.age_ms = age_ms.into();
        self
    }

    pub(crate) fn event(mut self, is_event: bool) -> Self {
        self.is_event = is_event;
        self
    }

    pub(crate) fn is_about_broker(&self, id: i32) -> bool {
        self.subject == (Subject::Broker { id }) || self.brokers.contains(&id)
    }

    /// Whether it can affect this partition. `None` = the broker as a whole, or an unknown partition.
    pub(crate) fn covers(&self, key: Option<&TopicPartition>) -> bool {
        let only = self.partitions.as_ref();
        only.is_none_or(|only| key.is_some_and(|key| only.contains(key)))
    }

    pub(crate) fn is_about_brokers(&self) -> bool {
        matches!(self.subject, Subject::Broker { .. }) || !self.brokers.is_empty()
    }

    /// Whether it reports that a single node is missing.
    pub(crate) fn is_absence(&self) -> bool {
        use FindingKind::{
            BrokerDown, ControllerDown, CutOffNode, GatewayDown, HangingBroker, HangingGateway, Restarting,
        };
        matches!(
            self.kind,
            HangingBroker
                | BrokerDown
                | HangingGateway
                | GatewayDown
                | CutOffNode
                | ControllerDown
                | Restarting
        )
    }

    /// Makes the finding of a node a symptom of this one.
    pub(crate) fn absorb(&mut self, symptom: Finding) {
        self.addresses.extend(symptom.addresses.iter().cloned());
        self.explain(symptom);
    }

    /// Makes another finding a symptom of this one, which becomes at least as severe.
    pub(crate) fn explain(&mut self, effect: Finding) {
        self.severity = self.severity.min(effect.severity);
        self.makes_unhealthy |= effect.makes_unhealthy;
        self.fails_doctor |= effect.fails_doctor;
        self.symptoms.push(format!("{}.", effect.cause));
        self.groups.extend(effect.groups);
    }
}
