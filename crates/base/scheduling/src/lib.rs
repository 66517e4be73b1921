//! Requests short time slices and a higher priority from the kernel's scheduler.
//!
//! An append passes several threads and processes, each of which is busy for 20 to 40 µs. If the processors are busy
//! with other work, most of its time is spent waiting for one. Both requests shorten this time
//! (docs/deploying/tuning.md):
//!
//! - By default, a running thread keeps its processor for a time slice of 3 ms. Since Linux 6.12, a thread that has
//!   requested short slices may run immediately.
//! - Threads with lower niceness run earlier, and get a larger share of a busy processor.
//!
//! This is the only crate with `unsafe` code. `sched_setattr(2)` has no safe wrapper, and rustix's `getsid(2)` panics
//! in a container whose session was started outside of it. [`tcp`] is here because `TCP_INFO` has no safe wrapper either.

pub mod tcp;

use std::io;
use std::time::Duration;

use libc::{SYS_sched_getattr, SYS_sched_setattr, sched_attr, syscall};

const SIZE: u32 = size_of::<sched_attr>() as u32;

/// Requests time slices of this length, from 0.1 to 100 ms, for the calling thread and the threads that it starts
/// later. Has no effect on older kernels and on threads with a real-time policy.
pub fn request_slice(slice: Duration) -> io::Result<()> {
    let mut attributes = attributes()?;
    if is_fair(&attributes) {
        attributes.sched_runtime = u64::try_from(slice.as_nanos()).unwrap_or(u64::MAX);
        set_attributes(&attributes)?;
    }
    Ok(())
}

/// Requests this niceness, from -20 to 19, for the calling thread and the threads that it starts later. Has no effect
/// if the process was started with another niceness (nice(1), or `Nice=` in systemd). Values below 0 require root or
/// CAP_SYS_NICE.
pub fn request_niceness(niceness: i32) -> io::Result<()> {
    let mut attributes = attributes()?;
    if !is_fair(&attributes) || attributes.sched_nice != 0 || niceness == 0 {
        return Ok(());
    }
    attributes.sched_nice = niceness;
    set_attributes(&attributes)?;
    share_between_sessions(niceness)
}

/// The kernel may first divide the processors between sessions (sched(7), "The autogroup feature"). Then the niceness
/// of a thread counts only within its session, so the session needs the same niceness. A session that another process
/// has started, such as that of a terminal, is not changed.
fn share_between_sessions(niceness: i32) -> io::Result<()> {
    if !leads_its_session() {
        return Ok(());
    }
    match std::fs::write("/proc/self/autogroup", niceness.to_string()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}

#[allow(unsafe_code)]
fn leads_its_session() -> bool {
    // SAFETY: the call takes and returns only numbers. It returns 0 if the session leader is outside of this PID
    // namespace.
    let session = unsafe { libc::getsid(0) };
    u32::try_from(session) == Ok(std::process::id())
}

fn is_fair(attributes: &sched_attr) -> bool {
    let policy = i32::try_from(attributes.sched_policy).unwrap_or(-1);
    policy == libc::SCHED_OTHER || policy == libc::SCHED_BATCH
}

/// Returns the attributes of the calling thread.
#[allow(unsafe_code)]
fn attributes() -> io::Result<sched_attr> {
    let mut attributes = sched_attr {
        size: SIZE,
        sched_policy: 0,
        sched_flags: 0,
        sched_nice: 0,
        sched_priority: 0,
        sched_runtime: 0,
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: the kernel writes at most `SIZE` bytes to `attributes`, which has this size, and keeps no pointer.
    done(unsafe { syscall(SYS_sched_getattr, 0, &raw mut attributes, SIZE, 0) })?;
    Ok(attributes)
}

#[allow(unsafe_code)]
fn set_attributes(attributes: &sched_attr) -> io::Result<()> {
    // SAFETY: the kernel reads `size` bytes of `attributes`, which has this size, and keeps no pointer.
    done(unsafe { syscall(SYS_sched_setattr, 0, &raw const *attributes, 0) })
}

fn done(outcome: libc::c_long) -> io::Result<()> {
    if outcome == 0 {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}

#[cfg(test)]
mod tests {
    use std::env::current_exe;
    use std::ffi::OsStr;
    use std::fs::read_to_string;
    use std::process::Command;
    use std::thread::spawn;
    use std::time::Duration;

    use super::{attributes, request_niceness, request_slice};

    /// Returns the time slice of the calling thread in ns. `None` if the kernel does not report it.
    fn slice() -> Option<u64> {
        let state = read_to_string("/proc/thread-self/sched").ok()?;
        let line = state.lines().find(|line| line.starts_with("se.slice"))?;
        line.split(':').nth(1)?.trim().parse().ok()
    }

    fn niceness() -> i32 {
        attributes().expect("every kernel knows the call").sched_nice
    }

    #[test]
    fn new_threads_inherit_the_time_slice() {
        let asked = Duration::from_micros(300);
        request_slice(asked).expect("every kernel knows the call");
        let later = spawn(slice).join().expect("it only reads a file");
        if let Some(found) = later {
            assert_eq!(u128::from(found), asked.as_nanos());
        }
    }

    /// Uses a higher niceness, which needs no privileges.
    #[test]
    fn new_threads_inherit_the_niceness_and_an_earlier_one_is_kept() {
        let before = niceness();
        request_niceness(3).expect("a higher niceness is always allowed");
        let asked = if before == 0 { 3 } else { before };
        assert_eq!(spawn(niceness).join().expect("one system call"), asked);
        request_niceness(5).expect("it changes nothing");
        assert_eq!(niceness(), asked);
    }

    /// Like in a container that was started from outside without its own session.
    #[test]
    fn a_session_started_outside_of_the_container_is_not_changed() {
        let in_container = |program: &OsStr, arguments: &[&str]| {
            let mut unshare = Command::new("unshare");
            unshare
                .args(["--pid", "--fork", "--map-root-user"])
                .arg(program)
                .args(arguments)
                .output()
        };
        if !in_container("true".as_ref(), &[]).is_ok_and(|output| output.status.success()) {
            assert!(std::env::var_os("CI").is_none(), "unshare has failed");
            return eprintln!("SKIPPED: this machine allows no new PID namespace");
        }
        let test = "tests::new_threads_inherit_the_niceness_and_an_earlier_one_is_kept";
        let this_program = current_exe().expect("it is running");
        let output = in_container(this_program.as_os_str(), &["--exact", test]).expect("it ran before");
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(printed.contains("1 passed"), "{printed}");
    }
}
