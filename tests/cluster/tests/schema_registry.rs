//! The schema registry in whole clusters: its HTTP server, its topic, logins, and the validation of records.

mod failover;
mod http;
mod logins;
mod ownership;
mod stored_schemas;
mod validation;

use serde_json::{Value, json};
use strom_testkit::{Cluster, ClusterBuilder};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const TOPIC: &str = "_schemas";

fn with_registry() -> ClusterBuilder {
    Cluster::builder().schema_registry("PLAINTEXT")
}

/// The body that registers an Avro record with one int field.
fn schema(field: &str) -> String {
    let schema =
        json!({ "type": "record", "name": "R", "fields": [{ "name": field, "type": "int", "default": 0 }] });
    json!({ "schema": schema.to_string() }).to_string()
}

/// Opens a connection for each request.
#[derive(Clone)]
pub(crate) struct RegistryClient {
    address: String,
    /// Each ends with CRLF.
    headers: String,
}

impl RegistryClient {
    pub(crate) fn of(cluster: &Cluster, gateway: u16) -> Self {
        RegistryClient {
            address: cluster.schema_registry(gateway),
            headers: String::new(),
        }
    }

    fn with_header(&self, header: &str) -> Self {
        RegistryClient {
            headers: format!("{header}\r\n"),
            ..self.clone()
        }
    }

    /// Returns all that the gateway sends until it closes the connection.
    async fn exchange(&self, request: &[u8]) -> String {
        let mut stream = TcpStream::connect(&self.address).await.unwrap();
        let mut response = Vec::new();
        // The gateway may answer and close before it has read everything.
        let _ = stream.write_all(request).await;
        let _ = stream.read_to_end(&mut response).await;
        String::from_utf8(response).unwrap()
    }

    /// `line` is the method and the path. Returns the status and the body.
    async fn call(&self, line: &str, body: &str) -> (u16, Value) {
        let (headers, length) = (&self.headers, body.len());
        let request = format!(
            "{line} HTTP/1.1\r\nConnection: close\r\nContent-Length: {length}\r\n{headers}\r\n{body}"
        );
        let response = self.exchange(request.as_bytes()).await;
        let (head, body) = response.split_once("\r\n\r\n").expect("a response");
        (head[9..12].parse().unwrap(), serde_json::from_str(body).unwrap())
    }

    async fn get(&self, path: &str) -> (u16, Value) {
        self.call(&format!("GET {path}"), "").await
    }

    async fn try_register(&self, subject: &str, field: &str) -> (u16, Value) {
        self.call(&format!("POST /subjects/{subject}/versions"), &schema(field))
            .await
    }

    /// Returns the id.
    pub(crate) async fn register(&self, subject: &str, field: &str) -> i64 {
        let (status, body) = self.try_register(subject, field).await;
        assert_eq!(status, 200, "{body}");
        body["id"].as_i64().unwrap()
    }

    /// The name of the field in the schema with this id.
    async fn field_of(&self, id: i64) -> String {
        let (status, body) = self.get(&format!("/schemas/ids/{id}/schema")).await;
        assert_eq!(status, 200, "{body}");
        body["fields"][0]["name"].as_str().unwrap().to_owned()
    }
}
