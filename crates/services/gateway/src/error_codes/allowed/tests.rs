use strom_kafka_codec::ErrorScope;
use strom_kafka_codec::messages::{
    DescribeAclsResponse, FetchResponse, HeartbeatResponse, SyncGroupResponse, fetch_response,
};

use super::*;
use crate::api;
use crate::error_codes::{client_code, coordinator_code};

const SCOPES: [ErrorScope; 2] = [ErrorScope::Whole, ErrorScope::Part];

/// The APIs with a row. Strom's own tools handle all codes.
fn of_kafka() -> impl Iterator<Item = &'static api::Api> {
    api::table().iter().filter(|api| !api.key.is_own())
}

fn answers(key: ApiKey) -> &'static AllowedCodes {
    AllowedCodes::of(key).unwrap_or_else(|| panic!("{key} has no row"))
}

/// Passes every internal code through every API, scope and version.
#[test]
fn every_code_becomes_one_that_clients_handle() {
    for api in of_kafka() {
        let answers = answers(api.key);
        for (scope, &code) in SCOPES
            .iter()
            .flat_map(|scope| ErrorCode::ALL.iter().map(move |code| (*scope, code)))
        {
            let codes = answers.codes(scope);
            if codes.is_empty() {
                continue; // Its replies have no code there.
            }
            for version in api.versions.min..=api.versions.max {
                let known = answers.replacement(scope, version, client_code(code));
                let known = known.unwrap_or_else(|instead| instead);
                let at = format!("{code} in {} version {version}, {scope:?}: {known}", api.key);
                let always = [ErrorCode::None, ErrorCode::UnknownServerError];
                assert!(always.contains(&known) || codes.contains(&known), "{at}");
                assert!(
                    !answers
                        .replaced
                        .iter()
                        .any(|old| old.code == known && version < old.before),
                    "{at}"
                );
                let member_stays =
                    api.key == ApiKey::Heartbeat && code == ErrorCode::CoordinatorLoadInProgress;
                assert!(
                    !known.is_none() || code.is_none() || member_stays,
                    "no error is hidden: {at}"
                );
                // A retriable error never becomes a permanent one.
                let again = codes.first().is_some_and(|first| first.is_retriable());
                if code.is_retriable() && again {
                    assert_ne!(known, ErrorCode::UnknownServerError, "{at}");
                }
            }
        }
    }
}

#[test]
fn only_codes_with_a_kafka_number_are_listed_and_each_once() {
    for api in of_kafka() {
        for scope in SCOPES {
            let codes = answers(api.key).codes(scope);
            for (n, code) in codes.iter().enumerate() {
                assert!(
                    code.kafka_code().is_some_and(|number| number > 0),
                    "{}: {code}",
                    api.key
                );
                assert!(
                    !codes.iter().skip(n + 1).any(|other| other == code),
                    "{}: {code} twice",
                    api.key
                );
            }
        }
    }
}

#[test]
fn consumers_get_no_code_on_which_they_throw() {
    let told = |version, code: ErrorCode| {
        let partition = fetch_response::PartitionData {
            error_code: crate::error_codes::kafka(code),
            ..Default::default()
        };
        let topic = fetch_response::FetchableTopicResponse {
            partitions: vec![partition],
            ..Default::default()
        };
        let mut response = FetchResponse {
            responses: vec![topic],
            ..Default::default()
        };
        replace_unexpected_codes(version, &mut response);
        response.responses[0].partitions[0].error_code
    };
    for code in [
        ErrorCode::LeaderNotAvailable,
        ErrorCode::RequestTimedOut,
        ErrorCode::Overloaded,
        ErrorCode::NotLeaderOrFollower,
    ] {
        assert_eq!(told(17, code), 6, "{code}");
    }
    assert_eq!(
        (
            told(5, ErrorCode::KafkaStorageError),
            told(6, ErrorCode::KafkaStorageError)
        ),
        (6, 56)
    );
}

#[test]
fn members_look_up_a_lost_coordinator() {
    let members = [
        ApiKey::JoinGroup,
        ApiKey::SyncGroup,
        ApiKey::Heartbeat,
        ApiKey::LeaveGroup,
        ApiKey::OffsetCommit,
        ApiKey::OffsetFetch,
    ];
    for key in members {
        let answers = answers(key);
        for scope in SCOPES
            .into_iter()
            .filter(|scope| !answers.codes(*scope).is_empty())
        {
            for lost in [ErrorCode::CoordinatorNotAvailable, ErrorCode::RequestTimedOut] {
                let told = answers.replacement(scope, 0, coordinator_code(lost));
                assert_eq!(told, Ok(ErrorCode::NotCoordinator), "{key} {scope:?} {lost}");
            }
        }
    }
}

#[test]
fn members_stay_while_their_group_is_loaded() {
    let loading = crate::error_codes::kafka(ErrorCode::CoordinatorLoadInProgress);
    let mut sync = SyncGroupResponse {
        error_code: loading,
        ..Default::default()
    };
    replace_unexpected_codes(5, &mut sync);
    assert_eq!(sync.error_code, 27, "REBALANCE_IN_PROGRESS");
    let mut heartbeat = HeartbeatResponse {
        error_code: loading,
        ..Default::default()
    };
    replace_unexpected_codes(4, &mut heartbeat);
    assert_eq!(heartbeat.error_code, 0);
}

#[test]
fn a_refusal_becomes_retriable_only_if_the_api_has_such_a_code() {
    let code = crate::error_codes::kafka;
    for (refusal, expected) in [
        (ErrorCode::GroupAuthorizationFailed, ErrorCode::NotCoordinator),
        (ErrorCode::IllegalGeneration, ErrorCode::IllegalGeneration),
    ] {
        let mut heartbeat = HeartbeatResponse {
            error_code: code(refusal),
            ..Default::default()
        };
        make_refusals_retriable(4, &mut heartbeat);
        assert_eq!(heartbeat.error_code, code(expected));
    }
    let mut acls = DescribeAclsResponse {
        error_code: code(ErrorCode::ClusterAuthorizationFailed),
        ..Default::default()
    };
    make_refusals_retriable(3, &mut acls);
    assert_eq!(acls.error_code, code(ErrorCode::ClusterAuthorizationFailed));
}
