//! `api/subjects` and `api/subject`: the schemas in the registry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::routing::{get, post};
use futures::future::BoxFuture;
use futures::stream::iter;
use futures::{FutureExt, StreamExt};
use serde::Serialize;
use strom_http_clients::registry::{
    CompatibilityLevel, Reference, SchemaKind, SchemaRegistry, SubjectTopic, VersionName, subject_topic,
};
use tokio::time::sleep;

use super::cluster_rights::{grants, may};
use super::subject_changes;
use super::topics::rights_of;
use crate::app::App;
use crate::error::{ApiError, ErrorKind, Json};
use crate::listing::{Listing, Page};
use crate::overview::Overview;
use crate::query::Query;
use crate::schemas::{Schemas, registry_error};
use crate::user::User;

/// Number of subjects of a page that are fetched at the same time.
const FETCHES_MAX: usize = 8;
/// Subjects that are not fetched in this time are listed without details.
const DETAILS_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn routes() -> Router<Arc<App>> {
    Router::new()
        .route("/api/subjects", get(list))
        .route("/api/subject", get(describe))
        .route("/api/subject/version", get(version))
        .route("/api/subject/register", post(subject_changes::register))
        .route(
            "/api/subject/compatibility",
            post(subject_changes::set_compatibility),
        )
        .route("/api/subject/delete", post(subject_changes::delete))
        .route("/api/topics/{topic}/subjects", get(of_topic))
}

/// The registry, and the subjects that a user may see in it: those of the topics that the user may describe, or all
/// subjects if the user may describe the cluster. A registry that gets the user's login decides this itself.
pub(super) struct SubjectAccess<'a> {
    app: &'a App,
    overview: Arc<Overview>,
    pub(super) schemas: Arc<Schemas>,
}

impl<'a> SubjectAccess<'a> {
    pub(super) async fn of(app: &'a App, user: &User) -> Result<Self, ApiError> {
        let schemas = app.schemas(&user.session).await?.ok_or_else(|| {
            let message = "this console does not know a schema registry: start it with --schema-registry URL";
            ApiError::new(ErrorKind::Unsupported, message)
        })?;
        let overview = user.session.overview(app.clock.wall().0, false).await?;
        Ok(SubjectAccess {
            app,
            overview,
            schemas,
        })
    }

    /// Whether the registry knows the user, and checks the user's ACLs.
    pub(super) fn is_checked_by_registry(&self) -> bool {
        let listener = self.schemas.registry().built_in_listener();
        listener.is_some_and(|listener| listener.has_sasl)
    }

    pub(super) fn topic_of(&self, subject: &str) -> Option<SubjectTopic> {
        let topics = &self.overview.topics;
        subject_topic(subject, |topic| {
            topics
                .binary_search_by(|known| known.name.as_str().cmp(topic))
                .is_ok()
        })
    }

    pub(super) fn may_see(&self, subject: &str) -> bool {
        self.is_checked_by_registry()
            || may(self.app, &self.overview, "describe")
            || self.topic_of(subject).is_some()
    }

    pub(super) fn check(&self, subject: &str) -> Result<(), ApiError> {
        match self.may_see(subject) {
            true => Ok(()),
            false => Err(ApiError::new(
                ErrorKind::Forbidden,
                "this needs the operation describe on the topic of this subject, or on the cluster",
            )),
        }
    }

    /// Whether the user may change a subject: with the operation alter on its topic or on the cluster. If the registry
    /// checks the ACLs, this only returns whether some change may be allowed.
    pub(super) async fn may_alter(&self, user: &User, subject: &str) -> Result<bool, ApiError> {
        if may(self.app, &self.overview, "alter") {
            return Ok(true);
        }
        let Some(of) = self.topic_of(subject) else {
            return Ok(self.is_checked_by_registry());
        };
        let operations: &[&str] = match self.is_checked_by_registry() {
            true => &["write", "alter_configs", "delete"],
            false => &["alter"],
        };
        let rights = rights_of(&user.session.client, &of.topic).await?;
        let is_granted = |operation: &&str| grants(rights.as_ref(), operation, self.app.needs_login());
        Ok(operations.iter().any(is_granted))
    }
}

