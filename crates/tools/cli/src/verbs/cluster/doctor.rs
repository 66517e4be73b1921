//! `strom cluster doctor`: shows the findings that all tools share, and checks what only this machine can: the
//! addresses, the admin ports and a node's files.

mod accounts;
mod addresses;
mod certificates;
mod diagnosis;
mod dial;
mod inventory;
mod machine;
mod nodes;

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use serde::Serialize;
use strom_diagnosis::Finding;
use strom_operations::examiner::{Examiner, is_refusal};
use strom_types::quantity;

use self::dial::DialOptions;
use crate::admin_port::processes::AdminReports;
use crate::admin_port::servers::{AdminArgs, AdminServers};
use crate::args::{ConnectionArgs, TimeSpan};
use crate::exit::Error;
use crate::kafka::KafkaError;
use crate::local_node::{LocalNode, LocalNodeArgs, LocalNodeExaminer};
use crate::output::{Block, Output, Table, Tone, View, finding_details, finding_title};

const EXAMPLES: &str = "\
Examples:
  strom cluster doctor
  strom cluster doctor -b gateway-0:9092,gateway-1:9092    checks each of them
  strom cluster doctor --admin broker-0:9644,broker-1:9644 --config /etc/strom/server.properties
  strom cluster doctor -o json | jq '.[] | select(.verdict != \"ok\")'";

/// Find problems: connects to every advertised address, and checks partitions, disks, settings, clocks and versions
///
/// Run it on a machine where clients run, since they may not reach the same addresses as this machine. With --admin
/// it also checks controllers, and nodes that cannot report. With --config it also checks the machine that
/// it runs on. The exit code is 3 if a check failed.
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct DoctorArgs {
    /// Time limit for the reply of each address
    #[arg(long, value_name = "TIME", default_value = "5s")]
    dial_timeout: TimeSpan,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
    #[command(flatten)]
    pub(crate) node: LocalNodeArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Verdict {
    Ok,
    /// Worth knowing, but it may be intended.
    Info,
    Warning,
    Failed,
    /// The check was not possible.
    Skipped,
}

#[derive(Debug, Serialize)]
struct CheckResult {
    verdict: Verdict,
    check: &'static str,
    subject: String,
    detail: String,
    /// What the user can try.
    advice: Option<String>,
    /// If the result comes from the diagnosis that all tools share.
    #[serde(skip_serializing_if = "Option::is_none")]
    finding: Option<Finding>,
    /// A finding already shows it to people.
    #[serde(skip)]
    is_symptom: bool,
    /// The address to which the doctor could not connect.
    #[serde(skip)]
    address: Option<String>,
}

#[derive(Debug, Default, Serialize)]
#[serde(transparent)]
pub(crate) struct Findings(Vec<CheckResult>);

const HIDDEN: &str =
    "use a user with more permissions in the file for --command-config, or grant them with `strom acl add`";

impl Verdict {
    fn label(self) -> &'static str {
        match self {
            Verdict::Ok => "ok",
            Verdict::Info => "info",
            Verdict::Warning => "WARNING",
            Verdict::Failed => "FAILED",
            Verdict::Skipped => "skipped",
        }
    }
}

impl View for Findings {
    fn blocks(&self) -> Vec<Block> {
        let row = |finding: &CheckResult| {
            vec![
                finding.verdict.label().to_owned(),
                finding.check.to_owned(),
                finding.subject.clone(),
                finding.detail.clone(),
            ]
        };
        let mut blocks = vec![Block::table(
            &["VERDICT", "CHECK", "SUBJECT", "DETAIL"],
            self.0.iter().map(row).collect(),
        )];
        blocks.extend(self.advice().into_iter().map(Block::Line));
        blocks
    }

    /// The problems, the worst first and each with its advice.
    fn terminal_blocks(&self) -> Vec<Block> {
        let mut rows = Vec::new();
        for verdict in [Verdict::Failed, Verdict::Warning, Verdict::Info, Verdict::Skipped] {
            let mut findings = self.of(verdict).filter(|result| !result.is_symptom).peekable();
            while let Some(finding) = findings.next() {
                if let Some(finding) = &finding.finding {
                    rows.push((verdict.label(), finding_title(finding)));
                    rows.extend(finding_details(finding).into_iter().map(|line| ("", line)));
                    continue;
                }
                rows.push((
                    verdict.label(),
                    format!("{}: {}", finding.subject, finding.detail),
                ));
                // Similar problems follow each other.
                let next = findings.peek().and_then(|next| next.advice.as_ref());
                let advice = finding.advice.as_ref().filter(|advice| next != Some(*advice));
                rows.extend(advice.map(|advice| ("", format!("try: {advice}"))));
            }
        }
        let passed = quantity(self.of(Verdict::Ok).count(), "check");
        rows.push((Verdict::Ok.label(), format!("{passed} passed")));
        let tones: Vec<Tone> = rows.iter().map(|(label, _)| Tone::of_state(label)).collect();
        let rows = rows.into_iter().map(|(label, text)| vec![label.to_owned(), text]);
        vec![Block::Table(
            Table::new(&["", ""], rows.collect()).toned(0, tones),
        )]
    }
}

