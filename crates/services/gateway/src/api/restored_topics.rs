//! CreateTopics with `strom.restore.topic`: creates a topic with records from the backup or the trash.

use std::time::Duration;

use strom_grpc_client::RetrySafety;
use strom_proto::v1;
use strom_security::acl::Operation;
use strom_types::ErrorCode;
use strom_types::datetime::{parse, rfc3339};

use super::admin::{ApiError, CommittedChange, Deadline, change};
use super::{Call, trash};

/// The topic in the backup: `NAME` for the last restore point with such a topic, or `NAME@TIME`.
pub(super) const RESTORE_TOPIC: &str = "strom.restore.topic";
/// The id of an entry in the trash, or `latest`.
const RESTORE_TRASH: &str = "strom.restore.trash";
const ALLOW_MISSING: &str = "strom.restore.allow.missing";
const ALLOW_OUTDATED: &str = "strom.restore.allow.outdated";
const CONTROLLER_ANSWER_MAX: Duration = Duration::from_secs(3);

pub(super) fn is_restored(topic: &v1::NewTopic) -> bool {
    topic.configs.contains_key(RESTORE_TOPIC) || topic.configs.contains_key(RESTORE_TRASH)
}

/// The controllers reply as to CreateTopics. Also returns the requested topic with the time of its restore point, which
/// the reply to a dry run names.
pub(super) async fn call_controllers(
    call: &Call,
    deadline: Deadline,
    request: v1::CreateTopicsRequest,
) -> Result<(CommittedChange<v1::CreateTopicsReply>, Vec<v1::NewTopic>), ApiError> {
    let request = restore_request(call, deadline, request).await?;
    let topics: Vec<v1::NewTopic> = request.topic.iter().cloned().collect();
    let is_audited = request.trash.is_some() && !request.validate_only;
    let changed = change(
        call,
        deadline,
        RetrySafety::Idempotent,
        request,
        |mut stub, request| async move { stub.restore_topic(request).await },
    )
    .await?;
    for (topic, result) in topics.iter().zip(&changed.reply.results) {
        if is_audited && result.error.is_none() {
            let source = topic.configs.get(RESTORE_TOPIC).map_or("", String::as_str);
            let event = format!("restored {source} as {}", topic.name);
            call.gateway.audit().changed(call.audited(), "trash", &event);
        }
    }
    Ok((changed, topics))
}

async fn restore_request(
    call: &Call,
    deadline: Deadline,
    request: v1::CreateTopicsRequest,
) -> Result<v1::RestoreTopicRequest, ApiError> {
    // The backup also has records that were deleted since, and those of topics whose ACLs are gone.
    let allowed = call.check_cluster(Operation::Alter);
    allowed.map_err(|code| {
        ApiError::refused(
            code,
            "Restoring a topic needs the permission Alter on the cluster.",
        )
    })?;
    let Ok([mut topic]) = <[v1::NewTopic; 1]>::try_from(request.topics) else {
        let message = format!("A topic with {RESTORE_TOPIC} needs a request of its own.");
        return Err(ApiError::refused(ErrorCode::InvalidRequest, message));
    };
    let wanted = topic.configs.get(RESTORE_TOPIC).map_or("", String::as_str);
    let wanted = wanted_topic(wanted)?;
    let allow_missing = take_permission(&mut topic, ALLOW_MISSING)?;
    let allow_outdated = take_permission(&mut topic, ALLOW_OUTDATED)?;
    let (source, trash) = match topic.configs.remove(RESTORE_TRASH) {
        Some(_) if wanted.time_ms.is_some() => {
            let message = format!("With {RESTORE_TRASH}, {RESTORE_TOPIC} cannot have a time.");
            return Err(ApiError::refused(ErrorCode::InvalidConfig, message));
        }
        Some(entry) => {
            let found = trash::restore::find(call, &wanted.topic, entry.trim(), &mut topic, allow_missing);
            let (source, restore) = Box::pin(found).await?;
            (source, Some(restore))
        }
        None => {
            let lag_ms = match wanted.time_ms {
                Some(_) => Some(backup_lag_ms(call).await.unwrap_or(u64::MAX)),
                None => None,
            };
            let wanted = v1::FindBackupTopicRequest {
                lag_ms,
                allow_missing,
                allow_outdated,
                replication_factor: topic.assignments.is_empty().then_some(topic.replication_factor),
                ..wanted
            };
            (find(call, deadline, wanted).await?, None)
        }
    };
    // The restore point may be much older than the time that the client has named.
    if let Some(origin) = &source.origin {
        let found = format!("{}@{}", source.name, rfc3339(origin.time_ms));
        topic.configs.insert(RESTORE_TOPIC.to_owned(), found);
    }
    Ok(v1::RestoreTopicRequest {
        source: Some(source),
        topic: Some(topic),
        validate_only: request.validate_only,
        allow_missing,
        allow_outdated,
        trash,
    })
}

