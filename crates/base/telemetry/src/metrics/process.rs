//! Metrics of the process from the operating system, read at each scrape.

use std::fmt;
use std::fs;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::info::Info;
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};
use strom_settings::memory_limit;
use strom_types::WallMs;

/// Labels of `strom_build_info`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BuildInfo {
    pub version: &'static str,
    /// The roles of the process, comma-separated.
    pub roles: String,
}

#[derive(Debug)]
pub(super) struct ProcessCollector {
    start_seconds: f64,
    build: BuildInfo,
}

impl ProcessCollector {
    /// `start` is the approximate start time of the process.
    pub(super) fn new(start: WallMs, build: BuildInfo) -> Self {
        ProcessCollector {
            start_seconds: start.0 as f64 / 1_000.0,
            build,
        }
    }
}

impl Collector for ProcessCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let mut gauge = |name: &str, help: &str, value: f64| {
            let metric = ConstGauge::new(value);
            let into = encoder.encode_descriptor(name, help, None, metric.metric_type())?;
            metric.encode(into)
        };
        gauge(
            "process_start_time_seconds",
            "Start of the process since the Unix epoch",
            self.start_seconds,
        )?;
        let usage = ProcessUsage::now();
        for (name, help, value) in [
            (
                "process_resident_memory_bytes",
                "Resident memory",
                usage.resident_bytes,
            ),
            ("process_open_fds", "Open file descriptors", usage.files),
            (
                "process_max_fds",
                "Limit of open file descriptors",
                usage.files_max,
            ),
            (
                "strom_memory_used_bytes",
                "Resident memory without the page cache",
                usage.memory_bytes,
            ),
            (
                "strom_memory_limit_bytes",
                "Memory that the process may use: its container's limit, else the machine's memory",
                Some(usage.memory_bytes_max),
            ),
        ] {
            if let Some(value) = value {
                gauge(name, help, value as f64)?;
            }
        }
        let cpu = ConstCounter::new(cpu_seconds());
        let (name, help) = ("process_cpu_seconds", "CPU time of the process, user and system");
        let into = encoder.encode_descriptor(name, help, None, cpu.metric_type())?;
        cpu.encode(into)?;
        let info = Info::new(vec![
            ("version".to_owned(), self.build.version.to_owned()),
            ("roles".to_owned(), self.build.roles.clone()),
        ]);
        let (name, help) = ("strom_build", "Version and roles of the process");
        let into = encoder.encode_descriptor(name, help, None, info.metric_type())?;
        info.encode(into)
    }
}

/// The memory and the open files of this process. `None` = the system does not report it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProcessUsage {
    resident_bytes: Option<u64>,
    /// Without the pages of mapped files, which the kernel can reclaim.
    pub memory_bytes: Option<u64>,
    pub memory_bytes_max: u64,
    pub files: Option<u64>,
    pub files_max: Option<u64>,
}

impl ProcessUsage {
    /// Before Linux 6.2, this takes time in proportion to the open files.
    pub fn now() -> Self {
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        ProcessUsage {
            resident_bytes: status_bytes(&status, "VmRSS:"),
            memory_bytes: unreclaimable_bytes(&status),
            memory_bytes_max: memory_limit(),
            files: open_files(),
            files_max: getrlimit(Resource::Nofile).current,
        }
    }
}

fn status_bytes(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1_024)
}

fn unreclaimable_bytes(status: &str) -> Option<u64> {
    status_bytes(status, "VmRSS:")?.checked_sub(status_bytes(status, "RssFile:")?)
}

fn open_files() -> Option<u64> {
    const DIRECTORY: &str = "/proc/self/fd";
    // From Linux 6.2 on, the directory's size is their number. Reading it works even if no descriptor is left.
    if let count @ 1.. = fs::metadata(DIRECTORY).ok()?.len() {
        return Some(count);
    }
    // Reading the directory opens one file descriptor, too.
    let count = fs::read_dir(DIRECTORY).ok()?.count().saturating_sub(1);
    count.try_into().ok()
}

/// How much the process has read and written, from `/proc/self/io`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskTraffic {
    /// From disks, without the page cache.
    pub read_bytes: u64,
    pub written_bytes: u64,
    /// Written to the page cache, but deleted before they reached a disk.
    pub cancelled_bytes: u64,
    /// Passed to system calls, also if the page cache has served them.
    pub read_call_bytes: u64,
    pub write_call_bytes: u64,
    pub read_calls: u64,
    pub write_calls: u64,
}

impl DiskTraffic {
    /// `None` if the system does not report it.
    pub fn now() -> Option<Self> {
        Self::parse(&fs::read_to_string("/proc/self/io").ok()?)
    }

    fn parse(io: &str) -> Option<Self> {
        let number = |name| {
            io.lines()
                .find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
        };
        Some(DiskTraffic {
            read_bytes: number("read_bytes:")?,
            written_bytes: number("write_bytes:")?,
            cancelled_bytes: number("cancelled_write_bytes:")?,
            read_call_bytes: number("rchar:")?,
            write_call_bytes: number("wchar:")?,
            read_calls: number("syscr:")?,
            write_calls: number("syscw:")?,
        })
    }
}

fn cpu_seconds() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mapped_files_do_not_count_as_used_memory() {
        let status = "VmRSS:\t    900 kB\nRssAnon:\t  100 kB\nRssFile:\t  780 kB\nRssShmem:\t   20 kB\n";
        assert_eq!(unreclaimable_bytes(status), Some(120 * 1_024));
        assert_eq!(unreclaimable_bytes("VmRSS: 900 kB\n"), None);
    }

    #[test]
    fn each_line_of_the_io_file_has_its_field() {
        let io = "rchar: 1\nwchar: 2\nsyscr: 3\nsyscw: 4\nread_bytes: 5\nwrite_bytes: 6\ncancelled_write_bytes: 7\n";
        let expected = DiskTraffic {
            read_call_bytes: 1,
            write_call_bytes: 2,
            read_calls: 3,
            write_calls: 4,
            read_bytes: 5,
            written_bytes: 6,
            cancelled_bytes: 7,
        };
        assert_eq!(DiskTraffic::parse(io), Some(expected));
    }
}
