//! Puts the findings of the shared diagnosis before the doctor's own checks.

use strom_diagnosis::{Finding, FindingKind as Kind, Severity, Subject};
use strom_operations::examiner::Examination;
use strom_operations::health::ClusterHealth;
use strom_operations::partition_names::{counted, named};
use strom_types::quantity;

use super::{CheckResult, Findings, Verdict};

impl Findings {
    pub(super) fn add_diagnosis(&mut self, examination: Examination) {
        let Examination {
            mut findings,
            health,
            paces,
            ..
        } = examination;
        // The doctor knows more about why it cannot connect.
        let cannot_connect = self
            .of(Verdict::Failed)
            .any(|own| ["bootstrap", "address"].contains(&own.check));
        findings.retain(|finding| {
            !cannot_connect || ![Kind::Unreachable, Kind::UnreachableAddress].contains(&finding.kind)
        });
        let has_certificate = findings
            .iter()
            .any(|finding| finding.kind == Kind::ExpiringCertificate);
        self.0.retain_mut(|own| {
            let names_address =
                |finding: &&Finding| own.address.iter().any(|one| finding.addresses.contains(one));
            match findings.iter().find(names_address) {
                // It still fails the doctor, unlike the address of a gateway that is restarting.
                Some(cause) if cause.kind == Kind::WrongAddress => {
                    own.is_symptom = true;
                    true
                }
                Some(_) => false,
                None => !(has_certificate && own.check == "certificate" && own.verdict == Verdict::Warning),
            }
        });
        let is_complete =
            health.cluster_id.is_some() && findings.iter().all(|finding| finding.kind != Kind::NotChecked);
        let has_rights = self.0.iter().all(|own| own.check != "rights");
        if has_rights && health.cluster_id.is_some() {
            self.add_health(&health, &findings);
        }
        self.0.splice(..0, findings.into_iter().map(result_of));
        let groups = match paces.len() {
            0 => "there are no groups that this user may describe".to_owned(),
            count => format!("no problem in {}", quantity(count, "group")),
        };
        // Only the diagnosis makes these checks.
        for (check, subject, detail) in [
            (
                "partitions",
                "all",
                "all partitions have a leader and all replicas in sync",
            ),
            (
                "disks",
                "brokers",
                "all log directories are online and have free space",
            ),
            ("groups", "consumer groups", &groups),
        ] {
            if is_complete
                && has_rights
                && health.healthy
                && self.0.iter().all(|result| result.check != check)
            {
                self.add(Verdict::Ok, check, subject, detail);
            }
        }
    }

    /// Scripts read the check `partitions`, and wait with the doctor until a restart has ended.
    fn add_health(&mut self, health: &ClusterHealth, findings: &[Finding]) {
        let has_failure = findings
            .iter()
            .any(|finding| finding.severity == Severity::Failure);
        let failed = |check, subject, detail| CheckResult {
            verdict: Verdict::Failed,
            check,
            subject,
            detail,
            advice: Some("see the finding that names the cause".to_owned()),
            finding: None,
            is_symptom: has_failure,
            address: None,
        };
        let problems = health.unhealthy.by_problem();
        let mut results = Vec::from_iter(problems.map(|(list, what)| {
            failed(
                "partitions",
                named(list),
                format!("{} {what}", counted(list.len())),
            )
        }));
        if results.is_empty() && !health.healthy && !has_failure {
            results.push(failed("nodes", "all".to_owned(), health.reasons.join("; ")));
        }
        self.0.extend(results);
    }

    /// Keeps only the kinds of the shared findings. They contain names that no other request returns.
    pub(crate) fn remove_diagnosed_names(&mut self) {
        for result in &mut self.0 {
            if let Some(finding) = result.finding.take() {
                (result.subject, result.detail, result.advice) =
                    (String::new(), format!("{:?}", finding.kind), None);
            }
        }
    }
}

fn result_of(finding: Finding) -> CheckResult {
    let texts = finding.evidence.iter().chain(&finding.symptoms);
    CheckResult {
        verdict: match finding.severity {
            Severity::Failure => Verdict::Failed,
            Severity::Warning if finding.fails_doctor => Verdict::Failed,
            Severity::Warning => Verdict::Warning,
            Severity::Notice => Verdict::Info,
        },
        check: check_of(finding.kind),
        subject: match finding.names.is_empty() {
            true => subject_of(&finding.subject),
            false => named(&finding.names),
        },
        detail: texts.fold(format!("{}.", finding.cause), |detail, text| {
            format!("{detail} {text}")
        }),
        advice: Some(finding.advice.clone()),
        finding: Some(finding),
        is_symptom: false,
        address: None,
    }
}