/// Only the active controller knows whether the cluster has been idle since the newest restore point, or has a gap.
async fn backup_lag_ms(call: &Call) -> Option<u64> {
    let reply = call.gateway.controller().call(
        CONTROLLER_ANSWER_MAX,
        RetrySafety::Idempotent,
        v1::DescribeNodesRequest::default(),
        |mut stub, request| async move { stub.describe_nodes(request).await },
    );
    reply.await.ok()?.restore_point_age_ms
}

/// Removes a config that only concerns the restore, and returns its value.
fn take_permission(topic: &mut v1::NewTopic, key: &str) -> Result<bool, ApiError> {
    match topic.configs.remove(key).as_deref().map(str::trim) {
        None | Some("false") => Ok(false),
        Some("true") => Ok(true),
        Some(other) => {
            let message = format!("{key} must be true or false, not '{other}'.");
            Err(ApiError::refused(ErrorCode::InvalidConfig, message))
        }
    }
}

fn wanted_topic(value: &str) -> Result<v1::FindBackupTopicRequest, ApiError> {
    let (topic, time) = match value.trim().split_once('@') {
        Some((topic, time)) => (topic, Some(time)),
        None => (value.trim(), None),
    };
    let time_ms = time.map(parse);
    if topic.is_empty() || time_ms == Some(None) {
        let message = format!(
            "{RESTORE_TOPIC} must be TOPIC or TOPIC@TIME, such as orders@2026-12-22T14:03:00Z, not '{value}'."
        );
        return Err(ApiError::refused(ErrorCode::InvalidConfig, message));
    }
    Ok(v1::FindBackupTopicRequest {
        topic: topic.to_owned(),
        time_ms: time_ms.flatten(),
        ..Default::default()
    })
}

/// False also if the backup is damaged or unreadable.
pub(super) async fn backup_lacks(call: &Call, deadline: Deadline, topic: &str) -> bool {
    let wanted = v1::FindBackupTopicRequest {
        topic: topic.to_owned(),
        reports_absence: true,
        ..Default::default()
    };
    let found = find(call, deadline, wanted).await;
    found.is_err_and(|refusal| refusal.error == ErrorCode::UnknownTopicOrPartition)
}

/// Asks the brokers one by one, since each of them can read the backup.
async fn find(
    call: &Call,
    deadline: Deadline,
    wanted: v1::FindBackupTopicRequest,
) -> Result<v1::BackupTopic, ApiError> {
    let image = call.gateway.metadata().image();
    let live = image.live_brokers().map(|broker| broker.id);
    let mut failed = ApiError::refused(ErrorCode::RequestTimedOut, "No broker is available.");
    for broker in live.filter_map(|id| call.gateway.brokers().get(&image, id)) {
        let wanted = wanted.clone();
        let found = broker.control(deadline.left(), |mut stub| async move {
            stub.find_backup_topic(wanted).await
        });
        match found.await {
            Ok(found) => return Ok(found),
            Err(error) => failed = ApiError::of_call(&error),
        }
        // The others would say the same.
        if matches!(
            failed.error,
            ErrorCode::InvalidConfig | ErrorCode::UnknownTopicOrPartition
        ) {
            break;
        }
    }
    Err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_can_have_a_time() {
        let wanted = |topic: &str, time_ms| v1::FindBackupTopicRequest {
            topic: topic.to_owned(),
            time_ms,
            ..Default::default()
        };
        assert_eq!(wanted_topic("orders"), Ok(wanted("orders", None)));
        let at = wanted_topic(" orders@1970-01-01T00:00:02Z ");
        assert_eq!(at, Ok(wanted("orders", Some(2_000))));
        for invalid in ["", "@", "@1970-01-01", "orders@", "orders@14:03", "orders@1@2"] {
            let refused = wanted_topic(invalid).unwrap_err();
            assert_eq!(refused.error, ErrorCode::InvalidConfig, "{invalid}");
        }
    }
}
