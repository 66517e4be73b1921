//! Checks whether all nodes run the same version, and whether the last upgrade was finalized.

use std::collections::{BTreeMap, BTreeSet};

use super::dial::ServerCapabilities;
use super::{Findings, Verdict};
use crate::output::joined;
use crate::verbs::features::{Feature, STROM_VERSION};

/// Features that are raised at the end of an upgrade. Kafka's other features are enabled individually.
const RAISED_BY_UPGRADES: [&str; 2] = [STROM_VERSION, "metadata.version"];

const FINALIZE: &str =
    "run `strom features upgrade` when you no longer need to downgrade (docs/deploying/upgrading.md)";
const UPGRADE_ALL: &str =
    "upgrade all nodes to the same version; different versions are only fine during a rolling upgrade";

impl Findings {
    /// Compares the APIs and features of the brokers.
    pub(super) fn versions(&mut self, offers: &BTreeMap<i32, ServerCapabilities>) {
        let Some((first, expected)) = offers.iter().next() else {
            return;
        };
        let odd: Vec<i32> = offers
            .iter()
            .filter(|(_, offer)| offer.apis != expected.apis)
            .map(|(id, _)| *id)
            .collect();
        if odd.is_empty() {
            let detail = format!(
                "all brokers support the same {} APIs in the same versions",
                expected.apis.len()
            );
            self.add(Verdict::Ok, "versions", "brokers", detail);
        } else {
            let detail = format!(
                "brokers {} support other API versions than broker {first}",
                joined(&odd)
            );
            self.add(Verdict::Warning, "versions", "brokers", detail);
            self.advise(UPGRADE_ALL);
        }
        for name in RAISED_BY_UPGRADES {
            self.feature(name, offers);
        }
    }

    fn feature(&mut self, name: &str, offers: &BTreeMap<i32, ServerCapabilities>) {
        let features = offers.values().flat_map(|offer| &offer.features);
        let levels: Vec<&Feature> = features.filter(|feature| feature.name == name).collect();
        let supported: BTreeSet<i16> = levels.iter().map(|feature| feature.supported_max).collect();
        let finalized = levels.iter().filter_map(|feature| feature.finalized).max();
        let (Some(&lowest), Some(&highest), Some(finalized)) =
            (supported.first(), supported.last(), finalized)
        else {
            return;
        };
        if lowest < highest {
            let detail = format!("some nodes support levels up to {lowest}, others up to {highest}");
            self.add(Verdict::Warning, "versions", name, detail);
            self.advise(UPGRADE_ALL);
        } else if finalized < highest {
            let detail = format!(
                "the finalized level is {finalized}, and all nodes that replied support {highest}: the last upgrade was not finalized"
            );
            self.add(Verdict::Warning, "versions", name, detail);
            self.advise(FINALIZE);
        }
    }

    /// Compares the versions that the admin servers report.
    pub(super) fn builds(&mut self, nodes: &BTreeMap<String, Vec<String>>) {
        if nodes.len() < 2 {
            return;
        }
        let each: Vec<String> = nodes
            .iter()
            .map(|(version, nodes)| format!("{version} at {}", nodes.join(", ")))
            .collect();
        self.add(Verdict::Warning, "versions", "nodes", each.join("; "));
        self.advise(UPGRADE_ALL);
    }
}