#[derive(Serialize)]
struct SubjectList {
    #[serde(flatten)]
    page: Page<ListedSubject>,
    /// The compatibility level of subjects without their own.
    compatibility: Option<String>,
    /// Whether the user may change this level.
    may_alter: bool,
}

#[derive(Serialize)]
struct ListedSubject {
    subject: String,
    /// `None` if the subject is not named after a topic that the user may see.
    topic: Option<SubjectTopic>,
    deleted: bool,
    #[serde(flatten)]
    details: SubjectSummary,
}

/// `None` stands for unknown values.
#[derive(Default, Serialize)]
struct SubjectSummary {
    #[serde(rename = "type")]
    kind: Option<SchemaKind>,
    version: Option<u32>,
    id: Option<u32>,
    /// Only if the subject has a level of its own.
    compatibility: Option<String>,
}

async fn list(State(app): State<Arc<App>>, user: User, query: Query) -> Result<Json<SubjectList>, ApiError> {
    let listing = Listing::of(&query)?;
    let order = listing.order::<String>(&[("subject", |a, b| a.cmp(b))])?;
    let access = SubjectAccess::of(&app, &user).await?;
    let registry = access.schemas.registry();
    let active = access.schemas.subjects(query.is_true("fresh")).await?;
    let is_deleted = |subject: &String| active.binary_search(subject).is_err();
    let mut names = match (query.number("id")?, query.is_true("deleted")) {
        (Some(id), _) => subjects_with_id(registry, id).await?,
        (None, true) => registry
            .subjects(true)
            .await
            .map_err(|error| registry_error(&error))?,
        (None, false) => active.to_vec(),
    };
    names.retain(|name| listing.matches(name) && access.may_see(name));
    let page = listing.page(names, order, app.clock.wall().0);
    let default = registry.default_compatibility().await.ok();
    let mut summaries = summaries(registry, &page.items, is_deleted).await;
    Ok(Json(SubjectList {
        page: page.map(|subject| ListedSubject {
            topic: access.topic_of(&subject),
            deleted: is_deleted(&subject),
            details: summaries.remove(&subject).unwrap_or_default(),
            subject,
        }),
        compatibility: default,
        may_alter: may(&app, &access.overview, "alter"),
    }))
}

async fn subjects_with_id(registry: &SchemaRegistry, id: u32) -> Result<Vec<String>, ApiError> {
    let versions = registry
        .versions_with_id(id)
        .await
        .map_err(|error| registry_error(&error))?;
    let mut names: Vec<String> = versions.into_iter().map(|one| one.subject).collect();
    names.sort();
    names.dedup();
    Ok(names)
}

/// The latest version and the compatibility level of each subject, as far as the registry returns them in time.
async fn summaries(
    registry: &SchemaRegistry,
    subjects: &[String],
    is_deleted: impl Fn(&String) -> bool,
) -> BTreeMap<String, SubjectSummary> {
    let fetches = subjects
        .iter()
        .map(|subject| summary(registry, subject, is_deleted(subject)).boxed());
    let fetches: Vec<BoxFuture<'_, _>> = fetches.collect();
    let found = iter(fetches).buffer_unordered(FETCHES_MAX);
    found.take_until(Box::pin(sleep(DETAILS_TIMEOUT))).collect().await
}

async fn summary(registry: &SchemaRegistry, subject: &str, is_deleted: bool) -> (String, SubjectSummary) {
    let (latest, compatibility) = tokio::join!(
        registry.version(subject, None, is_deleted),
        registry.own_compatibility(subject)
    );
    let latest = latest.ok();
    let summary = SubjectSummary {
        kind: latest.as_ref().and_then(|latest| latest.text.kind().ok()),
        version: latest.as_ref().map(|latest| latest.version),
        id: latest.map(|latest| latest.id),
        compatibility: compatibility.ok().flatten(),
    };
    (subject.to_owned(), summary)
}

