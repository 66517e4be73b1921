//! Recovers logs after a crash. The end of each log is checked when it is opened, so several are opened in parallel
//! before the partitions are created.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use strom_config::Effective;
use strom_log::LogDir;
use strom_metadata::Image;
use strom_settings::cores;
use strom_types::TopicIdPartition;

use super::Partitions;

/// Kafka's default. While one thread waits for the disk, the other checks CRCs.
const THREADS_MIN: usize = 2;

impl Partitions {
    /// Opens the existing logs of the `assigned` partitions with `num.recovery.threads.per.data.dir` threads for each
    /// disk. Errors are ignored here, since they occur again and are logged when the partition is created.
    pub(super) fn recover_logs(&self, image: &Image, assigned: &[TopicIdPartition]) {
        let crashed: Vec<_> = self
            .dirs
            .online()
            .filter(|dir| dir.clean_shutdown_epoch().is_none())
            .collect();
        if crashed.is_empty() || assigned.is_empty() || self.recovered.swap(true, Ordering::Relaxed) {
            return;
        }
        let configured = self.with_layers(image, |layers| {
            Effective::broker(layers).opt_int("num.recovery.threads.per.data.dir")
        });
        let threads = threads_per_dir(configured, cores(), crashed.len());
        thread::scope(|scope| {
            for dir in crashed {
                let lies_here = |key: &&TopicIdPartition| {
                    let state = image.partition(**key);
                    dir.holds(**key)
                        && state.is_some_and(|state| {
                            state.replicas.contains(&self.config.broker_id)
                                && self
                                    .assigned_dir(state)
                                    .is_some_and(|home| Arc::ptr_eq(home, dir))
                        })
                };
                let logs: Vec<_> = assigned.iter().filter(lies_here).collect();
                let recover = move || self.recover_dir(image, dir, &logs, threads);
                let thread = thread::Builder::new().name("dir-recovery".to_owned());
                // Without the thread, the logs are recovered one by one as their partitions are created.
                let _ = thread.spawn_scoped(scope, recover);
            }
        });
    }

    fn recover_dir(&self, image: &Image, dir: &LogDir, logs: &[&TopicIdPartition], threads: usize) {
        let next = AtomicUsize::new(0);
        let recover = || {
            while let Some(&&key) = logs.get(next.fetch_add(1, Ordering::Relaxed)) {
                if let Some(topic) = image.topic(key.topic_id) {
                    let config = self.log_config(image, &self.topic_config(image, key.topic_id));
                    let _ = dir.log(key, &topic.name, config);
                }
            }
        };
        thread::scope(|scope| {
            for _ in 1..threads.min(logs.len()) {
                let thread = thread::Builder::new().name("log-recovery".to_owned());
                // With fewer threads recovery only takes longer.
                let _ = thread.spawn_scoped(scope, recover);
            }
            recover();
        });
    }
}

/// By default, the `dirs` directories that need a recovery share the cores.
fn threads_per_dir(configured: Option<i64>, cores: usize, dirs: usize) -> usize {
    let configured = configured.and_then(|threads| usize::try_from(threads).ok());
    configured.unwrap_or_else(|| cores.div_ceil(dirs).max(THREADS_MIN))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recovery_uses_all_cores_unless_its_threads_are_configured() {
        assert_eq!(threads_per_dir(None, 1, 1), 2);
        assert_eq!(threads_per_dir(None, 64, 1), 64);
        assert_eq!(threads_per_dir(None, 64, 12), 6);
        assert_eq!(threads_per_dir(Some(1), 64, 1), 1);
    }
}
