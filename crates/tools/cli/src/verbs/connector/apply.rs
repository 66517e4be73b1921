//! `strom connector apply`: creates a connector, or changes its settings.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use strom_config::parse_properties;
use strom_http_clients::RestError;
use strom_http_clients::connect::{ConnectCluster, HIDDEN, Setting};

use super::failure;
use crate::args::Confirmation;
use crate::exit::Error;
use crate::json_text::JsonFields;
use crate::output::{Block, Output, View};
use crate::text_file;

type Settings = BTreeMap<String, String>;

const EXAMPLE: &str = "\
The file contains the connector as JSON:
  {\"name\": \"orders-sink\", \"config\": {\"connector.class\": \"…\", \"topics\": \"orders\", \"tasks.max\": \"2\"}}
It can also be a properties file with the name and the settings.

Settings that the file leaves out are removed. Hidden values from `strom connector describe` (***) stay as they are.";

/// Create a connector, or change its settings, after its plugin has checked them
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLE)]
pub(super) struct ApplyArgs {
    /// File with the connector
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Check the settings and show the changes without making them
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// The settings to change. It contains no values, because some of them are secrets.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Plan {
    connector: String,
    creates: bool,
    set: Vec<String>,
    remove: Vec<String>,
}

impl View for Plan {
    fn blocks(&self) -> Vec<Block> {
        let name = &self.connector;
        let mut lines = Vec::new();
        match (self.creates, self.is_empty()) {
            (true, _) => lines.push(format!("to create: {name}")),
            (false, true) => lines.push(format!("{name} already has these settings")),
            (false, false) => lines.push(format!("to change: {name}")),
        }
        lines.extend(self.set.iter().map(|key| format!("  set {key}")));
        lines.extend(self.remove.iter().map(|key| format!("  remove {key}")));
        lines.into_iter().map(Block::Line).collect()
    }
}

impl Plan {
    fn is_empty(&self) -> bool {
        !self.creates && self.set.is_empty() && self.remove.is_empty()
    }

    /// `current` is `None` if the connector does not exist.
    fn new(connector: &str, current: Option<&Settings>, wanted: &Settings) -> Self {
        let none = Settings::new();
        let known = current.unwrap_or(&none);
        let set = wanted
            .iter()
            .filter(|(key, value)| known.get(*key) != Some(value));
        let remove = known.keys().filter(|key| !wanted.contains_key(*key));
        Plan {
            connector: connector.to_owned(),
            creates: current.is_none(),
            set: set.map(|(key, _)| key.clone()).collect(),
            remove: remove.cloned().collect(),
        }
    }
}

/// Reads the name and the settings.
fn parse(text: &str) -> Result<(String, Settings), String> {
    // A comment or a code fence can come before the JSON.
    let is_json = |line: &str| line.trim_start().starts_with('{');
    let has_name = |line: &str| line.trim_start().starts_with("name");
    if is_json(text) || (text.lines().any(is_json) && !text.lines().any(has_name)) {
        return parse_json(text);
    }
    let properties = parse_properties(text.as_bytes()).map_err(|error| error.to_string())?;
    let settings: Settings = properties.into_iter().collect();
    let name = settings.get("name").cloned();
    if name.as_ref().is_some_and(|name| name.starts_with('"')) {
        return Err("in properties, quotes are part of the value; remove them".to_owned());
    }
    Ok((name.ok_or("expected JSON, or properties with name=…")?, settings))
}

#[derive(Deserialize)]
struct ConnectorFile {
    name: String,
    #[serde(rename = "config")]
    _config: BTreeMap<String, IgnoredAny>,
}

/// Like Kafka Connect, it accepts numbers and booleans. They stay as they are written.
fn parse_json(text: &str) -> Result<(String, Settings), String> {
    let ConnectorFile { name, .. } = serde_json::from_str(text).map_err(|error| {
        text_file::json_error(text, &error) + r#"; expected {"name": "…", "config": {…}}"#
    })?;
    let mut settings = Settings::new();
    let JsonFields(config) = JsonFields::of(JsonFields::of(text)?.get("config").unwrap_or_default())?;
    for (key, json) in config {
        let value = match json.starts_with(['"', '{', '[']) || json == "null" {
            true => serde_json::from_str(&json).map_err(|_| format!("{key}: expected a string"))?,
            false => json,
        };
        settings.insert(key, value);
    }
    settings.insert("name".to_owned(), name.clone());
    Ok((name, settings))
}

/// Replaces hidden values with the current ones.
fn keep_hidden(wanted: &mut Settings, shown: &[Setting], current: &Settings) {
    for setting in shown {
        let value = wanted
            .get_mut(&setting.key)
            .filter(|value| **value == setting.value);
        if let Some((value, current)) = value.zip(current.get(&setting.key)) {
            value.clone_from(current);
        }
    }
}

