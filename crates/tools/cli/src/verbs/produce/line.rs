//! Parses lines of input as records.

use std::io::{self, BufRead};

use tokio::sync::mpsc;

use super::ProduceArgs;
use super::encoder::Encoders;
use super::json::parse_json;
use crate::text_file::{Content, Lines};

/// Lines that may be buffered before the producer.
const LINES_AHEAD: usize = 1024;

/// Reads lines on a separate thread, since standard input has no async interface.
pub(super) fn read_lines(
    input: impl BufRead + Send + 'static,
    args: &ProduceArgs,
) -> mpsc::Receiver<io::Result<Vec<u8>>> {
    let content = match args.json || args.key_separator.is_some() || args.encoding.encodes_values() {
        true => Content::Text,
        false => Content::Bytes,
    };
    let (sender, receiver) = mpsc::channel(LINES_AHEAD);
    std::thread::spawn(move || {
        if let Err(error) = send_lines(input, content, &sender) {
            let _ = sender.blocking_send(Err(error));
        }
    });
    receiver
}

fn send_lines(
    input: impl BufRead,
    content: Content,
    sender: &mpsc::Sender<io::Result<Vec<u8>>>,
) -> io::Result<()> {
    let mut lines = Lines::new(input, content)?;
    while let Some(line) = lines.read()? {
        if sender.blocking_send(Ok(line)).is_err() {
            break;
        }
    }
    Ok(())
}

/// The name and the value of a header.
pub(super) type Header = (Vec<u8>, Option<Vec<u8>>);

/// The record on one line.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Line {
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Vec<Header>,
    pub(super) partition: Option<i32>,
    pub(super) timestamp: Option<i64>,
}

/// Whether the line has no record. If lines are plain values, a blank line is a value like any other.
pub(super) fn is_skipped(line: &[u8], args: &ProduceArgs) -> bool {
    line.trim_ascii().is_empty()
        && match &args.key_separator {
            Some(separator) => find(line, separator.as_bytes()).is_none(),
            None => args.json || args.encoding.encodes_values() && !args.null_if_empty,
        }
}

pub(super) fn parse(line: Vec<u8>, args: &ProduceArgs, encoders: &mut Encoders) -> Result<Line, String> {
    let mut record = if args.json {
        parse_json(&line, encoders)?
    } else if let Some(separator) = &args.key_separator {
        let at = find(&line, separator.as_bytes())
            .ok_or_else(|| format!("no key separator {separator:?} on the line"))?;
        let value = line.get(at + separator.len()..).unwrap_or_default().to_vec();
        let key = line.get(..at).unwrap_or_default();
        // Files that were concatenated can each start with a byte order mark.
        let key = key.strip_prefix("\u{feff}".as_bytes()).unwrap_or(key).to_vec();
        Line {
            key: Some(key),
            value: Some(value),
            ..Default::default()
        }
    } else {
        Line {
            value: Some(line),
            ..Default::default()
        }
    };
    if record.key.is_none() {
        record.key = args.key.clone().map(String::into_bytes);
    }
    if args.null_if_empty && record.value.as_ref().is_some_and(Vec::is_empty) {
        record.value = None;
    }
    for pair in &args.headers {
        record.headers.push((
            pair.key.clone().into_bytes(),
            Some(pair.value.clone().into_bytes()),
        ));
    }
    record.partition = record.partition.or(args.partition);
    encode(&mut record, encoders)?;
    Ok(record)
}

fn encode(record: &mut Line, encoders: &mut Encoders) -> Result<(), String> {
    for (encoder, bytes) in [
        (&mut encoders.key, &mut record.key),
        (&mut encoders.value, &mut record.value),
    ] {
        if let (Some(encoder), Some(bytes)) = (encoder, bytes) {
            *bytes = encoder.encode(bytes)?;
            // Consumers would prefer the id in a copied header to the new one.
            let copied = encoder.part.schema_header().as_bytes();
            record.headers.retain(|(name, _)| name != copied);
        }
    }
    Ok(())
}

fn find(haystack: &[u8], needle: &[u8]) -> Option<usize> {
    if needle.is_empty() {
        return None;
    }
    haystack.windows(needle.len()).position(|window| window == needle)
}

#[cfg(test)]
mod tests;
