//! CreateTopics with `strom.restore.topic`: creates a topic that gets the records of a topic in the backup.

use strom_grpc_client::RetrySafety;
use strom_proto::v1;
use strom_security::acl::Operation;
use strom_types::ErrorCode;
use strom_types::datetime::{parse, rfc3339};

use super::Call;
use super::admin::{ApiError, CommittedChange, Deadline, change};

/// The topic in the backup: `NAME` for the last restore point with such a topic, or `NAME@TIME`.
const RESTORE_TOPIC: &str = "strom.restore.topic";
const ALLOW_MISSING: &str = "strom.restore.allow.missing";

pub(super) fn is_restored(topic: &v1::NewTopic) -> bool {
    topic.configs.contains_key(RESTORE_TOPIC)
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
    let changed = change(
        call,
        deadline,
        RetrySafety::Idempotent,
        request,
        |mut stub, request| async move { stub.restore_topic(request).await },
    )
    .await?;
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
    let allow_missing = match topic.configs.remove(ALLOW_MISSING).as_deref().map(str::trim) {
        None | Some("false") => false,
        Some("true") => true,
        Some(other) => {
            let message = format!("{ALLOW_MISSING} must be true or false, not '{other}'.");
            return Err(ApiError::refused(ErrorCode::InvalidConfig, message));
        }
    };
    let wanted = v1::FindBackupTopicRequest {
        allow_missing,
        ..wanted
    };
    let source = find(call, deadline, wanted).await?;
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
    })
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
        allow_missing: false,
    })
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
        if failed.error == ErrorCode::InvalidConfig {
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
            allow_missing: false,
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
