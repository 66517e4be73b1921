//! Combines what is known about each process: the reports of its broker and gateway, and its admin port.

use std::collections::BTreeMap;

use strom_proto::v1::node_problem::Kind;
use strom_proto::v1::{NodeDescription, NodeStatus, ProcessStatus, ResourceUsage};

use super::gateways::gateway_name;
use super::witnesses::reports;
use crate::facts::{Facts, ProcessFacts};
use crate::finding::Subject;

#[derive(Clone, Debug)]
pub struct NodeProcess<'a> {
    /// Such as `broker 0`. `None` = it does not report.
    pub node: Option<String>,
    /// `None` = the tool has not read it.
    pub admin_port: Option<&'a ProcessFacts>,
    /// Its broker and its gateway.
    pub(crate) subjects: Vec<Subject>,
    pub(crate) not_ready: ProbeState,
    pub(crate) degraded: ProbeState,
    pub(crate) files: Option<(u64, u64)>,
    pub(crate) memory: Option<(u64, u64)>,
    /// How far its clock is ahead of the tool's.
    pub ahead_ms: Option<i64>,
}

#[derive(Clone, Debug)]
pub(crate) struct ProbeState {
    pub(crate) reasons: Vec<String>,
    /// Admin ports do not show it.
    pub(crate) lasted_ms: Option<u64>,
}

impl<'a> NodeProcess<'a> {
    fn of_report(facts: &Facts, node: &NodeDescription, status: &NodeStatus, own: &ProcessStatus) -> Self {
        let probe = |kind| {
            let problems = status.problems.iter().filter(|problem| problem.kind() == kind);
            let lasted_ms = problems.clone().filter_map(|problem| problem.lasted_ms).max();
            ProbeState {
                reasons: problems.map(|problem| problem.detail.clone()).collect(),
                lasted_ms: lasted_ms.map(|ms| ms.saturating_add(node.reported_ms_ago)),
            }
        };
        let usage = |usage: ResourceUsage| (usage.used, usage.limit);
        // The tool cannot time a report, so it compares the two clocks through that of the controller.
        let time_ms = own.time_ms.saturating_add_unsigned(node.reported_ms_ago);
        let controller = facts.nodes.time_ms.zip(facts.controller_clock);
        NodeProcess {
            node: Some(node_name(facts, status)),
            admin_port: None,
            subjects: Vec::new(),
            not_ready: probe(Kind::NotReady),
            degraded: probe(Kind::Degraded),
            files: own.files.map(usage),
            memory: own.memory.map(usage),
            ahead_ms: controller
                .map(|(now_ms, (_, ahead_ms))| time_ms.saturating_sub(now_ms).saturating_add(ahead_ms)),
        }
    }

    fn of_admin_port(port: &'a ProcessFacts) -> Self {
        let probe = |reasons: &[String]| ProbeState {
            reasons: reasons.to_vec(),
            lasted_ms: None,
        };
        NodeProcess {
            node: None,
            admin_port: Some(port),
            subjects: Vec::new(),
            not_ready: probe(&port.not_ready),
            degraded: probe(&port.degraded),
            files: port.files,
            memory: port.memory,
            ahead_ms: port.ahead_ms,
        }
    }

    /// The address of its admin port if the tool has read it, because scripts look for the address that they have passed.
    pub fn name(&self) -> &str {
        let address = self.admin_port.map(|port| port.address.as_str());
        address.or(self.node.as_deref()).unwrap_or_default()
    }

    pub fn passes_probes(&self) -> bool {
        self.not_ready.reasons.is_empty() && self.degraded.reasons.is_empty()
    }
}

pub(crate) fn node_name(facts: &Facts, status: &NodeStatus) -> String {
    let gateway = || format!("gateway {}", gateway_name(facts, status));
    status.broker_id.map_or_else(gateway, |id| format!("broker {id}"))
}

/// Each process once. An admin port is newer than a report, so its values are used.
pub fn processes(facts: &Facts) -> Vec<NodeProcess<'_>> {
    let mut reported: BTreeMap<&str, NodeProcess<'_>> = BTreeMap::new();
    for (node, status) in reports(facts) {
        let Some(own) = &status.process else { continue };
        let process = reported
            .entry(&own.id)
            .or_insert_with(|| NodeProcess::of_report(facts, node, status, own));
        process.subjects.push(match status.broker_id {
            Some(id) => Subject::Broker { id },
            None => Subject::Gateway {
                name: gateway_name(facts, status),
            },
        });
    }
    let mut all = Vec::from_iter(facts.admin_ports.iter().map(|port| {
        let mut process = NodeProcess::of_admin_port(port);
        if let Some(same) = reported.remove(port.id.as_str()) {
            (process.node, process.subjects) = (same.node, same.subjects);
        }
        process
    }));
    let mut others = Vec::from_iter(reported.into_values());
    others.sort_by(|one, other| one.node.cmp(&other.node));
    all.extend(others);
    all
}

/// The brokers and gateways whose reports lack the state of their process, as those of release 0.4 do.
pub fn unknown_processes(facts: &Facts) -> Vec<String> {
    let lacking = reports(facts).filter(|(_, status)| status.process.is_none());
    lacking.map(|(_, status)| node_name(facts, status)).collect()
}
