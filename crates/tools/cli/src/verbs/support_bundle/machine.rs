//! Describes this machine: kernel, memory, limits and disks.

use std::fmt::Write;
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;

use rustix::fs::statvfs;
use serde_json::{Value, json};
use strom_settings::cores;

use crate::local_node::LocalNode;
use crate::output::human_bytes;

const FACT_BYTES_MAX: u64 = 16 << 10;
/// Maximum number of nodes. A machine rarely has more than one.
const NODES_MAX: usize = 16;

const FACTS: [&str; 13] = [
    "/proc/sys/kernel/osrelease",
    "/etc/os-release",
    "/proc/loadavg",
    "/proc/meminfo",
    "/proc/pressure/io",
    "/proc/pressure/memory",
    "/sys/fs/cgroup/memory.max",
    "/sys/fs/cgroup/cpu.max",
    "/sys/kernel/mm/transparent_hugepage/enabled",
    "/proc/sys/vm/swappiness",
    "/proc/sys/vm/max_map_count",
    "/proc/sys/fs/file-max",
    "/proc/self/limits",
];

fn read(path: &Path) -> Option<String> {
    let mut text = Vec::new();
    File::open(path)
        .ok()?
        .take(FACT_BYTES_MAX)
        .read_to_end(&mut text)
        .ok()?;
    Some(String::from_utf8_lossy(&text).trim_end().to_owned())
}

/// A text with a section for each fact that is available.
pub(super) fn facts(node: Option<&LocalNode>) -> String {
    let mut text = String::new();
    let mut section = |title: &str, body: &str| {
        // Writing to a string does not fail.
        let _ = writeln!(text, "== {title}\n{body}\n");
    };
    section("processors", &cores().to_string());
    for path in FACTS {
        if let Some(body) = read(Path::new(path)) {
            section(path, &body);
        }
    }
    for process in nodes() {
        for name in ["limits", "status"] {
            let path = process.join(name);
            if let Some(body) = read(&path) {
                section(&format!("{} (strom)", path.display()), &body);
            }
        }
    }
    for dir in node.into_iter().flat_map(|node| &node.data_dirs) {
        section(&dir.display().to_string(), &disk(dir));
    }
    text
}

/// The folders in /proc of processes with the name strom.
fn nodes() -> Vec<std::path::PathBuf> {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let is_node = |path: &std::path::PathBuf| read(&path.join("comm")).as_deref() == Some("strom");
    processes
        .map(|entry| entry.path())
        .filter(is_node)
        .take(NODES_MAX)
        .collect()
}

fn disk(dir: &Path) -> String {
    let Ok(space) = statvfs(dir) else {
        return "cannot be read".to_owned();
    };
    let bytes = |blocks: u64| human_bytes(blocks.saturating_mul(space.f_frsize));
    format!(
        "{} free of {}, {} of {} inodes free, flags {:?}",
        bytes(space.f_bavail),
        bytes(space.f_blocks),
        space.f_favail,
        space.f_files,
        space.f_flag
    )
}

/// The configuration of the node like in `strom config check`, without secrets.
pub(super) fn configuration(node: &LocalNode) -> Vec<Value> {
    let keys = node.config.keys.iter().map(|key| {
        let shown = key
            .value
            .as_ref()
            .filter(|_| !super::secrets::is_secret(&key.key));
        json!({
            "verdict": key.verdict,
            "configs": {key.key.clone(): shown},
            "reason": key.reason,
            "file": key.file,
        })
    });
    let problem = node
        .config
        .problem
        .iter()
        .map(|problem| json!({"problem": problem}));
    keys.chain(problem).collect()
}
