//! Reports the admin ports that this machine cannot read, and what is unknown without them.

use strom_diagnosis::{Facts, processes, unknown_processes};
use strom_operations::partition_names::named;

use super::{Findings, Verdict};
use crate::admin_port::servers::NodeReply;

const SHOW_TOKEN: &str = "set --admin-token-file to a file with its strom.admin.token";
const NO_ANSWER: &str =
    "check that the node is up, and that strom.admin.listener accepts connections from this machine";
const LOOK: &str = "the log of the node has more details";

impl Findings {
    pub(super) fn failed_admin_port(&mut self, node: &NodeReply) {
        let (verdict, advice) = match &node.reply {
            Ok(_) if node.needs_token() => (Verdict::Warning, SHOW_TOKEN),
            Ok(_) => (Verdict::Failed, LOOK),
            Err(_) => (Verdict::Failed, NO_ANSWER),
        };
        let detail = format!("not checked: {}", node.failure());
        self.add(verdict, "nodes", &node.address.to_string(), detail);
        self.advise(advice);
    }

    /// Names what the doctor cannot know without `--admin`.
    pub(super) fn unread_admin_ports(&mut self, facts: &Facts) {
        const CHECKS: &str = "clocks, memory, open files, certificates and versions";
        let left_out = match unknown_processes(facts).as_slice() {
            _ if processes(facts).is_empty() => format!("{CHECKS} of each node"),
            [] => "the versions of nodes, and controllers that run by themselves".to_owned(),
            unknown => format!(
                "{CHECKS} of {}, and of controllers that run by themselves",
                named(unknown)
            ),
        };
        let detail = format!("not checked: {left_out} (--admin)");
        self.add(Verdict::Skipped, "nodes", "admin servers", detail);
    }
}
