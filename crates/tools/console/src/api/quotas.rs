//! `api/quotas`: client quotas.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use strom_kafka_client::admin::quotas::{CLIENT_ID, IP, QuotaEntity, USER};

use crate::app::App;
use crate::error::{ApiError, Json};
use crate::input::Input;
use crate::listing::{Listing, Page};
use crate::query::Query;
use crate::user::{Editor, User};

/// Quotas of one entity. A part is null if the entity does not have it, and empty for the default.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Quota {
    user: Option<String>,
    client_id: Option<String>,
    ip: Option<String>,
    /// Null removes a limit.
    limits: BTreeMap<String, Option<f64>>,
}

impl Quota {
    fn new(entity: &QuotaEntity) -> Self {
        let part = |wanted: &str| {
            let part = entity.iter().find(|(kind, _)| kind == wanted);
            part.map(|(_, name)| name.clone().unwrap_or_default())
        };
        Quota {
            user: part(USER),
            client_id: part(CLIENT_ID),
            ip: part(IP),
            limits: BTreeMap::new(),
        }
    }

    /// The parts are sorted by type.
    fn entity(&self) -> QuotaEntity {
        let parts = [(CLIENT_ID, &self.client_id), (IP, &self.ip), (USER, &self.user)];
        let given = parts
            .into_iter()
            .filter_map(|(kind, name)| Some((kind, name.as_ref()?)));
        given
            .map(|(kind, name)| {
                (
                    kind.to_owned(),
                    Some(name.clone()).filter(|name| !name.is_empty()),
                )
            })
            .collect()
    }

    fn name(&self) -> String {
        let parts = [&self.user, &self.client_id, &self.ip];
        parts
            .into_iter()
            .flatten()
            .map(String::as_str)
            .collect::<Vec<_>>()
            .join(" ")
    }
}

pub(super) async fn list(
    State(app): State<Arc<App>>,
    user: User,
    query: Query,
) -> Result<Json<Page<Quota>>, ApiError> {
    let listing = Listing::of(&query)?;
    let order = listing.order::<Quota>(&[("name", |a, b| a.name().cmp(&b.name()))])?;
    let mut quotas: BTreeMap<QuotaEntity, Quota> = BTreeMap::new();
    for (entity, limit, value) in user.session.client.describe_quotas(&QuotaEntity::new()).await? {
        let quota = quotas.entry(entity).or_insert_with_key(Quota::new);
        quota.limits.insert(limit, Some(value));
    }
    let found = quotas
        .into_values()
        .filter(|quota| listing.matches(&quota.name()));
    Ok(Json(listing.page(found.collect(), order, app.clock.wall().0)))
}

pub(super) async fn alter(
    Editor(session): Editor,
    Input(quota): Input<Quota>,
) -> Result<StatusCode, ApiError> {
    let entity = quota.entity();
    if entity.is_empty() {
        return Err(ApiError::bad_request(
            "a quota needs a user, a client_id or an ip",
        ));
    }
    let limits: Vec<(String, Option<f64>)> = quota.limits.into_iter().collect();
    session.client.alter_quotas(&entity, &limits, false).await?;
    Ok(StatusCode::NO_CONTENT)
}
