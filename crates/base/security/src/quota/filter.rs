//! The filter of DescribeClientQuotas.

use super::entity::{CLIENT_ID, IP, USER};
use super::{InvalidQuota, QuotaEntity, QuotaName};

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct QuotaFilter {
    pub user: Option<QuotaMatch>,
    pub client_id: Option<QuotaMatch>,
    pub ip: Option<QuotaMatch>,
    /// Excludes entities with other types than those in the filter.
    pub strict: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum QuotaMatch {
    Exactly(QuotaName),
    /// Any name, and the default.
    Any,
}

impl QuotaFilter {
    /// Creates a filter from components in Kafka's messages: entity type, match type and name.
    pub fn from_components<'a>(
        components: impl IntoIterator<Item = (&'a str, i8, Option<&'a str>)>,
        strict: bool,
    ) -> Result<Self, InvalidQuota> {
        let mut filter = QuotaFilter {
            strict,
            ..QuotaFilter::default()
        };
        for (entity_type, match_type, name) in components {
            let (entity_type, part) = match entity_type {
                USER => (USER, &mut filter.user),
                CLIENT_ID => (CLIENT_ID, &mut filter.client_id),
                IP => (IP, &mut filter.ip),
                other => return Err(InvalidQuota::EntityType(other.to_owned())),
            };
            let wanted = match (match_type, name) {
                (0, Some(name)) => QuotaMatch::Exactly(QuotaName::Named(name.into())),
                (1, None) => QuotaMatch::Exactly(QuotaName::Default),
                (2, None) => QuotaMatch::Any,
                _ => return Err(InvalidQuota::MatchType(match_type)),
            };
            if part.replace(wanted).is_some() {
                return Err(InvalidQuota::Duplicate(entity_type));
            }
        }
        if filter.ip.is_some() && (filter.user.is_some() || filter.client_id.is_some()) {
            return Err(InvalidQuota::IpWithOthers);
        }
        Ok(filter)
    }

    pub fn matches(&self, entity: &QuotaEntity) -> bool {
        let parts = [
            (&self.user, &entity.user),
            (&self.client_id, &entity.client_id),
            (&self.ip, &entity.ip),
        ];
        parts.into_iter().all(|(wanted, actual)| match (wanted, actual) {
            (None, actual) => actual.is_none() || !self.strict,
            (Some(_), None) => false,
            (Some(QuotaMatch::Any), Some(_)) => true,
            (Some(QuotaMatch::Exactly(wanted)), Some(actual)) => wanted == actual,
        })
    }
}
