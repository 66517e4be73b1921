//! Finds a built-in schema registry that cannot read or change its topic, cannot serve a schema, or exposes passwords.

use strom_kafka_codec::ByteStr;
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
const CONFLICT: &str = "find out which schema the records have, and delete the other version permanently. If another registry \
     owns the topic, write a tombstone for that version's key to its topic";
const UNPARSABLE: &str =
    "clients can still read and look up these versions. Validate only the ids in their topics";
const UNKNOWN: &str = "run the command again. If the gateway has an older version, upgrade it";
const NO_TLS: &str = "use a listener name with the protocol SASL_SSL in strom.schema.registry.listener";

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
        } else if health.conflicting_ids <= 0 {
            let versions = quantity(health.versions, "schema version");
            self.add(Verdict::Ok, CHECK, SUBJECT, format!("{versions} in {topic}"));
        }
        if health.read_error.is_none() {
            self.add_schema_problems(health);
        }
        if health.security_protocol.as_deref() == Some("SASL_PLAINTEXT") {
            let detail = "its clients send their passwords and tokens without TLS";
            self.add(Verdict::Warning, CHECK, SUBJECT, detail);
            self.advise(NO_TLS);
        }
        // Another registry may own the topic, so this is not a warning.
        if let Some(reason) = health.read_only_reason.as_deref().filter(|_| !health.is_mirror) {
            self.add(Verdict::Info, CHECK, SUBJECT, reason);
        }
    }

    fn add_schema_problems(&mut self, health: &DescribeSchemaRegistryResponse) {
        for conflict in listed(health.conflicting_ids, &health.conflicting_id_examples, "id") {
            self.add(Verdict::Failed, CHECK, SUBJECT, format!("not served: {conflict}"));
            self.advise(CONFLICT);
        }
        for schema in listed(
            health.unparsable_schemas,
            &health.unparsable_schema_examples,
            "version",
        ) {
            self.add(Verdict::Warning, CHECK, SUBJECT, format!("cannot parse {schema}"));
            self.advise(UNPARSABLE);
        }
        if health.conflicting_ids < 0 || health.unparsable_schemas < 0 {
            self.add(
                Verdict::Skipped,
                CHECK,
                SUBJECT,
                "the gateway has not checked all stored schemas",
            );
            self.advise(UNKNOWN);
        }
    }
}

/// The examples, and the number of the problems that they leave out.
fn listed(count: i64, examples: &[ByteStr], noun: &str) -> Vec<String> {
    let more = count.saturating_sub(i64::try_from(examples.len()).unwrap_or(i64::MAX));
    let more = (more > 0).then(|| quantity(more, &format!("other {noun}")));
    let examples = examples.iter().map(|example| example.as_str().to_owned());
    examples.chain(more).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_problem_has_its_verdict() {
        let verdicts = |change: fn(&mut DescribeSchemaRegistryResponse)| {
            let (mut health, mut findings) = (DescribeSchemaRegistryResponse::default(), Findings::default());
            (health.conflicting_ids, health.unparsable_schemas) = (0, 0);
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
        let conflicts = verdicts(|health| {
            (health.conflicting_ids, health.is_mirror) = (3, true);
            health.conflicting_id_examples = vec!["the id 7".into()];
        });
        assert_eq!(conflicts, [Verdict::Failed, Verdict::Failed]);
        assert_eq!(
            verdicts(|health| health.unparsable_schemas = 1),
            [Verdict::Ok, Verdict::Warning]
        );
        assert_eq!(
            verdicts(|health| health.unparsable_schemas = -1),
            [Verdict::Ok, Verdict::Skipped]
        );
        assert_eq!(
            verdicts(|health| health.security_protocol = Some("SASL_PLAINTEXT".into())),
            [Verdict::Ok, Verdict::Warning]
        );
    }
}
