//! The quotas of the source cluster that apply to a mirror.

use std::collections::BTreeMap;

use crate::kafka::admin::quotas::{CLIENT_ID, QuotaEntity, USER, entity_name};

/// An entity, the key of its quota, and the limit.
pub(super) type Quota = (QuotaEntity, String, f64);
/// Of the user, and then of the client id. The lowest applies.
type Precedence = [u8; 2];

/// The quotas that can slow down a mirror.
const THROTTLES: [&str; 3] = ["consumer_byte_rate", "producer_byte_rate", "request_percentage"];

pub(super) fn quota_text((entity, key, limit): &Quota) -> String {
    format!("{key}={limit} ({})", entity_name(entity))
}

/// The quotas that apply to a mirror. If its user is unknown, the quotas of each user can apply.
pub(super) fn throttles(quotas: &[Quota], user: Option<&str>, mirror: &str) -> Vec<String> {
    let client_id = format!("strom-mirror-{mirror}");
    let mut chosen: BTreeMap<(&str, Option<&str>), (Precedence, &Quota)> = BTreeMap::new();
    for quota in quotas
        .iter()
        .filter(|quota| THROTTLES.contains(&quota.1.as_str()))
    {
        let (entity, key, _) = quota;
        let possible_user = name_in(entity, USER).flatten().filter(|_| user.is_none());
        let of_user = precedence(name_in(entity, USER), user.or(possible_user));
        let of_client = precedence(name_in(entity, CLIENT_ID), Some(&client_id));
        if let (Some(of_user), Some(of_client)) = (of_user, of_client) {
            let candidate = ([of_user, of_client], quota);
            let best = chosen.entry((key.as_str(), possible_user)).or_insert(candidate);
            if candidate.0 < best.0 {
                *best = candidate;
            }
        }
    }
    chosen.into_values().map(|(_, quota)| quota_text(quota)).collect()
}

/// `None` if the entity has no part of this type, and `Some(None)` if that part is the default.
pub(super) fn name_in<'a>(entity: &'a QuotaEntity, kind: &str) -> Option<Option<&'a str>> {
    let (_, name) = entity.iter().find(|(own, _)| own == kind)?;
    Some(name.as_deref())
}

/// Kafka prefers a name to the default, and the default to an entity without this part. `None` for another name.
fn precedence(part: Option<Option<&str>>, wanted: Option<&str>) -> Option<u8> {
    match part {
        Some(Some(name)) => (Some(name) == wanted).then_some(0),
        Some(None) => Some(1),
        None => Some(2),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_quota_applies() {
        let quota = |kind: &str, name: Option<&str>, limit: f64| -> Quota {
            let entity = vec![(kind.to_owned(), name.map(str::to_owned))];
            (entity, "consumer_byte_rate".to_owned(), limit)
        };
        let quotas = [
            quota(CLIENT_ID, Some("other"), 1.0),
            quota(CLIENT_ID, Some("strom-mirror-old"), 2.0),
            quota(USER, None, 3.0),
            quota(USER, Some("strom"), 4.0),
        ];
        let applied = |count: usize, user: Option<&str>| throttles(&quotas[..count], user, "old");
        assert!(applied(1, Some("strom")).is_empty());
        assert_eq!(
            applied(2, None),
            ["consumer_byte_rate=2 (client-id strom-mirror-old)"]
        );
        assert_eq!(
            applied(4, Some("alice")),
            ["consumer_byte_rate=3 (user <default>)"]
        );
        assert_eq!(applied(4, Some("strom")), ["consumer_byte_rate=4 (user strom)"]);
        assert_eq!(applied(4, None).len(), 2, "the user may be strom");
    }
}
