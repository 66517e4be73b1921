//! The routes of the API. Each resource has its own file.

mod acls;
mod backup;
mod brokers;
mod clients;
mod cluster;
mod cluster_rights;
mod configs;
mod connector_changes;
mod connectors;
mod delete_records;
mod findings;
mod groups;
mod login;
mod messages;
mod mirrors;
mod partitions;
mod payload_input;
mod produce;
mod quotas;
mod reassignments;
mod redrive;
mod selected_format;
mod slow_requests;
mod subject_changes;
mod subjects;
mod summary;
mod topics;
mod traffic;
mod transactions;
mod trash;
mod uploaded_schemas;
mod users;

use std::sync::Arc;

use axum::Router;
use axum::routing::{get, post};
use serde::{Deserialize, Serialize};

use crate::app::App;

/// The result of a change that supports a dry run.
#[derive(Serialize)]
struct ChangeResult {
    executed: bool,
}

/// Expects `{}`, so that the request needs a JSON content type.
#[derive(Deserialize)]
struct EmptyBody {}

pub(crate) fn routes() -> Router<Arc<App>> {
    Router::new()
        .route("/api/session", get(login::session))
        .route("/api/single-sign-on", post(login::begin_single_sign_on))
        .route("/api/login", post(login::log_in))
        .route("/api/logout", post(login::log_out))
        .route("/api/summary", get(summary::summary))
        .route("/api/cluster", get(cluster::cluster))
        .route("/api/findings", get(findings::list))
        .route("/api/traffic", get(traffic::cluster))
        .route("/api/slow-requests", get(slow_requests::list))
        .route("/api/backup", get(backup::times))
        .route("/api/trash", get(trash::list))
        .route("/api/brokers", get(brokers::list))
        .route("/api/brokers/{id}/replicas", get(brokers::replicas))
        .route(
            "/api/brokers/{id}/configs",
            get(configs::of_broker).post(configs::alter_broker),
        )
        .route("/api/brokers/{id}/cordon", post(brokers::set_cordoned))
        .route("/api/clients", get(clients::list))
        .route("/api/transactions", get(transactions::list))
        .route("/api/mirrors", get(mirrors::list))
        .route("/api/uploaded-schemas", post(uploaded_schemas::upload))
        .route("/api/groups", get(groups::list))
        .route("/api/group", get(groups::describe))
        .route("/api/group/partitions", get(groups::partitions))
        .route("/api/group/reset", post(groups::reset))
        .route("/api/group/redrive", post(redrive::redrive))
        .route("/api/group/delete", post(groups::delete))
        .route(
            "/api/reassignments",
            get(reassignments::list).post(reassignments::begin),
        )
        .route("/api/reassignments/cancel", post(reassignments::cancel))
        .route("/api/users", get(users::list).post(users::set))
        .route("/api/users/delete", post(users::delete))
        .route("/api/acls", get(acls::list).post(acls::create))
        .route("/api/acls/delete", post(acls::delete))
        .route("/api/quotas", get(quotas::list).post(quotas::alter))
        .merge(topic_routes())
        .merge(subjects::routes())
        .merge(connectors::routes())
}

fn topic_routes() -> Router<Arc<App>> {
    Router::new()
        .route("/api/topics", get(topics::list).post(topics::create))
        .route("/api/topics/{topic}", get(topics::describe))
        .route(
            "/api/topics/{topic}/partitions",
            get(partitions::list).post(topics::grow),
        )
        .route(
            "/api/topics/{topic}/configs",
            get(configs::of_topic).post(configs::alter_topic),
        )
        .route("/api/topics/{topic}/groups", get(groups::of_topic))
        .route("/api/topics/{topic}/delete", post(topics::delete))
        .route("/api/topics/{topic}/trash", get(trash::of_topic))
        .route("/api/topics/{topic}/trash-retention", get(trash::retention))
        .route(
            "/api/topics/{topic}/delete-records",
            post(delete_records::delete_records),
        )
        .route(
            "/api/topics/{topic}/messages",
            get(messages::list).post(produce::produce),
        )
        .route(
            "/api/topics/{topic}/messages/{partition}/{offset}",
            get(messages::one),
        )
        .route(
            "/api/topics/{topic}/messages/{partition}/{offset}/{part}",
            get(messages::download),
        )
        .route("/api/topics/{topic}/tail", get(messages::follow))
}
