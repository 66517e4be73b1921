//! Registers and deletes schemas, and checks whether they are compatible.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use strom_schema_formats::SchemaKind;

use super::incompatibility::{Incompatibility, explain};
use super::schema_text::{Reference, SCHEMA_LIMITS};
use super::settings::SchemaRegistry;
use super::subjects::SubjectVersion;
use crate::client::segment;
use crate::error::ErrorBody;
use crate::{Limits, RestError};

/// Registries write changes to a topic, which can take some seconds.
const CHANGE_LIMITS: Limits = Limits {
    time: Duration::from_secs(20),
    bytes: SCHEMA_LIMITS.bytes,
};
/// The ending of levels that apply to all older versions.
const TRANSITIVE: &str = "_TRANSITIVE";

/// A schema that may be registered.
#[derive(Clone, Debug, Deserialize)]
pub struct NewSchema {
    #[serde(rename = "type")]
    pub kind: SchemaKind,
    pub schema: String,
    #[serde(default)]
    pub references: Vec<Reference>,
}

/// Whether a schema is compatible with the versions of a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The subject has no versions, so the registry has checked nothing.
    FirstVersion,
    Compatible,
    Incompatible(Vec<Incompatibility>),
}

#[derive(Deserialize)]
struct CheckResponse {
    is_compatible: bool,
    messages: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct RegisteredId {
    id: u32,
}

/// The schema in a request to the registry.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct SchemaRequest<'a> {
    schema: &'a str,
    /// Left out for Avro, because old registries know no other types, and refuse the field.
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_type: Option<&'static str>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    references: &'a [Reference],
}

impl NewSchema {
    fn body(&self) -> Value {
        json!(SchemaRequest {
            schema: &self.schema,
            schema_type: match self.kind {
                SchemaKind::Avro => None,
                SchemaKind::Protobuf => Some("PROTOBUF"),
                SchemaKind::Json => Some("JSON"),
            },
            references: &self.references,
        })
    }
}

impl SchemaRegistry {
    /// The version of the subject that already has this schema.
    pub async fn find(&self, subject: &str, new: &NewSchema) -> Result<Option<SubjectVersion>, RestError> {
        let path = format!("/subjects/{}", segment(subject));
        let found = self.post(&path, new).await;
        match found {
            Ok(body) => serde_json::from_slice(&body)
                .map(Some)
                .map_err(|_| RestError::Malformed),
            Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Compares the schema with all versions that the compatibility `level` of the subject requires.
    pub async fn check(&self, subject: &str, new: &NewSchema, level: &str) -> Result<Verdict, RestError> {
        let versions = self.active_versions(subject).await?;
        if versions.is_empty() {
            return Ok(Verdict::FirstVersion);
        }
        let path = format!("/compatibility/subjects/{}/versions", segment(subject));
        match self.check_at(&format!("{path}?verbose=true"), new).await {
            // Karapace, Redpanda and Apicurio only compare with a single version.
            Err(error) if is_missing_route(&error) => {}
            verdict => return verdict,
        }
        // Apicurio 2.3 returns NONE for subjects without their own level, but applies the default to them.
        let is_transitive = match level {
            "NONE" => self.default_compatibility().await?.ends_with(TRANSITIVE),
            level => level.ends_with(TRANSITIVE),
        };
        let compared = if is_transitive { versions.len() } else { 1 };
        for version in versions.iter().rev().take(compared) {
            let verdict = self
                .check_at(&format!("{path}/{version}?verbose=true"), new)
                .await?;
            if verdict != Verdict::Compatible {
                return Ok(verdict);
            }
        }
        Ok(Verdict::Compatible)
    }

    async fn check_at(&self, path: &str, new: &NewSchema) -> Result<Verdict, RestError> {
        let body = self.post(path, new).await?;
        let response: CheckResponse = serde_json::from_slice(&body).map_err(|_| RestError::Malformed)?;
        Ok(match response.is_compatible {
            true => Verdict::Compatible,
            false => Verdict::Incompatible(explain(&response.messages.unwrap_or_default(), &new.schema)),
        })
    }

    /// Registers a new version and returns the id of the schema.
    pub async fn register(&self, subject: &str, new: &NewSchema) -> Result<u32, RestError> {
        let path = format!("/subjects/{}/versions", segment(subject));
        let body = self.post(&path, new).await?;
        let registered: RegisteredId = serde_json::from_slice(&body).map_err(|_| RestError::Malformed)?;
        Ok(registered.id)
    }

    async fn post(&self, path: &str, new: &NewSchema) -> Result<Bytes, RestError> {
        self.client
            .send(Method::POST, path, Some(&new.body()), CHANGE_LIMITS)
            .await
    }

    /// Deletes a version, or the whole subject. Only deleted schemas can be deleted permanently.
    pub async fn delete(
        &self,
        subject: &str,
        version: Option<u32>,
        permanent: bool,
    ) -> Result<(), RestError> {
        let version = version.map_or_else(String::new, |version| format!("/versions/{version}"));
        let path = format!("/subjects/{}{version}?permanent={permanent}", segment(subject));
        self.client
            .send(Method::DELETE, &path, None, CHANGE_LIMITS)
            .await
            .map(drop)
    }

    /// Fails if the subject has other settings than its level, because registries can only delete all of them at once.
    pub async fn check_level_removal(&self, subject: &str) -> Result<(), RestError> {
        let path = format!("/config/{}", segment(subject));
        let config = match self.client.get::<Map<String, Value>>(&path, SCHEMA_LIMITS).await {
            Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => return Ok(()),
            config => config?,
        };
        let others = config
            .iter()
            .filter(|(name, value)| name.as_str() != "compatibilityLevel" && !value.is_null());
        let others: Vec<&str> = others.map(|(name, _)| name.as_str()).collect();
        if others.is_empty() {
            return Ok(());
        }
        let message = format!(
            "removing the level of {subject} would also delete its other settings ({}); set a level instead",
            others.join(", ")
        );
        Err(RestError::Refused(StatusCode::CONFLICT, ErrorBody { message }))
    }

    /// Sets the level of a subject, or of the registry if `subject` is `None`. Without a `level`, the level of the
    /// registry applies to the subject again.
    pub async fn set_compatibility(
        &self,
        subject: Option<&str>,
        level: Option<&str>,
    ) -> Result<(), RestError> {
        if let (Some(subject), None) = (subject, level) {
            self.check_level_removal(subject).await?;
        }
        let subject = subject.map_or_else(String::new, |subject| format!("/{}", segment(subject)));
        let (method, body) = match level {
            Some(level) => (Method::PUT, Some(json!({"compatibility": level}))),
            None => (Method::DELETE, None),
        };
        let changed = self
            .client
            .send(method, &format!("/config{subject}"), body.as_ref(), CHANGE_LIMITS)
            .await;
        match changed {
            // The subject had no level of its own.
            Err(error) if level.is_none() && error.status() == Some(StatusCode::NOT_FOUND) => Ok(()),
            changed => changed.map(drop),
        }
    }
}

fn is_missing_route(error: &RestError) -> bool {
    matches!(
        error.status(),
        Some(StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED)
    )
}
