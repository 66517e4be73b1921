//! Measures the memory use of this process on Linux.

use std::fs;

/// The current resident memory in bytes (`VmRSS`). 0 if there is no /proc.
pub fn resident_bytes() -> u64 {
    status_bytes("VmRSS:")
}

/// The peak of the resident memory since the last [`reset_peak_resident_bytes`] (`VmHWM`).
pub fn peak_resident_bytes() -> u64 {
    status_bytes("VmHWM:")
}

/// Resets the peak to the current value. If the kernel refuses, the peak since the start of the process remains.
pub fn reset_peak_resident_bytes() {
    let _ = fs::write("/proc/self/clear_refs", "5");
}

fn status_bytes(field: &str) -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    kib.unwrap_or(0) * 1024
}
