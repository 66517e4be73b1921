//! Finds a built-in schema registry that cannot read or change its topic.

use strom_kafka_codec::messages::DescribeSchemaRegistryResponse;
use strom_types::quantity;

use super::{Findings, Verdict};
use crate::kafka::Client;
use crate::kafka::admin::schema_registry::registry_health;

const CHECK: &str = "schemas";
const SUBJECT: &str = "schema registry";

const NO_TOPIC: &str =
    "check the leader and the replicas of the registry's topic with `strom topic describe`";
const UNREADABLE: &str =
    "the gateway's log names the first of these records; check which client has written them";

impl Findings {
    pub(super) async fn schema_registry(&mut self, client: &Client) {
        match registry_health(client).await {
            Ok(Some(health)) => self.add_registry_health(&health),
            Ok(None) => {}
            Err(error) => self.request_failed(CHECK, SUBJECT, &error),
        }
    }

    fn add_registry_health(&mut self, health: &DescribeSchemaRegistryResponse) {
        let topic = health.topic.as_str();
        if let Some(reason) = health.read_error.as_deref() {
            self.add(
                Verdict::Failed,
                CHECK,
                SUBJECT,
                format!("it cannot read its topic: {reason}"),
            );
            self.advise(NO_TOPIC);
        } else if health.has_retention && health.versions > 0 {
            self.add(
                Verdict::Warning,
                CHECK,
                SUBJECT,
                format!("retention can delete the schemas in {topic}"),
            );
            self.advise("set cleanup.policy=compact on the topic");
        } else if health.unreadable_records > 0 {
            let records = quantity(health.unreadable_records, "unreadable record");
            self.add(
                Verdict::Warning,
                CHECK,
                SUBJECT,
                format!("it has skipped {records} in {topic}"),
            );
            self.advise(UNREADABLE);
        } else {
            let versions = quantity(health.versions, "schema version");
            self.add(Verdict::Ok, CHECK, SUBJECT, format!("{versions} in {topic}"));
        }
        // Another registry may own the topic, so this is not a warning.
        if let Some(reason) = health.read_only_reason.as_deref().filter(|_| !health.is_mirror) {
            self.add(Verdict::Info, CHECK, SUBJECT, reason);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_problem_has_its_verdict() {
        let verdicts = |change: fn(&mut DescribeSchemaRegistryResponse)| {
            let (mut health, mut findings) = (DescribeSchemaRegistryResponse::default(), Findings::default());
            change(&mut health);
            findings.add_registry_health(&health);
            findings
                .0
                .iter()
                .map(|finding| finding.verdict)
                .collect::<Vec<_>>()
        };
        assert_eq!(verdicts(|health| health.versions = 3), [Verdict::Ok]);
        assert_eq!(
            verdicts(|health| health.read_error = Some("no leader".into())),
            [Verdict::Failed]
        );
        assert_eq!(
            verdicts(|health| health.unreadable_records = 1),
            [Verdict::Warning]
        );
        assert_eq!(
            verdicts(|health| health.read_only_reason = Some("foreign".into())),
            [Verdict::Ok, Verdict::Info]
        );
        assert_eq!(
            verdicts(|health| (health.versions, health.has_retention) = (3, true)),
            [Verdict::Warning]
        );
        let mirror =
            verdicts(|health| (health.read_only_reason, health.is_mirror) = (Some("mirror".into()), true));
        assert_eq!(mirror, [Verdict::Ok]);
    }
}
