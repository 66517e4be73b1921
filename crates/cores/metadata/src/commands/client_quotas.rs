//! AlterClientQuotas (KIP-546), with the checks of Kafka's `ClientQuotaControlManager`.

use std::collections::{BTreeMap, BTreeSet};

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_security::quota::{QuotaEntity, QuotaKey};
use strom_types::ErrorCode;

use super::{CommandError, Reply, broken, refuse, require_security};
use crate::batch_builder::MetadataBatchBuilder;
use crate::image::{quota_entity, quota_record};

type Limits = BTreeMap<QuotaKey, Option<f64>>;

pub(super) fn alter(
    builder: &mut MetadataBatchBuilder,
    request: &v1::AlterClientQuotasRequest,
) -> Result<Reply, CommandError> {
    require_security(&builder.image)?;
    let base = builder.image.clone();
    let checked: Vec<_> = request.entries.iter().map(check).collect();
    let mut seen = BTreeSet::new();
    let named = checked.iter().filter_map(|entry| Some(&entry.as_ref().ok()?.0));
    let twice: BTreeSet<QuotaEntity> = named.filter(|entity| !seen.insert(*entity)).cloned().collect();
    let mut results = Vec::with_capacity(checked.len());
    for entry in checked {
        let error = match entry {
            Ok((entity, _)) if twice.contains(&entity) => {
                Some(invalid("Each client quota entity must appear at most once."))
            }
            Ok((entity, limits)) => {
                write(builder, &entity, &limits)?;
                None
            }
            Err(error) => Some(error),
        };
        results.push(v1::AlterClientQuotasResult { error });
    }
    if request.validate_only {
        *builder = MetadataBatchBuilder::on(&base);
    }
    Ok(Reply::AlterClientQuotas(v1::AlterClientQuotasReply {
        results,
        ..Default::default()
    }))
}

fn invalid(message: impl Into<String>) -> CommandError {
    refuse(ErrorCode::InvalidRequest, message)
}

fn check(entry: &v1::ClientQuotaAlteration) -> Result<(QuotaEntity, Limits), CommandError> {
    let entity = quota_entity(&entry.entity).map_err(|error| invalid(error.to_string()))?;
    let mut limits = Limits::new();
    for op in &entry.ops {
        let key = QuotaKey::from_name(&op.key).map_err(|error| invalid(error.to_string()))?;
        if let Some(value) = op.value {
            entity
                .validate(key, value)
                .map_err(|error| invalid(error.to_string()))?;
            if value <= 0.0 {
                return Err(invalid(format!("Quota {key} must be greater than 0")));
            }
        }
        if limits.insert(key, op.value).is_some() {
            return Err(invalid(format!("Duplicate quota key {key}")));
        }
    }
    Ok((entity, limits))
}

fn write(
    builder: &mut MetadataBatchBuilder,
    entity: &QuotaEntity,
    limits: &Limits,
) -> Result<(), CommandError> {
    let present = builder.image.quotas().get(entity).cloned().unwrap_or_default();
    for (key, value) in limits {
        if present.get(key) != value.as_ref() {
            builder
                .push(Record::ClientQuota(quota_record(entity, *key, *value)))
                .map_err(|error| broken(&error))?;
        }
    }
    Ok(())
}
