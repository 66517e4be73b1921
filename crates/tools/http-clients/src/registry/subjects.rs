//! The subjects of a registry: their versions, references and compatibility levels.

use std::time::Duration;

use http::StatusCode;
use serde::{Deserialize, Serialize};

use super::schema_text::{SCHEMA_LIMITS, SchemaText};
use super::settings::SchemaRegistry;
use crate::client::segment;
use crate::{Limits, RestError};

/// 200,000 names with 80 characters each.
const LIST_LIMITS: Limits = Limits {
    time: Duration::from_secs(5),
    bytes: 16 << 20,
};

/// Number of schemas that a list of references contains.
const REFERRERS_MAX: usize = 20;

/// A registered schema.
#[derive(Clone, Debug, Deserialize)]
pub struct SubjectVersion {
    pub version: u32,
    pub id: u32,
    #[serde(flatten)]
    pub text: SchemaText,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub struct VersionName {
    pub subject: String,
    pub version: u32,
}

/// Which older and newer schemas of a subject must be able to read each other's messages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CompatibilityLevel {
    /// For example `BACKWARD`.
    pub level: String,
    /// Whether the subject has no level of its own, so that the level of the registry applies.
    pub inherited: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct LevelResponse {
    compatibility_level: Option<String>,
}

impl SchemaRegistry {
    /// The schema with this id.
    pub(super) async fn schema(&self, id: u32) -> Result<SchemaText, RestError> {
        self.client
            .get(&format!("/schemas/ids/{id}"), SCHEMA_LIMITS)
            .await
    }

    /// The schema with this GUID, which is the same in all registries.
    pub(super) async fn schema_with_guid(&self, guid: &str) -> Result<SchemaText, RestError> {
        let path = format!("/schemas/guids/{}", segment(guid));
        self.client.get(&path, SCHEMA_LIMITS).await
    }

    /// The names of all subjects, sorted.
    pub async fn subjects(&self, with_deleted: bool) -> Result<Vec<String>, RestError> {
        let path = format!("/subjects?deleted={with_deleted}");
        let mut names: Vec<String> = self.client.get(&path, LIST_LIMITS).await?;
        names.sort();
        Ok(names)
    }

    /// The version numbers of a subject in ascending order, including deleted ones.
    pub async fn all_versions(&self, subject: &str) -> Result<Vec<u32>, RestError> {
        let path = format!("/subjects/{}/versions?deleted=true", segment(subject));
        let mut versions: Vec<u32> = self.client.get(&path, LIST_LIMITS).await?;
        versions.sort_unstable();
        Ok(versions)
    }

    /// The version numbers that are not deleted. Empty if the subject does not exist.
    pub async fn active_versions(&self, subject: &str) -> Result<Vec<u32>, RestError> {
        let path = format!("/subjects/{}/versions", segment(subject));
        match self.client.get::<Vec<u32>>(&path, LIST_LIMITS).await {
            Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => Ok(Vec::new()),
            versions => versions.map(|mut versions| {
                versions.sort_unstable();
                versions
            }),
        }
    }

    /// The latest version, unless `version` selects another one.
    pub async fn version(
        &self,
        subject: &str,
        version: Option<u32>,
        with_deleted: bool,
    ) -> Result<SubjectVersion, RestError> {
        let version = version.map_or_else(|| "latest".to_owned(), |version| version.to_string());
        let path = format!(
            "/subjects/{}/versions/{version}?deleted={with_deleted}",
            segment(subject)
        );
        self.client.get(&path, SCHEMA_LIMITS).await
    }

    /// A version, which may be deleted. Without `version`, the latest one that is not deleted, if there is one.
    pub async fn any_version(
        &self,
        subject: &str,
        version: Option<u32>,
    ) -> Result<SubjectVersion, RestError> {
        if version.is_none() {
            match self.version(subject, None, false).await {
                Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => {}
                found => return found,
            }
        }
        self.version(subject, version, true).await
    }

    /// The subjects and versions that have the schema with this id.
    pub async fn versions_with_id(&self, id: u32) -> Result<Vec<VersionName>, RestError> {
        let path = format!("/schemas/ids/{id}/versions");
        self.client.get(&path, LIST_LIMITS).await
    }

    /// The schemas that refer to a version.
    pub async fn referenced_by(&self, subject: &str, version: u32) -> Result<Vec<VersionName>, RestError> {
        let path = format!("/subjects/{}/versions/{version}/referencedby", segment(subject));
        let ids: Vec<u32> = self.client.get(&path, LIST_LIMITS).await?;
        let mut found = Vec::new();
        for id in ids.into_iter().take(REFERRERS_MAX) {
            found.extend(self.versions_with_id(id).await?);
        }
        found.sort();
        found.dedup();
        Ok(found)
    }

    /// The level of a subject, or else that of the registry.
    pub async fn compatibility(&self, subject: &str) -> Result<CompatibilityLevel, RestError> {
        let own = self.own_compatibility(subject).await?;
        Ok(CompatibilityLevel {
            inherited: own.is_none(),
            level: match own {
                Some(level) => level,
                None => self.default_compatibility().await?,
            },
        })
    }

    /// `None` if the subject has no level of its own.
    pub async fn own_compatibility(&self, subject: &str) -> Result<Option<String>, RestError> {
        let path = format!("/config/{}", segment(subject));
        match self.client.get::<LevelResponse>(&path, LIST_LIMITS).await {
            Ok(found) => Ok(found.compatibility_level),
            Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The level of subjects without their own.
    pub async fn default_compatibility(&self) -> Result<String, RestError> {
        let found: LevelResponse = self.client.get("/config", LIST_LIMITS).await?;
        found.compatibility_level.ok_or(RestError::Malformed)
    }
}
