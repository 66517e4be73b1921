//! Reads the newest lines of a node's log.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::process::Command;

use super::bundle::missing;
use crate::exit::Error;

/// How much of a log is read.
const LOG_BYTES_MAX: u64 = 16 << 20;
const JOURNAL_LINES: &str = "--lines=50000";

/// The complete lines at the end of a file.
pub(super) fn end_of(path: &Path) -> Result<String, Error> {
    read_end(path).map_err(|error| missing(format!("cannot read it: {error}")))
}

fn read_end(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let skipped = file.metadata()?.len().saturating_sub(LOG_BYTES_MAX);
    file.seek(SeekFrom::Start(skipped))?;
    let mut text = Vec::new();
    file.take(LOG_BYTES_MAX).read_to_end(&mut text)?;
    let text = String::from_utf8_lossy(&text);
    let complete = match text.split_once('\n') {
        Some((_, rest)) if skipped > 0 => rest,
        _ => &text,
    };
    Ok(complete.to_owned())
}

/// The log of the service that the Debian package installs.
pub(super) fn journal() -> Result<String, Error> {
    let arguments = [
        "--unit=strom",
        JOURNAL_LINES,
        "--output=short-iso",
        "--no-pager",
        "--quiet",
    ];
    let read = Command::new("journalctl").args(arguments).output();
    let read = read.map_err(|error| missing(format!("cannot run journalctl: {error}")))?;
    match read.status.success() {
        true => Ok(String::from_utf8_lossy(&read.stdout).into_owned()),
        false => Err(missing(format!(
            "journalctl failed: {}",
            String::from_utf8_lossy(&read.stderr).trim()
        ))),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn only_the_end_of_a_long_log_is_read() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(b"one\ntwo\n").unwrap();
        assert_eq!(end_of(file.path()).unwrap(), "one\ntwo\n");
        let line = [&[b'x'; 1023][..], b"\n"].concat();
        for _ in 0..(LOG_BYTES_MAX / 1024) {
            file.write_all(&line).unwrap();
        }
        let end = end_of(file.path()).unwrap();
        assert!(end.starts_with("xxx") && end.ends_with("x\n"));
        assert_eq!(end.len() % 1024, 0);
        assert!(end_of(Path::new("/nowhere")).is_err());
    }
}
