//! Measures the shortest time in which this disk can sync and acknowledge records. The records arrive at a steady rate.
//! Those that arrive during a sync are appended to one file together, and share the next sync.
//!
//! `cargo run --release -p strom-log --example steady_sync -- DIR [SECONDS] [RECORDS_PER_SECOND]`, records of 1 KiB.

#![allow(clippy::disallowed_methods, reason = "removes its own files")]

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use strom_log::{DiskStorage, Storage};

const FILE_BYTES: usize = 16 << 20;
const RECORD_BYTES: usize = 1 << 10;
/// The minimum time to collect records, like a client with `linger.ms=1`.
const GATHER: Duration = Duration::from_millis(1);

fn main() -> io::Result<()> {
    let mut arguments = std::env::args().skip(1);
    let dir = PathBuf::from(
        arguments
            .next()
            .unwrap_or_else(|| "/var/tmp/steady-sync".to_owned()),
    );
    let mut number = |default: u32| {
        arguments
            .next()
            .and_then(|text| text.parse().ok())
            .unwrap_or(default)
    };
    let (seconds, rate) = (number(10), number(20_000));
    let mut waited = measure(&dir, Duration::from_secs(seconds.into()), rate)?;
    waited.sort_unstable();
    let at = |share: f64| {
        let place = (waited.len() as f64 * share) as usize;
        waited.get(place).copied().unwrap_or_default().as_secs_f64() * 1e3
    };
    println!(
        "{} records: p50 {:.2}, p99 {:.2}, p99.9 {:.2} ms",
        waited.len(),
        at(0.5),
        at(0.99),
        at(0.999)
    );
    std::fs::remove_dir_all(&dir)
}

/// The time from each record's arrival to the end of the sync that covers it.
fn measure(dir: &Path, time: Duration, rate: u32) -> io::Result<Vec<Duration>> {
    let storage = DiskStorage::open(dir)?;
    let path = dir.join("file");
    std::fs::write(&path, vec![0; FILE_BYTES])?;
    std::fs::File::open(&path)?.sync_all()?;
    let file = storage.open_durable(&path)?;
    let (start, every) = (Instant::now(), Duration::from_secs(1) / rate);
    let (mut waited, mut offset, mut arrived) = (Vec::new(), 0, 0);
    while start.elapsed() < time {
        std::thread::sleep((start + every * arrived + GATHER).saturating_duration_since(Instant::now()));
        let end = u32::try_from(start.elapsed().as_nanos() / every.as_nanos()).unwrap_or(u32::MAX);
        let bytes = Bytes::from(vec![7; (end - arrived) as usize * RECORD_BYTES]);
        if offset + bytes.len() > FILE_BYTES {
            offset = 0;
        }
        file.write_durably(std::slice::from_ref(&bytes), offset as u64)?;
        offset += bytes.len().next_multiple_of(4096);
        let now = Instant::now();
        waited.extend((arrived..end).map(|record| now - (start + every * record)));
        arrived = end;
    }
    Ok(waited)
}
