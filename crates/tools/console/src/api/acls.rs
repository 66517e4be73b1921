//! `api/acls`: lists, creates and deletes ACLs.

use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use strom_security::acl::{AclBinding, AclFilter, PatternFilter};

use crate::app::App;
use crate::error::{ApiError, Json};
use crate::input::Input;
use crate::listing::{Listing, Page};
use crate::query::Query;
use crate::user::{Editor, User};

/// An ACL, with the same fields as in `strom acl list -o json`.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Acl {
    principal: String,
    permission: String,
    operation: String,
    resource_type: String,
    resource_name: String,
    pattern_type: String,
    host: String,
}

impl Acl {
    fn of(acl: &AclBinding) -> Self {
        Acl {
            principal: acl.principal.to_string(),
            permission: acl.permission.name().to_owned(),
            operation: acl.operation.name().to_owned(),
            resource_type: acl.resource_type.name().to_owned(),
            resource_name: acl.resource_name.clone(),
            pattern_type: acl.pattern_type.name().to_owned(),
            host: acl.host.clone(),
        }
    }

    fn binding(self) -> Result<AclBinding, ApiError> {
        Ok(AclBinding {
            resource_type: read("resource_type", &self.resource_type)?,
            resource_name: self.resource_name,
            pattern_type: read("pattern_type", &self.pattern_type)?,
            principal: read("principal", &self.principal)?,
            host: self.host,
            operation: read("operation", &self.operation)?,
            permission: read("permission", &self.permission)?,
        })
    }
}

fn read<T: FromStr<Err: Display>>(name: &str, text: &str) -> Result<T, ApiError> {
    text.parse()
        .map_err(|error| ApiError::bad_request(format!("{name}: {error}")))
}

pub(super) async fn list(
    State(app): State<Arc<App>>,
    user: User,
    query: Query,
) -> Result<Json<Page<Acl>>, ApiError> {
    let listing = Listing::of(&query)?;
    let order = listing.order::<Acl>(&[
        ("principal", |a, b| a.principal.cmp(&b.principal)),
        ("resource_name", |a, b| a.resource_name.cmp(&b.resource_name)),
    ])?;
    let acls = user.session.client.describe_acls(&AclFilter::default()).await?;
    let mut found: Vec<Acl> = acls.iter().map(Acl::of).collect();
    found.retain(|acl| listing.matches(&acl.principal) || listing.matches(&acl.resource_name));
    Ok(Json(listing.page(found, order, app.clock.wall().0)))
}

pub(super) async fn create(Editor(session): Editor, Input(acl): Input<Acl>) -> Result<StatusCode, ApiError> {
    let created = session.client.create_acls(&[acl.binding()?]).await?;
    created.into_iter().collect::<Result<(), _>>()?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn delete(Editor(session): Editor, Input(acl): Input<Acl>) -> Result<StatusCode, ApiError> {
    let acl = acl.binding()?;
    let filter = AclFilter {
        resource_type: Some(acl.resource_type),
        resource_name: Some(acl.resource_name),
        pattern: PatternFilter::Only(acl.pattern_type),
        principal: Some(acl.principal.to_string()),
        host: Some(acl.host),
        operation: Some(acl.operation),
        permission: Some(acl.permission),
    };
    session.client.delete_acls(&[filter]).await?;
    Ok(StatusCode::NO_CONTENT)
}