fn check_of(kind: Kind) -> &'static str {
    match kind {
        Kind::Unreachable | Kind::HangingGateway | Kind::GatewayDown => "bootstrap",
        Kind::UnreachableAddress | Kind::WrongAddress | Kind::BrokerDown | Kind::HangingBroker => "address",
        Kind::NoQuorum
        | Kind::ControllerDown
        | Kind::NonVotingController
        | Kind::VoterCount
        | Kind::LostMetadata
        | Kind::SafeMode => "quorum",
        Kind::BadNetwork
        | Kind::BadZone
        | Kind::BadMachine
        | Kind::CutOffNode
        | Kind::SlowNode
        | Kind::BrokenLink
        | Kind::SlowLink
        | Kind::DemotedBroker => "network",
        Kind::RestartLoop
        | Kind::Restarting
        | Kind::WrongClock
        | Kind::DisputedSetting
        | Kind::MisplacedKey
        | Kind::UnreadyNode
        | Kind::DegradedNode
        | Kind::NotChecked => "nodes",
        Kind::ResourceLimit | Kind::UncompactableBatch => "limits",
        Kind::ClockSkew => "clocks",
        Kind::FailedDirectory
        | Kind::UnusableLog
        | Kind::FullDisk
        | Kind::SlowDisk
        | Kind::NearlyFullDisk
        | Kind::FillingDisk
        | Kind::DamagedLog
        | Kind::KeptLogs
        | Kind::SharedFileSystem => "disks",
        Kind::NoLeader
        | Kind::OutdatedLeader
        | Kind::ReplicasOutOfSync
        | Kind::ThrottledReplicas
        | Kind::MissingProducerState => "partitions",
        Kind::Balancer | Kind::StalledMove | Kind::UnevenLeaders => "balance",
        Kind::UnsafeTopic => "replication",
        Kind::UnsafeDefault => "defaults",
        Kind::MixedVersions | Kind::UnfinishedUpgrade => "versions",
        Kind::RackWithoutGateway | Kind::UnevenRacks => "racks",
        Kind::UnsafeAccess => "security",
        Kind::UnenforcedAcl => "acls",
        Kind::UnavailableRegistry | Kind::RegistryRisk | Kind::SchemaIdConflict => "schemas",
        Kind::UncleanElection | Kind::ReplicaAlarm | Kind::SkippedDamage => "events",
        Kind::WaitingForBackup
        | Kind::IncompleteRestore
        | Kind::UnpinnedRestore
        | Kind::PausedRetention
        | Kind::ObjectStore
        | Kind::NoRestorePoints
        | Kind::DamagedBackup
        | Kind::IncompleteBackup => "backup",
        Kind::ExpiringCertificate => "certificate",
        Kind::FailedLogin | Kind::MissingAcl | Kind::ConnectionLimit | Kind::Quota => "clients",
        Kind::WaitingRequests | Kind::RepeatedError => "clients",
        Kind::RecordTooLarge | Kind::InvalidRecord | Kind::UnknownTopic => "clients",
        Kind::OpenTransaction | Kind::HangingTransaction => "transactions",
        Kind::DeadLetters | Kind::ExpiredRecords | Kind::SkippedRecords | Kind::CompactedRecords => "groups",
        Kind::UnassignedPartitions | Kind::Rebalancing | Kind::StuckPartition => "groups",
        Kind::HotPartition | Kind::SlowGroup | Kind::StoppedGroup => "groups",
        Kind::Mirror => "mirrors",
    }
}

fn subject_of(subject: &Subject) -> String {
    match subject {
        Subject::Cluster => "cluster".to_owned(),
        Subject::Controllers => "controllers".to_owned(),
        Subject::Broker { id } => format!("broker {id}"),
        Subject::Record { topic, partition, .. } => format!("{topic}-{partition}"),
        Subject::Gateway { name }
        | Subject::Topic { name }
        | Subject::Group { name }
        | Subject::Transaction { name }
        | Subject::User { name }
        | Subject::Mirror { name } => name.clone(),
    }
}
