//! Critical alerts name their findings, and alerts use the same limits as their findings.

use crate::links::finding_kinds;
use crate::sources::read;

const RULES: &str = "deploy/monitoring/rules.yaml";

/// Each alert with its limit, and the file in `crates` that has this limit for the finding.
#[rustfmt::skip]
const LIMITS: &[(&str, &str, &str, &str)] = &[
    ("StromBackupDamaged", "[150m]", "services/broker-backups/src/backup/cleanup.rs", "from_secs(150 * 60)"),
    ("StromCertificateExpires", "< 21 * 86400", "cores/diagnosis/src/rules/services.rs", "= 21 * 86_400_000;"),
    ("StromDiskFillsSoon", ", 4 * 3600)", "cores/history/src/disk_trend.rs", "from_secs(4 * 3_600)"),
    ("StromDiskNearlyFull", "< 0.15\n", "cores/diagnosis/src/facts.rs", "free / 15 < total / 100"),
    ("StromFsyncSlow", "> 0.25\n", "services/broker/src/tasks/status_reports.rs", "from_millis(250)"),
    ("StromMirrorBehind", "> 300\n", "cores/diagnosis/src/rules/mirrors.rs", "= 300_000;"),
    ("StromRestorePointOld", "> 120 +", "cores/diagnosis/src/rules/services.rs", "= 120_000;"),
];

#[test]
fn each_critical_alert_names_kinds_of_findings() {
    let rules = read(RULES);
    let critical = rules
        .split("- alert: ")
        .filter(|alert| alert.contains("severity: critical"));
    let (critical, kinds) = (Vec::from_iter(critical), finding_kinds());
    assert!(critical.len() > 10);
    for alert in critical {
        let named = alert
            .lines()
            .find_map(|line| line.trim().strip_prefix("finding: "));
        for kind in named.unwrap_or_default().split(", ") {
            assert!(
                kinds.contains(&kind.replace('-', "")),
                "no kind \"{kind}\" for {alert}"
            );
        }
    }
}

#[test]
fn the_limit_of_an_alert_and_of_its_finding_change_together() {
    let rules = read(RULES);
    for (name, of_alert, file, of_finding) in LIMITS {
        let alert = rules.split("- alert: ").find(|alert| alert.starts_with(name));
        assert!(
            alert.is_some_and(|alert| alert.contains(of_alert)),
            "the limit of {name} has changed; check {file}"
        );
        let source = read(&format!("crates/{file}"));
        assert!(
            source.contains(name) && source.contains(of_finding),
            "the limit in {file} has changed; check {name}"
        );
    }
}
