//! Adds files to the archive, without secrets and if wanted without names.

use std::fmt::Write;
use std::time::Duration;

use super::BundleFile;
use super::archive::Archive;
use super::names::Names;
use super::parts::Lines;
use super::secrets::Scrubber;
use crate::exit::Error;
use crate::output::{Output, human_bytes};

/// Time limit for one file with data from the cluster.
const FILE_TIMEOUT: Duration = Duration::from_secs(180);

/// The contents of a file before secrets are removed.
pub(super) enum Text {
    Lines(Lines),
    Plain(String),
    Metrics(String),
}

pub(super) struct Bundle<'a> {
    pub(super) archive: Archive,
    pub(super) scrubber: Scrubber,
    /// The replacements for names, or `None` to keep the names.
    pub(super) names: Option<Names>,
    pub(super) parts: Vec<BundleFile>,
    pub(super) output: &'a mut Output,
}

impl Bundle<'_> {
    pub(super) fn clean(&mut self, text: Text) -> String {
        match text {
            Text::Lines(lines) => {
                let mut clean = String::new();
                for mut line in lines {
                    self.scrubber.json(&mut line);
                    if let Some(names) = &mut self.names {
                        names.json(&mut line);
                    }
                    // Writing to a string does not fail.
                    let _ = writeln!(clean, "{line}");
                }
                clean
            }
            Text::Plain(text) => {
                let text = self.scrubber.text(&text);
                match &mut self.names {
                    Some(names) => names.text(&text),
                    None => text,
                }
            }
            Text::Metrics(text) => {
                let text = self.scrubber.text(&text);
                match &mut self.names {
                    Some(names) => names.metrics(&text),
                    None => text,
                }
            }
        }
    }

    /// Adds a file to the archive, or a file with the error.
    pub(super) fn add(&mut self, name: &str, what: &str, text: Result<Text, Error>) -> Result<(), Error> {
        let (name, text, error) = match text {
            Ok(text) => (name.to_owned(), self.clean(text), None),
            Err(error) => {
                let error = self.clean(Text::Plain(error.to_string()));
                self.output.note(&format!("{name} is missing: {error}"));
                (format!("{name}.missing.txt"), format!("{error}\n"), Some(error))
            }
        };
        let bytes = self.archive.add(&name, &text).map_err(Error::Output)?;
        let what = match bytes < text.len() {
            true => format!(
                "{what} (cut off: {} more)",
                human_bytes((text.len() - bytes) as u64)
            ),
            false => what.to_owned(),
        };
        self.parts.push(BundleFile {
            name,
            what,
            bytes,
            error,
        });
        Ok(())
    }

    /// Adds a file with data from the cluster.
    pub(super) async fn add_from_cluster(
        &mut self,
        name: &str,
        what: &str,
        asked: impl Future<Output = Result<Lines, Error>>,
    ) -> Result<(), Error> {
        let lines = match tokio::time::timeout(FILE_TIMEOUT, asked).await {
            Ok(lines) => lines,
            Err(_) => Err(missing(format!("timeout after {FILE_TIMEOUT:?}"))),
        };
        self.add(name, what, lines.map(Text::Lines))
    }
}

/// The error for a file that could not be collected.
pub(super) fn missing(message: impl Into<String>) -> Error {
    Error::Failed {
        message: message.into(),
        hint: None,
    }
}
