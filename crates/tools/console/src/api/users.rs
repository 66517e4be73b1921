//! `api/users`: SCRAM credentials.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use strom_kafka_client::admin::users::NewCredential;
use strom_security::scram::{ITERATIONS, ScramMechanism};

use crate::app::App;
use crate::error::{ApiError, ErrorKind, Json};
use crate::input::Input;
use crate::listing::{Listing, Page};
use crate::query::Query;
use crate::user::{Editor, User};

#[derive(Serialize)]
pub(super) struct UserEntry {
    user: String,
    mechanisms: Vec<String>,
}

pub(super) async fn list(
    State(app): State<Arc<App>>,
    user: User,
    query: Query,
) -> Result<Json<Page<UserEntry>>, ApiError> {
    let listing = Listing::of(&query)?;
    let order = listing.order::<UserEntry>(&[("user", |a, b| a.user.cmp(&b.user))])?;
    let mut users: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for credential in user.session.client.describe_users(&[]).await? {
        if listing.matches(&credential.user) {
            let mechanism = ScramMechanism::from_code(credential.mechanism);
            let name =
                mechanism.map_or_else(|| credential.mechanism.to_string(), |one| one.name().to_owned());
            users.entry(credential.user).or_default().push(name);
        }
    }
    let users = users
        .into_iter()
        .map(|(user, mechanisms)| UserEntry { user, mechanisms });
    Ok(Json(listing.page(users.collect(), order, app.clock.wall().0)))
}

#[derive(Deserialize)]
pub(super) struct NewPassword {
    user: String,
    password: String,
}

/// Sets the password for all mechanisms, so that clients can use any of them.
pub(super) async fn set(
    Editor(session): Editor,
    Input(new): Input<NewPassword>,
) -> Result<StatusCode, ApiError> {
    if new.user.is_empty() || new.password.is_empty() {
        return Err(ApiError::bad_request("a user needs a name and a password"));
    }
    for mechanism in ScramMechanism::VALUES {
        let credential = NewCredential::new(*mechanism, &new.password, *ITERATIONS.start());
        session.client.set_credential(&new.user, &credential).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Deserialize)]
pub(super) struct DeleteRequest {
    user: String,
}

pub(super) async fn delete(
    Editor(session): Editor,
    Input(deletion): Input<DeleteRequest>,
) -> Result<StatusCode, ApiError> {
    let client = &session.client;
    let credentials = client
        .describe_users(std::slice::from_ref(&deletion.user))
        .await?;
    if credentials.is_empty() {
        return Err(ApiError::new(
            ErrorKind::NotFound,
            format!("user {} does not exist", deletion.user),
        ));
    }
    for credential in credentials {
        client
            .remove_credential(&deletion.user, credential.mechanism)
            .await?;
    }
    Ok(StatusCode::NO_CONTENT)
}
