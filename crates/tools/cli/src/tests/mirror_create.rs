//! `strom mirror create` checks the brokers, and copies ACLs and quotas.

use std::sync::{Arc, Mutex};

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::*;

use super::fake_broker::{FakeBroker, api_versions};
use super::{security, strom};
use crate::ExitCode;

const CHECK_SOURCE: i8 = 11;
const INVALID_CONFIG: i16 = 40;

/// The features of a cluster at level 10.
pub(super) fn versions() -> ApiVersionsResponse {
    let mut versions = api_versions();
    versions.supported_features[0].max_version = 10;
    versions.finalized_features[0].max_version_level = 10;
    versions
}

/// Returns the messages and the changes. The source has the ACLs and quotas of `security`, and broker 2 lacks its file.
async fn create(options: &str) -> (String, Vec<String>) {
    let source = FakeBroker::start(security::answer).await;
    let changes = Arc::new(Mutex::new(Vec::new()));
    let log = Arc::clone(&changes);
    let here = FakeBroker::start(move |call| {
        let mut log = log.lock().unwrap();
        match call.key {
            ApiKey::ApiVersions => return call.reply(&versions()),
            ApiKey::DescribeAcls => return call.reply(&DescribeAclsResponse::default()),
            ApiKey::DescribeClientQuotas => return call.reply(&DescribeClientQuotasResponse::default()),
            ApiKey::AlterMirror => {
                let request: AlterMirrorRequest = call.read();
                let mut response = AlterMirrorResponse::default();
                if request.action == CHECK_SOURCE {
                    response.error_code = INVALID_CONFIG;
                    response.error_message = Some("Broker 2 cannot use the source cluster".into());
                } else if !request.validate_only {
                    log.push(format!("validation {}", !request.skip_validation));
                }
                return call.reply(&response);
            }
            ApiKey::CreateAcls => {
                let request: CreateAclsRequest = call.read();
                log.extend(request.creations.iter().map(|acl| acl.principal.to_string()));
            }
            ApiKey::AlterClientQuotas => {
                let request: AlterClientQuotasRequest = call.read();
                log.push(request.entries[0].ops[0].key.to_string());
            }
            _ => {}
        }
        security::answer(call)
    })
    .await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), format!("bootstrap.servers={}", source.address)).unwrap();
    let line = format!(
        "mirror create old {options} --source-config {}",
        file.path().display()
    );
    let ran = strom(&here.address, &line, "").await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    let changes = changes.lock().unwrap().clone();
    (ran.err, changes)
}

#[tokio::test]
async fn acls_and_quotas_are_copied_except_those_of_the_mirror() {
    let (messages, changes) = create("--mirror-user alice").await;
    assert_eq!(changes, ["validation true", "connection_creation_rate", "User:*"]);
    assert!(messages.contains("Broker 2 cannot use"), "{messages}");
    assert_eq!(create("--mirror-user bob").await.1.len(), 1 + 3 + 3);
    assert!(create("--mirror-user bob --dry-run").await.1.is_empty());
    let (_, changes) = create("--mirror-user bob --no-acls --no-quotas --no-validation").await;
    assert_eq!(changes, ["validation false"]);
}

#[tokio::test]
async fn an_unknown_user_does_not_get_its_rights_here() {
    let (messages, changes) = create("--yes").await;
    assert_eq!(changes, ["validation true"]);
    assert!(messages.contains("--mirror-user"), "{messages}");
}
