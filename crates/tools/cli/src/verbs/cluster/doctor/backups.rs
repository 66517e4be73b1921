//! Finds restore points that are too old, and restored clusters that still keep all data.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_operations::health::health_report;
use strom_operations::partition_names::named;

use super::{Findings, Verdict};
use crate::admin_port::servers::value;
use crate::kafka::Client;
use crate::kafka::admin::configs::ConfigEntry;

const RESTORE_FROM: &str = "strom.restore.from";
const INTERVAL: &str = "strom.backup.interval.ms";
const AGE: &str = "strom_controller_restore_point_age_seconds";
/// Restore points may be late by this many intervals.
const INTERVALS_MAX: u32 = 10;
/// A change of the leader delays a restore point by some seconds.
const AGE_MIN: Duration = Duration::from_secs(120);

const FREE: &str = "once you have checked the restored data, remove strom.restore.from and restart the brokers (docs/operating/backups.md)";
const NOT_WRITTEN: &str =
    "the status of the nodes says what prevents restore points (docs/operating/backups.md)";

/// `strom.backup.interval.ms` of the cluster.
pub(super) fn interval(brokers: &BTreeMap<i32, Vec<ConfigEntry>>) -> Option<Duration> {
    let mut entries = brokers.values().flatten();
    let entry = entries.find(|entry| entry.key == INTERVAL)?;
    entry.value.as_deref()?.parse().ok().map(Duration::from_millis)
}

/// Then `strom.restore.from` pauses nothing.
pub(super) async fn was_restored_in_safe_mode(client: &Client) -> bool {
    let report = health_report(client).await.ok().flatten();
    let restored = report.and_then(|report| report.nodes?.restored_cluster);
    restored.is_some_and(|restored| restored.began_safe_mode)
}

impl Findings {
    pub(super) fn restored(&mut self, brokers: &BTreeMap<i32, Vec<ConfigEntry>>) {
        let is_set = |entry: &ConfigEntry| {
            entry.key == RESTORE_FROM && entry.value.as_deref().is_some_and(|value| !value.is_empty())
        };
        let restored = brokers.iter().filter(|(_, entries)| entries.iter().any(is_set));
        let restored: Vec<String> = restored.map(|(id, _)| format!("broker {id}")).collect();
        if !restored.is_empty() {
            let detail = format!("{RESTORE_FROM} is set: no data expires, so the disks fill");
            self.add(Verdict::Warning, "backup", &named(&restored), detail);
            self.advise(FREE);
        }
    }

    /// Only the active controller has the age of the newest restore point.
    pub(super) fn restore_point(&mut self, subject: &str, metrics: &str, interval: Option<Duration>) {
        let Some(age) = value(metrics, AGE).and_then(|age| Duration::try_from_secs_f64(age).ok()) else {
            return;
        };
        let limit = AGE_MIN.max(interval.unwrap_or_default().saturating_mul(INTERVALS_MAX));
        if age > limit {
            let detail = format!(
                "there has been no restore point for {} minutes: younger changes could not be restored",
                age.as_secs() / 60
            );
            self.add(Verdict::Failed, "backup", subject, detail);
            self.advise(NOT_WRITTEN);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(key: &str, value: &str) -> ConfigEntry {
        ConfigEntry {
            key: key.to_owned(),
            value: Some(value.to_owned()),
            source: "static",
            is_default: false,
            read_only: false,
            sensitive: false,
            kind: "string",
            documentation: None,
            synonyms: Vec::new(),
        }
    }

    #[test]
    fn old_restore_points_fail() {
        let brokers = BTreeMap::from([(1, vec![entry(INTERVAL, "60000")])]);
        for (age, interval, found) in [
            ("90", None, 0),
            ("121.5", None, 1),
            ("500", interval(&brokers), 0),
            ("700", interval(&brokers), 1),
            ("NaN", None, 0),
        ] {
            let mut findings = Findings::default();
            findings.restore_point("c:1", &format!("{AGE} {age}\n"), interval);
            assert_eq!(findings.of(Verdict::Failed).count(), found, "{age}");
        }
    }

    #[test]
    fn restored_clusters_are_named() {
        let mut findings = Findings::default();
        findings.restored(&BTreeMap::from([(1, vec![entry(RESTORE_FROM, "")])]));
        assert!(findings.0.is_empty());
        findings.restored(&BTreeMap::from([(1, vec![entry(RESTORE_FROM, "s3://b")])]));
        assert_eq!(findings.0[0].subject, "broker 1");
    }
}
