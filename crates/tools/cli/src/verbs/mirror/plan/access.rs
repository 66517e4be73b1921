//! Users, ACLs, quotas and transactional ids of the source that this cluster lacks.

use std::collections::{BTreeMap, BTreeSet};

use strom_security::acl::{AclFilter, ResourceType};
use strom_types::{ErrorCode, quantity};

use super::advice::Advice;
use crate::kafka::admin::quotas::{CLIENT_ID, QuotaEntity, USER, entity_name};
use crate::kafka::{Client, KafkaError};
use crate::verbs::mirror::source::{SourceCluster, acls};

/// An entity, the key of its quota, and the limit.
type Quota = (QuotaEntity, String, f64);
/// Of the user, and then of the client id. The lowest applies.
type Precedence = [u8; 2];

/// The quotas that can slow down a mirror.
const THROTTLES: [&str; 3] = ["consumer_byte_rate", "producer_byte_rate", "request_percentage"];

pub(super) async fn advise(source: &SourceCluster, here: &Client, mirror: &str, advice: &mut Advice) {
    let user = source.user.as_deref();
    let mut users = missing(
        "the users",
        users(&source.client).await,
        users(here).await,
        advice,
    );
    users.retain(|name| Some(name.as_str()) != user);
    advice.task(
        "set the passwords of these users here, since Kafka does not return them",
        &users,
    );
    let mut acls = missing("the ACLs", acls(&source.client).await, acls(here).await, advice);
    acls.retain(|acl| !source.is_own(acl));
    let described = here.describe_acls(&AclFilter::default()).await;
    if !acls.is_empty() && described.is_err_and(|error| error.code() == Some(ErrorCode::SecurityDisabled)) {
        let text =
            "set authorizer.class.name here, because the source has ACLs and this cluster allows everything";
        advice.tasks.push(text.to_owned());
    }
    let all = QuotaEntity::new();
    let (of_source, of_here) = (
        source.client.describe_quotas(&all).await,
        here.describe_quotas(&all).await,
    );
    if let Ok(quotas) = &of_source {
        let throttles = throttles(quotas, user, &format!("strom-mirror-{mirror}"));
        advice.task(
            "these quotas slow down the mirror; with --forward-writes, exempt its user, or forwarded writes can time out",
            &throttles,
        );
    }
    let texts = |mut quotas: Vec<Quota>| {
        quotas.retain(|(entity, ..)| user.is_none() || name_in(entity, USER).flatten() != user);
        quotas.iter().map(quota_text).collect::<BTreeSet<String>>()
    };
    let quotas = missing("the quotas", of_source.map(texts), of_here.map(texts), advice);
    let exception = user.map(|user| format!(", and leaves out those of its user {user}"));
    let exception = exception.unwrap_or_default();
    for (count, noun) in [(acls.len(), "ACL"), (quotas.len(), "quota")] {
        if count > 0 {
            let count = quantity(count, noun);
            let text = format!("`strom mirror create` copies {count}{exception}");
            advice.notes.push(text);
        }
    }
    advise_on_transactions(source, advice).await;
}

async fn advise_on_transactions(source: &SourceCluster, advice: &mut Advice) {
    match source.hides(ResourceType::TransactionalId).await {
        Ok(true) => {
            let text = "let the mirror's user describe all transactional ids of the source; otherwise transactional \
                        producers may be missing in this plan";
            advice.tasks.push(text.to_owned());
        }
        Ok(false) => {}
        Err(error) => return advice.unread("the transactional ids", &error),
    }
    match source.transactions().await {
        Ok(listed) => {
            let ids: BTreeSet<String> = listed.into_iter().map(|one| one.transactional_id).collect();
            let text = "stop these transactional producers, promote their topics, and start them here";
            advice.task(text, &Vec::from_iter(ids));
        }
        Err(error) => advice.unread("the transactional ids", &error),
    }
}

/// What only the source has. If it cannot be read, that is a task.
fn missing<T: Clone + Ord>(
    what: &str,
    source: Result<BTreeSet<T>, KafkaError>,
    here: Result<BTreeSet<T>, KafkaError>,
    advice: &mut Advice,
) -> Vec<T> {
    match (source, here) {
        (Ok(source), Ok(here)) => return source.difference(&here).cloned().collect(),
        (Err(error), _) => advice.unread(&format!("{what} of the source"), &error),
        (_, Err(error)) => advice.unread(&format!("{what} of this cluster"), &error),
    }
    Vec::new()
}

async fn users(client: &Client) -> Result<BTreeSet<String>, KafkaError> {
    let users = client.describe_users(&[]).await?.into_iter();
    Ok(users.map(|credential| credential.user).collect())
}

fn quota_text((entity, key, limit): &Quota) -> String {
    format!("{key}={limit} ({})", entity_name(entity))
}

/// The quotas that apply to a client. If its user is unknown, the quotas of each user can apply.
fn throttles(quotas: &[Quota], user: Option<&str>, client_id: &str) -> Vec<String> {
    let mut chosen: BTreeMap<(&str, Option<&str>), (Precedence, &Quota)> = BTreeMap::new();
    for quota in quotas
        .iter()
        .filter(|quota| THROTTLES.contains(&quota.1.as_str()))
    {
        let (entity, key, _) = quota;
        let possible_user = name_in(entity, USER).flatten().filter(|_| user.is_none());
        let of_user = precedence(name_in(entity, USER), user.or(possible_user));
        let of_client = precedence(name_in(entity, CLIENT_ID), Some(client_id));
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
fn name_in<'a>(entity: &'a QuotaEntity, kind: &str) -> Option<Option<&'a str>> {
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
        let applied =
            |count: usize, user: Option<&str>| throttles(&quotas[..count], user, "strom-mirror-old");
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