impl Findings {
    fn of(&self, verdict: Verdict) -> impl Iterator<Item = &CheckResult> {
        self.0.iter().filter(move |finding| finding.verdict == verdict)
    }

    fn add(&mut self, verdict: Verdict, check: &'static str, subject: &str, detail: impl Into<String>) {
        self.0.push(CheckResult {
            verdict,
            check,
            subject: subject.to_owned(),
            detail: detail.into(),
            advice: None,
            finding: None,
            is_symptom: false,
            address: None,
        });
    }

    /// Adds an error. If the user only lacks permission, it is a warning, since the resource may be fine.
    fn request_failed(&mut self, check: &'static str, subject: &str, error: &KafkaError) {
        if is_refusal(error) {
            self.add(Verdict::Warning, check, subject, format!("not checked: {error}"));
            return self.advise(HIDDEN);
        }
        self.add(Verdict::Failed, check, subject, error.to_string());
        if let Some(advice) = error.hint() {
            self.advise(advice);
        }
    }

    /// Adds advice to the last finding.
    fn advise(&mut self, advice: &'static str) {
        if let Some(finding) = self.0.last_mut() {
            finding.advice = Some(advice.to_owned());
        }
    }

    /// The advice without duplicates, with the subjects that it applies to.
    fn advice(&self) -> Vec<String> {
        let mut advice: Vec<(&str, Vec<&str>)> = Vec::new();
        let (mut positions, mut seen) = (BTreeMap::new(), BTreeSet::new());
        for finding in &self.0 {
            let Some(text) = finding.advice.as_deref() else {
                continue;
            };
            let position: usize = *positions.entry(text).or_insert(advice.len());
            if !seen.insert((position, finding.subject.as_str())) {
                continue;
            }
            match advice.get_mut(position) {
                Some((_, subjects)) => subjects.push(&finding.subject),
                None => advice.push((text, vec![&finding.subject])),
            }
        }
        let line = |(advice, subjects): (&str, Vec<&str>)| format!("{}: {advice}", subjects.join(", "));
        advice.into_iter().map(line).collect()
    }
}

pub(super) async fn run(
    args: &DoctorArgs,
    connect: &ConnectionArgs,
    examiner: Option<&dyn LocalNodeExaminer>,
    output: &mut Output,
) -> Result<(), Error> {
    let node = args.node.examine(examiner);
    let admin = args.admin.servers(connect.profile())?;
    let findings = examine(args, connect, &admin, node.as_ref(), output).await;
    output.show(&findings)?;
    match findings.of(Verdict::Failed).count() {
        0 => Ok(()),
        failed => Err(Error::Unhealthy(format!(
            "{failed} of {} checks failed",
            findings.0.len()
        ))),
    }
}

/// Runs all checks. Every error is a finding.
pub(crate) async fn examine(
    args: &DoctorArgs,
    connect: &ConnectionArgs,
    admin: &AdminServers,
    node: Option<&LocalNode>,
    output: &mut Output,
) -> Findings {
    let how = DialOptions {
        limit: args.dial_timeout.0,
        security: connect.security(),
    };
    let mut findings = Findings::default();
    let examiner = Examiner::new(&connect.client()).waiting(how.limit).thorough();
    let (advertised, mut observation, reports) = tokio::join!(
        findings.bootstrap(connect.bootstrap(), &how),
        examiner.observe(),
        Box::pin(AdminReports::fetch(admin, how.limit))
    );
    let has_failed = |address: &str| {
        reports
            .failures
            .iter()
            .any(|node| node.address.to_string() == address)
    };
    // Without its metrics, a process would seem to be within its limits.
    let complete = reports
        .processes
        .iter()
        .filter(|process| !has_failed(&process.address));
    observation.facts.admin_ports = complete.cloned().collect();
    let examination = observation.diagnose();
    if !advertised.servers.is_empty() {
        findings.brokers(&advertised, &how, output).await;
        findings.rights(&advertised.cluster);
        findings.quorum(&observation.facts.quorum, &examination);
        findings.inventory(&examination);
    }
    findings.processes(&observation.facts, &examination.findings);
    for failure in &reports.failures {
        findings.failed_admin_port(failure);
    }
    if admin.addresses.is_empty() {
        findings.unread_admin_ports(&observation.facts);
    }
    findings.machine(node);
    findings.add_diagnosis(examination);
    findings
}
