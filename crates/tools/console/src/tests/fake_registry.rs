//! A schema registry that answers like Confluent's, or like one that can only compare single versions.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use tokio::net::TcpListener;

pub(crate) const ORDER: &str =
    r#"{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]}"#;

#[derive(Clone, Default)]
pub(crate) struct FakeRegistry {
    /// The schemas of each subject. Their ids are 100 and above.
    pub(crate) subjects: Arc<Mutex<BTreeMap<String, Vec<String>>>>,
    pub(crate) changes: Arc<Mutex<Vec<String>>>,
    /// Subjects whose versions are deleted, but not permanently.
    pub(crate) deleted: Arc<Mutex<Vec<String>>>,
    /// Whether a schema can only be compared with a single version, as in Karapace.
    pub(crate) compares_one: bool,
    /// The default compatibility level. `None` is `BACKWARD`.
    pub(crate) level: Option<&'static str>,
    /// The level that is returned for each subject.
    pub(crate) own_level: Option<&'static str>,
    /// The `ruleSet` of each schema, and the `overrideRuleSet` of each subject with its own level.
    pub(crate) rule_set: Value,
}

impl FakeRegistry {
    /// Starts the registry and returns its URL.
    pub(crate) async fn start(&self) -> String {
        let subjects = ["orders-value", "shop.Order"];
        let subjects = subjects.map(|subject| (subject.to_owned(), vec![ORDER.to_owned()]));
        self.subjects.lock().unwrap().extend(subjects);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let pages = Router::new().fallback(answer).with_state(self.clone());
        tokio::spawn(async move { axum::serve(listener, pages).await });
        url
    }

    fn version(&self, subject: &str, version: &str) -> Option<Value> {
        let subjects = self.subjects.lock().unwrap();
        let schemas = subjects.get(subject)?;
        let version = version.parse().unwrap_or(schemas.len());
        let schema = schemas.get(version.checked_sub(1)?)?;
        Some(json!({
            "subject": subject, "version": version, "id": 99 + version, "schema": schema, "ruleSet": self.rule_set,
        }))
    }

    /// Only a schema with a field `vat` without a default is incompatible.
    fn check(schema: &str) -> Value {
        let reasons = match schema.contains("vat") && !schema.contains("default") {
            true => vec![
                "{errorType:'READER_FIELD_MISSING_DEFAULT_VALUE', description:'The field 'vat' at path '/fields/1' in the new schema has no default value and is missing in the old schema', additionalInfo:'vat'}",
                "{oldSchemaVersion: 1}",
            ],
            false => Vec::new(),
        };
        json!({"is_compatible": reasons.is_empty(), "messages": reasons})
    }
}

async fn answer(State(registry): State<FakeRegistry>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let body = axum::body::to_bytes(body, 1 << 20).await.unwrap();
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let schema = body["schema"].as_str().unwrap_or_default();
    let path = parts.uri.path();
    let target = parts.uri.path_and_query().map_or("", |target| target.as_str());
    let is_check = path.starts_with("/compatibility/");
    let is_search = parts.method == "POST" && !path.ends_with("/versions");
    if parts.method != "GET" && !is_check && !is_search {
        let change = format!("{} {target}", parts.method);
        registry.changes.lock().unwrap().push(change);
    }
    let missing = |code: i64, message: &str| {
        let body = json!({"error_code": code, "message": message});
        (StatusCode::NOT_FOUND, body.to_string()).into_response()
    };
    let found = |value: Option<Value>| match value {
        Some(value) => Response::new(Body::from(value.to_string())),
        None => missing(40401, "Subject not found."),
    };
    let segments: Vec<&str> = path.split('/').skip(1).collect();
    match (parts.method.as_str(), segments.as_slice()) {
        ("GET", ["subjects"]) => {
            let subjects = registry.subjects.lock().unwrap();
            found(Some(json!(subjects.keys().collect::<Vec<_>>())))
        }
        ("GET", ["subjects", subject, "versions"]) => {
            let subjects = registry.subjects.lock().unwrap();
            let is_deleted = registry.deleted.lock().unwrap().iter().any(|one| one == subject);
            let schemas = subjects.get(*subject);
            let schemas = schemas.filter(|_| !is_deleted || target.ends_with("deleted=true"));
            let versions = schemas.map(|schemas| 1..=schemas.len());
            found(versions.map(|versions| json!(versions.collect::<Vec<_>>())))
        }
        // With `deleted=true`, the latest version can be a deleted one.
        ("GET", ["subjects", "shop.Order", "versions", "latest"]) if target.ends_with("deleted=true") => {
            found(Some(json!({"version": 2, "id": 7, "schema": "\"string\""})))
        }
        ("GET", ["subjects", subject, "versions", version]) => found(registry.version(subject, version)),
        ("GET", ["subjects", _, "versions", _, "referencedby"]) => found(Some(json!([]))),
        ("GET", ["schemas", "ids", id]) => {
            let version = id.parse::<usize>().unwrap().saturating_sub(99);
            found(registry.version("orders-value", &version.to_string()))
        }
        ("GET", ["config"]) => found(Some(
            json!({"compatibilityLevel": registry.level.unwrap_or("BACKWARD")}),
        )),
        ("GET", ["config", _]) => match registry.own_level {
            Some(level) => found(Some(
                json!({"compatibilityLevel": level, "overrideRuleSet": registry.rule_set}),
            )),
            None => missing(40408, "no subject-level compatibility configured"),
        },
        ("POST", ["subjects", subject]) => {
            let subjects = registry.subjects.lock().unwrap();
            let known = subjects
                .get(*subject)
                .and_then(|schemas| schemas.iter().position(|known| known == schema));
            drop(subjects);
            found(known.and_then(|at| registry.version(subject, &(at + 1).to_string())))
        }
        ("POST", ["subjects", subject, "versions"]) => {
            let mut subjects = registry.subjects.lock().unwrap();
            let schemas = subjects.entry((*subject).to_owned()).or_default();
            schemas.push(schema.to_owned());
            found(Some(json!({"id": 99 + schemas.len()})))
        }
        ("POST", ["compatibility", "subjects", _, "versions"]) if registry.compares_one => {
            missing(404, "HTTP 404 Not Found")
        }
        ("DELETE", ["subjects", subject]) => {
            registry.deleted.lock().unwrap().push((*subject).to_owned());
            found(Some(json!([1])))
        }
        // Versions that have the field themselves are compatible.
        ("POST", ["compatibility", "subjects", subject, "versions", version])
            if registry
                .version(subject, version)
                .is_some_and(|old| old.to_string().contains("vat")) =>
        {
            found(Some(json!({"is_compatible": true})))
        }
        ("POST", ["compatibility", ..]) => found(Some(FakeRegistry::check(schema))),
        _ => found(Some(json!([1]))),
    }
}
