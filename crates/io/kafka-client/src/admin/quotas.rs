//! Client quotas: DescribeClientQuotas and AlterClientQuotas (KIP-546).

use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use strom_kafka_codec::messages::describe_client_quotas_request::ComponentData;
use strom_kafka_codec::messages::describe_client_quotas_response::EntityData as DescribedEntity;
use strom_kafka_codec::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse,
};

use crate::{Client, Deadline, KafkaError, Target};

/// Match types of DescribeClientQuotas.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;

pub const USER: &str = "user";
pub const CLIENT_ID: &str = "client-id";
pub const IP: &str = "ip";

/// Types and names, sorted by type. The name `None` is the default for entities without a quota of their own.
pub type QuotaEntity = Vec<(String, Option<String>)>;

/// For messages: `user alice, client-id <default>`.
pub fn entity_name(entity: &QuotaEntity) -> String {
    let part = |(kind, name): &(String, Option<String>)| {
        format!("{kind} {}", name.as_deref().unwrap_or("<default>"))
    };
    entity.iter().map(part).collect::<Vec<_>>().join(", ")
}

impl Client {
    /// All quotas of the entities that have at least these types and names, sorted.
    pub async fn describe_quotas(
        &self,
        parts: &QuotaEntity,
    ) -> Result<Vec<(QuotaEntity, String, f64)>, KafkaError> {
        let subject = "quotas";
        let build = |_: i16, _: Deadline| DescribeClientQuotasRequest {
            components: parts
                .iter()
                .map(|(kind, name)| ComponentData {
                    entity_type: ByteStr::from(kind.clone()),
                    match_type: if name.is_some() { EXACT } else { DEFAULT },
                    r#match: name.clone().map(ByteStr::from),
                })
                .collect(),
            strict: false,
        };
        let failure = |response: &DescribeClientQuotasResponse| {
            KafkaError::from_code(subject, response.error_code, response.error_message.as_deref())
        };
        let response = self.request_ok(Target::Any, subject, build, failure).await?;
        let mut limits = Vec::new();
        for entry in response.entries.iter().flatten() {
            let part = |part: &DescribedEntity| {
                let name = part.entity_name.as_ref().map(ToString::to_string);
                (part.entity_type.to_string(), name)
            };
            let mut entity: QuotaEntity = entry.entity.iter().map(part).collect();
            entity.sort();
            let values = entry.values.iter();
            limits.extend(values.map(|limit| (entity.clone(), limit.key.to_string(), limit.value)));
        }
        limits.sort_by(|a, b| (&a.0, &a.1).cmp(&(&b.0, &b.1)));
        Ok(limits)
    }

    /// Sets quotas of one entity. `None` removes a quota.
    pub async fn alter_quotas(
        &self,
        entity: &QuotaEntity,
        limits: &[(String, Option<f64>)],
        validate_only: bool,
    ) -> Result<(), KafkaError> {
        let subject = format!("quotas of {}", entity_name(entity));
        let build = |_: i16, _: Deadline| AlterClientQuotasRequest {
            entries: vec![EntryData {
                entity: entity
                    .iter()
                    .map(|(kind, name)| EntityData {
                        entity_type: ByteStr::from(kind.clone()),
                        entity_name: name.clone().map(ByteStr::from),
                    })
                    .collect(),
                ops: limits
                    .iter()
                    .map(|(key, value)| OpData {
                        key: ByteStr::from(key.clone()),
                        value: value.unwrap_or_default(),
                        remove: value.is_none(),
                    })
                    .collect(),
            }],
            validate_only,
        };
        let failure = |response: &AlterClientQuotasResponse| {
            let mut entries = response.entries.iter();
            entries.find_map(|entry| {
                KafkaError::from_code(&subject, entry.error_code, entry.error_message.as_deref())
            })
        };
        self.request_ok(Target::Any, &subject, build, failure).await?;
        Ok(())
    }
}
