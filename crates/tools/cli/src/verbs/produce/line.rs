//! Parses lines of input as records.

use std::io::{self, BufRead};

use tokio::sync::mpsc;

use super::ProduceArgs;
use super::json::parse_json;

/// Lines that may be buffered before the producer.
const LINES_AHEAD: usize = 1024;

/// Reads lines on a separate thread, since standard input has no async interface.
pub(super) fn read_lines(mut input: impl BufRead + Send + 'static) -> mpsc::Receiver<io::Result<Vec<u8>>> {
    let (sender, receiver) = mpsc::channel(LINES_AHEAD);
    std::thread::spawn(move || {
        loop {
            let mut line = Vec::new();
            let read = input.read_until(b'\n', &mut line);
            let item = match read {
                Ok(0) => return,
                Ok(_) => {
                    if line.ends_with(b"\n") {
                        line.pop();
                        if line.ends_with(b"\r") {
                            line.pop();
                        }
                    }
                    Ok(line)
                }
                Err(error) => Err(error),
            };
            let failed = item.is_err();
            if sender.blocking_send(item).is_err() || failed {
                return;
            }
        }
    });
    receiver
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

pub(super) fn parse(line: Vec<u8>, args: &ProduceArgs) -> Result<Line, String> {
    let mut record = if args.json {
        parse_json(&line)?
    } else if let Some(separator) = &args.key_separator {
        let at = find(&line, separator.as_bytes())
            .ok_or_else(|| format!("no key separator {separator:?} on the line"))?;
        let value = line.get(at + separator.len()..).unwrap_or_default().to_vec();
        let key = line.get(..at).unwrap_or_default().to_vec();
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
    Ok(record)
}

fn find(haystack: &[u8], needle: &[u8]) -> Option<usize> {
    if needle.is_empty() {
        return None;
    }
    haystack.windows(needle.len()).position(|window| window == needle)
}

#[cfg(test)]
mod tests;
