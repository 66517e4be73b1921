//! Registers and deletes schemas, and sets compatibility levels. Without `execute`, the requests only return the plan.

use std::sync::Arc;

use axum::extract::State;
use serde::{Deserialize, Serialize};
use strom_http_clients::registry::{Incompatibility, NewSchema, SchemaRegistry, Verdict, VersionName};

use super::ChangeResult;
use super::cluster_rights::require;
use super::subjects::SubjectAccess;
use crate::app::App;
use crate::error::{ApiError, ErrorKind, Json};
use crate::input::Input;
use crate::schemas::registry_error;
use crate::user::User;

/// The text of a schema can be 1 MiB long, and longer in JSON.
const BODY_MAX: usize = 3 << 20;
/// Number of versions whose references are listed before a deletion.
const VERSIONS_CHECKED: usize = 20;

/// Refuses changes of a read-only console, and of users without the right to change the subject.
async fn check_change<'a>(
    app: &'a App,
    user: &User,
    subject: &str,
    execute: bool,
) -> Result<SubjectAccess<'a>, ApiError> {
    user.check_change(execute)?;
    let access = SubjectAccess::of(app, user).await?;
    access.check(subject)?;
    if execute && !access.is_checked_by_registry() && !access.may_alter(user, subject).await? {
        return Err(ApiError::new(
            ErrorKind::Forbidden,
            "this needs the operation alter on the topic of this subject, or on the cluster",
        ));
    }
    Ok(access)
}

#[derive(Deserialize)]
pub(super) struct Registration {
    subject: String,
    #[serde(flatten)]
    new: NewSchema,
    #[serde(default)]
    execute: bool,
}

#[derive(Serialize)]
pub(super) struct RegistrationPlan {
    executed: bool,
    /// The version that already has this schema, or that has been registered.
    version: Option<u32>,
    id: Option<u32>,
    compatible: bool,
    reasons: Vec<Incompatibility>,
    /// The level that was checked.
    compatibility: String,
}

pub(super) async fn register(
    State(app): State<Arc<App>>,
    user: User,
    Input(wanted): Input<Registration, BODY_MAX>,
) -> Result<Json<RegistrationPlan>, ApiError> {
    let Registration {
        subject,
        new,
        execute,
    } = wanted;
    if subject.trim().is_empty() {
        return Err(ApiError::bad_request("subject: a name is required"));
    }
    let schemas = check_change(&app, &user, &subject, execute).await?.schemas;
    let registry = schemas.registry();
    let level = registry
        .compatibility(&subject)
        .await
        .map_err(|error| registry_error(&error))?;
    let mut plan = RegistrationPlan {
        executed: execute,
        version: None,
        id: None,
        compatible: true,
        reasons: Vec::new(),
        compatibility: level.level,
    };
    if execute {
        let id = registry
            .register(&subject, &new)
            .await
            .map_err(|error| registry_error(&error))?;
        tracing::info!(?subject, id, user = ?user.session.user, "a schema was registered in the console");
        plan.id = Some(id);
        // The schema is registered, even if the next requests fail. They only update what the pages show.
        let found = registry.find(&subject, &new).await.ok().flatten();
        plan.version = found.map(|found| found.version);
        schemas.subjects(true).await.ok();
        return Ok(Json(plan));
    }
    if let Some(existing) = registry
        .find(&subject, &new)
        .await
        .map_err(|error| registry_error(&error))?
    {
        plan.version = Some(existing.version);
        plan.id = Some(existing.id);
        return Ok(Json(plan));
    }
    let verdict = registry.check(&subject, &new, &plan.compatibility).await;
    if let Verdict::Incompatible(reasons) = verdict.map_err(|error| registry_error(&error))? {
        plan.compatible = false;
        plan.reasons = reasons;
    }
    Ok(Json(plan))
}

#[derive(Deserialize)]
pub(super) struct LevelChange {
    /// `None` selects the level of subjects without their own.
    subject: Option<String>,
    /// `None` removes the level of the subject.
    level: Option<String>,
    #[serde(default)]
    execute: bool,
}

