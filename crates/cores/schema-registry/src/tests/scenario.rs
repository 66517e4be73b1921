//! Runs the files in `scenarios/`. `UPDATE=1` rewrites their output.
//!
//! | command | meaning |
//! |---|---|
//! | `GET /path`, `POST /path BODY`, … | a request. The output has no `guid`, and only a GET shows the `schema` |
//! | `full POST /path BODY` | a request with its whole response and the records that it writes |
//! | `append KEY [VALUE]` | a record of another registry. `""` is an empty value |
//! | `as ACL,…` or `as admin` | the following requests have these permissions |
//! | `compact` | continues with a gateway that has read the compacted topic |
//! | `copy` or `restore` | continues in a mirror, or in a restored cluster |
//! | `produce TOPIC value=HEX …` | validates a record. See [`produce`] |
//!
//! `$a,b=0` in a command stands for an Avro record with the int fields `a` and `b`, of which `b` has a default.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};
use strom_config::{SchemaValidation, SubjectNameStrategy};
use strom_datadriven::{Command, check_scenarios};
use strom_records::{Batch, BatchBuilder, NewRecord};

use super::topic::{Topic, with_schema_as_text};
use crate::{ParsedSchema, Record, SchemaCache, SchemaCacheKey, Validator};

#[test]
fn scenarios() {
    check_scenarios(&Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios"), || {
        let mut topic = Topic::new();
        move |line: &str| {
            let output = run(&mut topic, &expand(line));
            output.into_iter().map(|line| format!("  {line}")).collect()
        }
    });
}

pub(super) fn avro_record(fields: &str) -> Value {
    let field = |field: &str| match field.strip_suffix("=0") {
        Some(name) => json!({ "name": name, "type": "int", "default": 0 }),
        None => json!({ "name": field, "type": "int" }),
    };
    json!({ "type": "record", "name": "R", "fields": fields.split(',').map(field).collect::<Vec<_>>() })
}

fn expand(line: &str) -> String {
    let start = line
        .match_indices('$')
        .map(|(at, _)| at)
        .find(|at| !line[..*at].ends_with('"'));
    let Some(start) = start else {
        return line.to_owned();
    };
    let (before, rest) = (&line[..start], &line[start + 1..]);
    let (fields, after) = rest.split_at(rest.find([' ', '}']).unwrap_or(rest.len()));
    format!("{before}{}{after}", avro_record(fields))
}

fn run(topic: &mut Topic, line: &str) -> Vec<String> {
    let (command, rest) = line.split_once(' ').unwrap_or((line, ""));
    match command {
        "as" => topic.acls = (rest != "admin").then(|| rest.split(',').map(str::to_owned).collect()),
        "compact" => *topic = topic.compacted(),
        "copy" | "restore" => {
            topic.origin.id.push('+');
            topic.origin.incidents = if command == "restore" { "restored" } else { "" }.to_owned();
        }
        "append" => {
            let (key, value) = rest
                .split_once("} ")
                .map_or((rest, None), |(key, value)| (&rest[..=key.len()], Some(value)));
            let value = value.map(|value| {
                serde_json::from_str(value)
                    .map_or(value.to_owned(), |json| with_schema_as_text(json).to_string())
            });
            let value = value.map(|value| if value == "\"\"" { String::new() } else { value });
            let record = Record {
                key: key.into(),
                value: value.map(String::into_bytes),
            };
            return Vec::from_iter((!topic.append(record)).then(|| "unreadable".to_owned()));
        }
        "produce" => return vec![produce(topic, line)],
        "full" => return request(topic, rest, true),
        _ => return request(topic, line, false),
    }
    Vec::new()
}

fn request(topic: &mut Topic, line: &str, is_full: bool) -> Vec<String> {
    let mut words = line.splitn(3, ' ');
    let [method, target, body] = [(); 3].map(|()| words.next().unwrap_or_default());
    let (before, is_own) = (
        topic.records.len(),
        topic.compacted().contents() == topic.contents(),
    );
    let response = match topic.call(method, target, body) {
        Ok(body) if is_full => body,
        Ok(body) => {
            serde_json::from_str(&body).map_or(body, |json| shortened(json, method == "GET").to_string())
        }
        Err(error) => format!("{} {error}", error.code()),
    };
    assert!(
        !is_own || topic.compacted().contents() == topic.contents(),
        "compaction changes the result of {line}"
    );
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let records = topic.records[before..].iter().filter(|_| is_full);
    let records = records.map(|record| {
        format!(
            "{} {}",
            text(&record.key),
            text(record.value.as_deref().unwrap_or(b"null"))
        )
    });
    response
        .lines()
        .filter(|line| !line.is_empty())
        .map(str::to_owned)
        .chain(records)
        .collect()
}

fn shortened(json: Value, shows_schema: bool) -> Value {
    match json {
        Value::Array(items) => items.into_iter().map(|item| shortened(item, false)).collect(),
        Value::Object(mut object) => {
            object.retain(|name, _| name != "guid" && (name != "schema" || shows_schema));
            object.into()
        }
        other => other,
    }
}

impl SchemaCache for RefCell<BTreeMap<SchemaCacheKey, ParsedSchema>> {
    fn get(&self, key: &SchemaCacheKey) -> Option<ParsedSchema> {
        self.borrow().get(key).cloned()
    }

    fn insert(&self, key: SchemaCacheKey, schema: ParsedSchema, _: usize) {
        self.borrow_mut().insert(key, schema);
    }
}

/// Options: `key`, `value` and `header` (that of the value) in hex, `json` (follows the value), `strategy`, `context`, and
/// the flags `keys` and `payload`.
fn produce(topic: &Topic, line: &str) -> String {
    let command = Command::parse(line, &["keys", "payload"]);
    let bytes = |name| {
        let hex = command.option(name)?.replace('_', "");
        Some(
            (0..hex.len())
                .step_by(2)
                .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
                .collect::<Vec<u8>>(),
        )
    };
    let (key, header) = (bytes("key"), bytes("header"));
    let value = bytes("value").map(|value| [value, command.text("json").into_bytes()].concat());
    let headers = Vec::from_iter(
        header
            .as_deref()
            .map(|id| (b"__value_schema_id".as_slice(), Some(id))),
    );
    let mut batch = BatchBuilder::new();
    batch
        .push(&NewRecord {
            timestamp: 0,
            key: key.as_deref(),
            value: value.as_deref(),
            headers: &headers,
        })
        .unwrap();
    let batch = Batch::whole(batch.build().unwrap()).unwrap();
    let mut records = batch.records(1 << 20).unwrap();
    let record = records.next_borrowed().unwrap().unwrap();
    let strategy = match command.text("strategy").as_str() {
        "record" => SubjectNameStrategy::Record,
        "topic-record" => SubjectNameStrategy::TopicRecord,
        _ => SubjectNameStrategy::Topic,
    };
    let settings = SchemaValidation {
        key: command.has_flag("keys").then_some(strategy),
        value: Some(strategy),
        context: command.option("context"),
        checks_payload: command.has_flag("payload"),
        rejects: true,
    };
    let cache = RefCell::new(BTreeMap::new());
    match Validator::new(&topic.registry, &cache, command.arguments[1], &settings).validate(&record) {
        Ok(()) => "valid".to_owned(),
        Err(violation) => format!(
            "{}{}",
            violation.reason,
            if violation.lacks_schema { " (catch up)" } else { "" }
        ),
    }
}