/// The current settings. `None` if the connector does not exist.
async fn current(name: &str, connect: &ConnectCluster) -> Result<Option<Settings>, RestError> {
    match connect.config(name).await {
        Ok(settings) => Ok(Some(settings)),
        Err(RestError::Refused(status, _)) if status.as_u16() == 404 => Ok(None),
        Err(error) => Err(error),
    }
}

/// Fails with the errors of the plugin.
async fn check(name: &str, settings: &Settings, connect: &ConnectCluster) -> Result<(), Error> {
    let validation = connect.validate(settings).await.map_err(failure)?;
    if validation.errors == 0 {
        return Ok(());
    }
    let errors = validation.fields.iter().flat_map(|field| {
        let errors = field.errors.iter();
        errors.map(|error| format!("\n- {}: {error}", field.key))
    });
    Err(Error::Failed {
        message: format!("{name} has invalid settings{}", errors.collect::<String>()),
        hint: None,
    })
}

pub(super) async fn run(
    args: &ApplyArgs,
    connect: &ConnectCluster,
    output: &mut Output,
) -> Result<(), Error> {
    let text = text_file::read(&args.file, "the connector")?;
    let parsed = parse(&text).map_err(|error| Error::Usage(format!("{}: {error}", args.file.display())));
    let (name, mut wanted) = parsed?;
    let current = current(&name, connect).await.map_err(failure)?;
    if let Some(current) = &current {
        let shown = connect.describe(&name).await.map_err(failure)?.config;
        keep_hidden(&mut wanted, &shown, current);
    }
    let plan = Plan::new(&name, current.as_ref(), &wanted);
    let is_hidden = |key: &&String| wanted.get(*key).is_some_and(|value| value.contains(HIDDEN));
    if let Some(key) = plan.set.iter().find(is_hidden) {
        let message = format!("{}: the value of {key} is hidden ({HIDDEN})", args.file.display());
        return Err(Error::Usage(message));
    }
    check(&name, &wanted, connect).await?;
    if args.dry_run || plan.is_empty() {
        return output.show(&plan);
    }
    if !args.confirmation.yes && output.is_attended() {
        output.show_as_note(&plan);
        output.ask("Continue?", false, "")?;
    }
    let (changed, done) = match plan.creates {
        true => (connect.create(&name, &wanted).await, "created"),
        false => (connect.set_config(&name, &wanted).await, "changed"),
    };
    changed.map_err(failure)?;
    output.note(&format!("{done} {name}"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> Settings {
        let pairs = pairs.iter();
        pairs
            .map(|&(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    #[test]
    fn files_contain_a_name_and_settings() {
        let text = r#"{"name": "a", "config": {"tasks.max": 2, "x": true, "topics": "orders"}}"#;
        let expected = settings(&[
            ("name", "a"),
            ("tasks.max", "2"),
            ("topics", "orders"),
            ("x", "true"),
        ]);
        assert_eq!(parse(text), Ok(("a".to_owned(), expected)));
        assert!(!parse("name=a\npath=C:\\users\n").unwrap_err().contains("name=…"));
        for text in [
            "{",
            "[]",
            r#"{"config": {}}"#,
            r#"{"name": "a"}"#,
            r#"{"name": "a", "config": {"x": []}}"#,
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn numbers_keep_every_digit() {
        let text = r#"{"name": "a", "config": {"id": 23958446825181076828, "version": 2.10}}"#;
        let expected = settings(&[("id", "23958446825181076828"), ("name", "a"), ("version", "2.10")]);
        assert_eq!(parse(text), Ok(("a".to_owned(), expected)));
    }

    #[test]
    fn hidden_values_stay_and_others_change() {
        let current = settings(&[("password", "hunter2"), ("topics", "a"), ("old", "1")]);
        let hidden = Setting {
            key: "password".to_owned(),
            value: "***".to_owned(),
            secret: true,
        };
        let mut wanted = settings(&[("password", "***"), ("topics", "b")]);
        keep_hidden(&mut wanted, &[hidden], &current);
        assert_eq!(wanted["password"], "hunter2");
        let plan = Plan::new("sink", Some(&current), &wanted);
        let expected = Plan {
            connector: "sink".to_owned(),
            creates: false,
            set: vec!["topics".to_owned()],
            remove: vec!["old".to_owned()],
        };
        assert_eq!(plan, expected);
        assert!(Plan::new("sink", Some(&current), &current).is_empty());
        assert!(!Plan::new("sink", None, &current).is_empty());
    }

    #[test]
    fn common_mistakes_are_named() {
        for (text, cause) in [
            ("// orders\n{}", "no comments"),
            ("```json\n{}\n```", "Markdown"),
            ("name=\"c\"", "quotes"),
        ] {
            assert!(parse(text).unwrap_err().contains(cause), "{text}");
        }
    }
}
