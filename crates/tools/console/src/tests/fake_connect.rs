//! Workers of Kafka Connect with two connectors, whose responses have the format of Kafka 4.3.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use tokio::net::TcpListener;

const SINK: &str = "org.apache.kafka.connect.file.FileStreamSinkConnector";
const TRACE: &str = "org.apache.kafka.connect.errors.ConnectException: Exiting WorkerSinkTask\n\tat Worker.run\n\
                     Caused by: java.sql.SQLException: login with hunter2 failed\n\t... 9 more\n";

type Settings = BTreeMap<String, String>;

#[derive(Clone, Default)]
pub(super) struct FakeConnect {
    pub(super) connectors: Arc<Mutex<BTreeMap<String, Settings>>>,
    /// Methods and paths of the changes.
    pub(super) changes: Arc<Mutex<Vec<String>>>,
}

impl FakeConnect {
    /// Starts the worker and returns its URL.
    pub(super) async fn start(&self) -> String {
        let settings = |pairs: &[(&str, &str)]| {
            let pairs = pairs.iter();
            pairs
                .map(|&(key, value)| (key.to_owned(), value.to_owned()))
                .collect::<Settings>()
        };
        let orders = [
            ("connector.class", SINK),
            ("topics", "orders"),
            ("db.password", "hunter2"),
        ];
        self.connectors.lock().unwrap().extend([
            ("orders-sink".to_owned(), settings(&orders)),
            ("a/b".to_owned(), settings(&[("connector.class", SINK)])),
        ]);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let pages = Router::new().fallback(answer).with_state(self.clone());
        tokio::spawn(async move { axum::serve(listener, pages).await });
        url
    }

    fn list(&self, is_expanded: bool) -> Value {
        let names: Vec<String> = self.connectors.lock().unwrap().keys().cloned().collect();
        let expanded = |name: &String| {
            (
                name.clone(),
                json!({"info": self.info(name), "status": status(name)}),
            )
        };
        match is_expanded {
            true => Value::Object(names.iter().map(expanded).collect()),
            false => json!(names),
        }
    }

    fn info(&self, name: &str) -> Option<Value> {
        let connectors = self.connectors.lock().unwrap();
        let config = connectors.get(name)?;
        Some(
            json!({"name": name, "config": config, "tasks": [{"connector": name, "task": 0}], "type": "sink"}),
        )
    }
}

fn status(name: &str) -> Value {
    let worker = "10.0.0.1:8083";
    let task = match name {
        "orders-sink" => json!({"id": 0, "state": "FAILED", "worker_id": worker, "trace": TRACE}),
        _ => json!({"id": 0, "state": "RUNNING", "worker_id": worker}),
    };
    json!({"name": name, "connector": {"state": "RUNNING", "worker_id": worker}, "tasks": [task], "type": "sink"})
}

fn definition(name: &str, kind: &str, required: bool) -> Value {
    json!({
        "name": name, "type": kind, "required": required, "default_value": null, "importance": "HIGH",
        "documentation": "", "group": null, "width": "NONE", "display_name": name, "dependents": [], "order": -1,
    })
}

/// Like the real plugin, it requires the topics and quotes invalid values.
fn validate(config: &Settings) -> Value {
    let topics = config.get("topics");
    let errors: Vec<String> = match (topics, config.get("db.password")) {
        (None, _) => vec!["Missing required configuration \"topics\" which has no default value.".to_owned()],
        (_, Some(password)) if password.contains("wrong") => vec![format!("{password} was refused")],
        _ => Vec::new(),
    };
    let value = |name: &str, value: Option<&String>, errors: &[String]| json!({"name": name, "value": value, "recommended_values": [], "errors": errors, "visible": true});
    json!({
        "name": SINK, "error_count": errors.len(), "groups": ["Common"],
        "configs": [
            {"definition": definition("topics", "LIST", true), "value": value("topics", topics, &errors)},
            {"definition": definition("db.password", "PASSWORD", false), "value": value("db.password", None, &[])},
            {"definition": null, "value": value("consumer.override.max.poll.records", None, &[])},
        ],
    })
}

fn unknown_plugin() -> Response {
    let message = "BadRequestException: Failed to find any class that implements Connector and which name matches \
                   Unknown, available connectors are: PluginDesc{klass=class org.apache.kafka}";
    let body = json!({"error_code": 500, "message": message});
    (StatusCode::INTERNAL_SERVER_ERROR, body.to_string()).into_response()
}

async fn answer(State(connect): State<FakeConnect>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let path = parts.uri.path().to_owned();
    let body = axum::body::to_bytes(body, 1 << 20).await.unwrap();
    let reply = |value: Value| Response::new(Body::from(value.to_string()));
    let segments: Vec<String> = path
        .split('/')
        .skip(1)
        .map(|part| {
            percent_encoding::percent_decode_str(part)
                .decode_utf8_lossy()
                .into_owned()
        })
        .collect();
    let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
    if parts.method != Method::GET && !path.ends_with("/validate") {
        let target = parts.uri.path_and_query().map_or("", |target| target.as_str());
        connect
            .changes
            .lock()
            .unwrap()
            .push(format!("{} {target}", parts.method));
    }
    let missing = || {
        let body = json!({"error_code": 404, "message": "Connector not found"});
        (StatusCode::NOT_FOUND, body.to_string()).into_response()
    };
    match (parts.method.as_str(), segments.as_slice()) {
        ("GET", [""]) => reply(json!({"version": "4.3.1", "commit": "c", "kafka_cluster_id": "fake"})),
        ("GET", ["connectors"]) => reply(connect.list(parts.uri.query().is_some())),
        ("GET", ["connectors", name]) => connect.info(name).map_or_else(missing, reply),
        ("GET", ["connectors", name, "status"]) => reply(status(name)),
        ("GET", ["connectors", name, "topics"]) => reply(json!({*name: {"topics": ["orders"]}})),
        ("GET", ["connectors", name, "config"]) => {
            let connectors = connect.connectors.lock().unwrap();
            connectors
                .get(*name)
                .map_or_else(missing, |config| reply(json!(config)))
        }
        ("PUT", ["connectors", name, "config"]) => {
            let config = serde_json::from_slice(&body).unwrap();
            connect
                .connectors
                .lock()
                .unwrap()
                .insert((*name).to_owned(), config);
            reply(json!({}))
        }
        ("GET", ["connector-plugins"]) => reply(json!([{"class": SINK, "type": "sink", "version": "4.3.1"}])),
        ("GET", ["connector-plugins", _, "config"]) => reply(json!([definition("topics", "LIST", true)])),
        ("PUT", ["connector-plugins", "Unknown", "config", "validate"]) => unknown_plugin(),
        ("PUT", ["connector-plugins", _, "config", "validate"]) => {
            reply(validate(&serde_json::from_slice(&body).unwrap()))
        }
        ("GET", _) => missing(),
        _ => StatusCode::NO_CONTENT.into_response(),
    }
}