pub(super) async fn set_compatibility(
    State(app): State<Arc<App>>,
    user: User,
    Input(change): Input<LevelChange>,
) -> Result<Json<ChangeResult>, ApiError> {
    let subject = change.subject.as_deref();
    let access = match subject {
        Some(subject) => check_change(&app, &user, subject, change.execute).await?,
        None => {
            user.check_change(change.execute)?;
            require(&app, &user, "alter").await?;
            SubjectAccess::of(&app, &user).await?
        }
    };
    if subject.is_none() && change.level.is_none() {
        return Err(ApiError::bad_request("level: a compatibility level is required"));
    }
    let registry = access.schemas.registry();
    if change.execute {
        let changed = registry.set_compatibility(subject, change.level.as_deref());
        changed.await.map_err(|error| registry_error(&error))?;
        tracing::info!(?subject, level = ?change.level, user = ?user.session.user, "a compatibility level was set in the console");
    } else if let (Some(subject), None) = (subject, &change.level) {
        let checked = registry.check_level_removal(subject).await;
        checked.map_err(|error| registry_error(&error))?;
    }
    Ok(Json(ChangeResult {
        executed: change.execute,
    }))
}

#[derive(Deserialize)]
pub(super) struct Deletion {
    subject: String,
    /// `None` selects all versions.
    version: Option<u32>,
    /// Only deleted versions can be deleted permanently.
    #[serde(default)]
    permanent: bool,
    #[serde(default)]
    execute: bool,
}

#[derive(Serialize)]
pub(super) struct DeletionPlan {
    executed: bool,
    versions: Vec<u32>,
    /// Schemas that use these versions. The registry then refuses the deletion.
    referenced_by: Vec<VersionName>,
}

pub(super) async fn delete(
    State(app): State<Arc<App>>,
    user: User,
    Input(deletion): Input<Deletion>,
) -> Result<Json<DeletionPlan>, ApiError> {
    let Deletion {
        subject,
        version,
        permanent,
        execute,
    } = deletion;
    let access = check_change(&app, &user, &subject, execute).await?;
    let schemas = &access.schemas;
    let registry = schemas.registry();
    let versions = deletable(registry, &subject, version, permanent).await?;
    let mut referenced_by = Vec::new();
    if execute {
        let deleted = registry.delete(&subject, version, permanent).await;
        deleted.map_err(|error| registry_error(&error))?;
        tracing::info!(?subject, ?version, permanent, user = ?user.session.user, "a schema was deleted in the console");
        // The next page must not show the old list.
        schemas.subjects(true).await.ok();
    } else {
        for version in versions.iter().rev().take(VERSIONS_CHECKED) {
            // Old registries do not know the references.
            let found = registry.referenced_by(&subject, *version).await;
            referenced_by.extend(found.unwrap_or_default());
        }
        referenced_by.retain(|one| one.subject != subject && access.may_see(&one.subject));
    }
    Ok(Json(DeletionPlan {
        executed: execute,
        versions,
        referenced_by,
    }))
}

/// The versions that would be deleted.
async fn deletable(
    registry: &SchemaRegistry,
    subject: &str,
    version: Option<u32>,
    permanent: bool,
) -> Result<Vec<u32>, ApiError> {
    let mut versions = registry
        .all_versions(subject)
        .await
        .map_err(|error| registry_error(&error))?;
    let active = registry
        .active_versions(subject)
        .await
        .map_err(|error| registry_error(&error))?;
    if permanent && version.is_none() && !active.is_empty() {
        let message = format!("{subject} is not deleted yet; delete it first, then permanently");
        return Err(ApiError::new(ErrorKind::Conflict, message));
    }
    versions.retain(|known| {
        let is_chosen = version.is_none_or(|version| version == *known);
        is_chosen && active.contains(known) != permanent
    });
    match versions.is_empty() {
        true => Err(ApiError::new(
            ErrorKind::NotFound,
            format!("{subject} has no such version"),
        )),
        false => Ok(versions),
    }
}
