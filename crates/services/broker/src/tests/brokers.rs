//! Replication between brokers in one process, with real logs, partitions and streams.

mod cluster;
mod node;
mod raw;
mod share_coordinator;
mod writing;

mod backed_up_topics;
mod catching_up;
mod committing;
mod compacted;
mod dead_letters;
mod diverging;
mod exactly_once;
mod failed_sync;
mod few_files;
mod follower_reads;
mod full_disk;
mod hostile_followers;
mod hostile_leaders;
mod idempotence;
mod idle;
mod produced;
mod random_faults;
mod remote_ends;
mod resigned;
mod retention;
mod rot;
mod schema_registry;
mod share_groups;
mod throttled;
mod tiered_reads;
mod tiered_storage;
mod tiered_topics;
mod transactions;
mod unknown_outcomes;
mod versions;
