//! Shows the progress of long operations on stderr: a bar on a terminal, otherwise a line every ten seconds.

use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::output::{Output, human_bytes};

/// Time between two lines without a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// Counts records or other things, and bytes if there are any.
pub(crate) struct Progress {
    doing: &'static str,
    counted: &'static str,
    bar: Option<ProgressBar>,
    total: Option<u64>,
    begun: Instant,
    last_line: Instant,
    records: u64,
    bytes: u64,
}

impl Progress {
    /// `total` is the expected number of records, if it is known.
    pub(crate) fn new(doing: &'static str, total: Option<u64>, output: &Output) -> Self {
        let bar = output.shows_progress().then(|| {
            let bar = total.map_or_else(ProgressBar::new_spinner, ProgressBar::new);
            bar.set_draw_target(ProgressDrawTarget::stderr_with_hz(5));
            let template = match total {
                Some(_) => "{prefix} {wide_bar} {pos}/{len} {msg} eta {eta}",
                None => "{prefix} {pos} records {msg}",
            };
            if let Ok(style) = ProgressStyle::with_template(template) {
                bar.set_style(style);
            }
            bar.with_prefix(doing)
        });
        let now = Instant::now();
        Self {
            doing,
            counted: "records",
            bar,
            total,
            begun: now,
            last_line: now,
            records: 0,
            bytes: 0,
        }
    }

    /// Counts other things than records.
    pub(crate) fn of(self, counted: &'static str) -> Self {
        Self { counted, ..self }
    }

    /// Adds to the counts, and updates the display.
    pub(crate) fn add(&mut self, records: u64, bytes: u64, output: &mut Output) {
        self.records += records;
        self.bytes += bytes;
        if let Some(bar) = &self.bar {
            bar.set_position(self.records);
            bar.set_message(self.rate());
        } else if self.last_line.elapsed() >= LINE_INTERVAL {
            self.last_line = Instant::now();
            let of = self
                .total
                .map_or_else(String::new, |total| format!(" of {total}"));
            let comma = if self.bytes > 0 { ", " } else { "" };
            output.note(&format!(
                "{}: {}{of} {}{comma}{}",
                self.doing,
                self.records,
                self.counted,
                self.rate()
            ));
        }
    }

    fn rate(&self) -> String {
        if self.bytes == 0 {
            return String::new();
        }
        let per_second = self.bytes as f64 / self.begun.elapsed().as_secs_f64().max(0.001);
        format!(
            "{}, {}/s",
            human_bytes(self.bytes),
            human_bytes(per_second as u64)
        )
    }

    /// Removes the bar.
    pub(crate) fn finish(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}
