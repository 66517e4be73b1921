//! Determines how much memory this process may use: the limit of its container, or the memory of the machine.

use std::path::Path;

const PROCESS_GROUPS: &str = "/proc/self/cgroup";
const MACHINE: &str = "/proc/meminfo";
/// The files with the limit of a control group, for both versions of control groups.
const V2_ROOT: &str = "/sys/fs/cgroup";
const V2_LIMIT: &str = "memory.max";
const V1_ROOT: &str = "/sys/fs/cgroup/memory";
const V1_LIMIT: &str = "memory.limit_in_bytes";
/// The assumed limit if no file can be read.
const UNKNOWN: u64 = 1 << 30;

/// The number of bytes that this process may use.
pub fn memory_limit() -> u64 {
    limit(|path| std::fs::read_to_string(path).ok())
}

/// `files` returns the text of a file. The limits of all parent groups apply to a control group, too.
fn limit(files: impl Fn(&Path) -> Option<String>) -> u64 {
    let groups = files(Path::new(PROCESS_GROUPS)).unwrap_or_default();
    let of_groups = groups.lines().filter_map(|line| {
        // The format is `hierarchy:controllers:path`. Version 2 has hierarchy 0 and no controllers.
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        match controllers {
            "" => Some((V2_ROOT, V2_LIMIT, path)),
            _ if controllers.split(',').any(|one| one == "memory") => Some((V1_ROOT, V1_LIMIT, path)),
            _ => None,
        }
    });
    let limits = of_groups.flat_map(|(root, name, path)| {
        // In a container, the path may be that of the host and not exist. Then the container's own group is the root.
        let path = Path::new(path.trim_start_matches('/'));
        let files = &files;
        path.ancestors()
            .filter_map(move |group| files(&Path::new(root).join(group).join(name)))
            .filter_map(|text| text.trim().parse().ok())
            .collect::<Vec<u64>>()
    });
    let machine = files(Path::new(MACHINE)).and_then(|text| machine_bytes(&text));
    limits.chain(machine).min().unwrap_or(UNKNOWN)
}

/// Parses the line `MemTotal: 16303428 kB`.
fn machine_bytes(text: &str) -> Option<u64> {
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = total.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn of(files: &[(&str, &str)]) -> u64 {
        limit(|path| {
            let found = files.iter().find(|(name, _)| Path::new(name) == path);
            found.map(|(_, text)| (*text).to_owned())
        })
    }

    #[test]
    fn the_smallest_limit_of_all_parent_groups_applies() {
        let machine = ("/proc/meminfo", "MemTotal:        4194304 kB\nMemFree: 1 kB\n");
        let v2 = ("/proc/self/cgroup", "0::/kubepods/pod1/strom\n");
        let own = ("/sys/fs/cgroup/kubepods/pod1/strom/memory.max", "max\n");
        let pod = ("/sys/fs/cgroup/kubepods/pod1/memory.max", "536870912\n");
        let all = ("/sys/fs/cgroup/kubepods/memory.max", "3221225472\n");
        assert_eq!(of(&[machine, v2, own, pod, all]), 512 * MIB);
        assert_eq!(of(&[machine, v2, own, all]), 3072 * MIB);
        assert_eq!(
            of(&[machine, v2, own]),
            4096 * MIB,
            "only the machine's memory limits it"
        );
    }

    #[test]
    fn version_1_is_supported() {
        let machine = ("/proc/meminfo", "MemTotal: 4194304 kB");
        let groups = (
            "/proc/self/cgroup",
            "12:cpu,cpuacct:/docker/1\n5:memory:/docker/1\n1:name=systemd:/docker/1\n0::/docker/1\n",
        );
        let own = (
            "/sys/fs/cgroup/memory/docker/1/memory.limit_in_bytes",
            "268435456\n",
        );
        let none = (
            "/sys/fs/cgroup/memory/memory.limit_in_bytes",
            "9223372036854771712\n",
        );
        assert_eq!(of(&[machine, groups, own, none]), 256 * MIB);
        assert_eq!(
            of(&[machine, groups, none]),
            4096 * MIB,
            "this value means unlimited"
        );
        // A container sees its own group as the root.
        let root = ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "134217728\n");
        assert_eq!(of(&[machine, groups, root]), 128 * MIB);
    }

    #[test]
    fn unreadable_files_are_ignored() {
        assert_eq!(of(&[]), UNKNOWN);
        let groups = ("/proc/self/cgroup", "0::/../../other\n0\nx:y\n::\n");
        assert_eq!(of(&[groups, ("/proc/meminfo", "MemTotal: many kB")]), UNKNOWN);
        assert!(
            memory_limit() >= 64 * MIB,
            "the limit of the machine that runs this test"
        );
    }
}