#[derive(Serialize)]
struct SubjectDetails {
    subject: String,
    topic: Option<SubjectTopic>,
    versions: Vec<ListedVersion>,
    compatibility: CompatibilityLevel,
    may_alter: bool,
}

#[derive(Serialize)]
struct ListedVersion {
    version: u32,
    deleted: bool,
}

/// The name is a query parameter, because it may contain any characters, and browsers would normalize some of them in a
/// path.
fn name_of(query: &Query) -> Result<&str, ApiError> {
    let name = query.get("name");
    name.ok_or_else(|| ApiError::bad_request("name: a subject is required"))
}

async fn describe(
    State(app): State<Arc<App>>,
    user: User,
    query: Query,
) -> Result<Json<SubjectDetails>, ApiError> {
    let subject = name_of(&query)?;
    let access = SubjectAccess::of(&app, &user).await?;
    let registry = access.schemas.registry();
    access.check(subject)?;
    let (all, active, compatibility) = tokio::join!(
        registry.all_versions(subject),
        registry.active_versions(subject),
        registry.compatibility(subject),
    );
    let all = all.map_err(|error| registry_error(&error))?;
    let active = active.map_err(|error| registry_error(&error))?;
    let versions = all.into_iter().map(|version| ListedVersion {
        version,
        deleted: !active.contains(&version),
    });
    Ok(Json(SubjectDetails {
        topic: access.topic_of(subject),
        versions: versions.collect(),
        compatibility: compatibility.map_err(|error| registry_error(&error))?,
        may_alter: access.may_alter(&user, subject).await?,
        subject: subject.to_owned(),
    }))
}

#[derive(Serialize)]
struct VersionDetails {
    subject: String,
    version: u32,
    id: u32,
    #[serde(rename = "type")]
    kind: SchemaKind,
    schema: String,
    references: Vec<Reference>,
    referenced_by: Vec<VersionName>,
}

async fn version(
    State(app): State<Arc<App>>,
    user: User,
    query: Query,
) -> Result<Json<VersionDetails>, ApiError> {
    let subject = name_of(&query)?;
    let access = SubjectAccess::of(&app, &user).await?;
    let registry = access.schemas.registry();
    access.check(subject)?;
    let found = registry.any_version(subject, query.number("version")?).await;
    let found = found.map_err(|error| registry_error(&error))?;
    // Old registries do not know which schemas refer to each other.
    let referenced_by = registry.referenced_by(subject, found.version).await;
    let mut referenced_by = referenced_by.unwrap_or_default();
    referenced_by.retain(|one| access.may_see(&one.subject));
    Ok(Json(VersionDetails {
        subject: subject.to_owned(),
        version: found.version,
        id: found.id,
        kind: found.text.kind().map_err(ApiError::bad_request)?,
        schema: found.text.schema,
        references: found.text.references.unwrap_or_default(),
        referenced_by,
    }))
}

#[derive(Serialize)]
struct TopicSubjects {
    subjects: Vec<TopicSubject>,
}

#[derive(Serialize)]
struct TopicSubject {
    subject: String,
    #[serde(flatten)]
    of: SubjectTopic,
}

/// The subjects that are named after a topic.
async fn of_topic(
    State(app): State<Arc<App>>,
    user: User,
    Path(topic): Path<String>,
    query: Query,
) -> Result<Json<TopicSubjects>, ApiError> {
    let access = SubjectAccess::of(&app, &user).await?;
    let subjects = access.schemas.subjects(query.is_true("fresh")).await?;
    let begin = subjects.partition_point(|subject| subject.as_str() < topic.as_str());
    let candidates = subjects.iter().skip(begin);
    let candidates = candidates.take_while(|subject| subject.starts_with(topic.as_str()));
    let own = candidates.filter_map(|subject| {
        let of = access.topic_of(subject).filter(|of| of.topic == topic)?;
        Some(TopicSubject {
            subject: subject.clone(),
            of,
        })
    });
    Ok(Json(TopicSubjects {
        subjects: own.collect(),
    }))
}
