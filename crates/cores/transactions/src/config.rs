//! The coordinator's settings, under Kafka's names where Kafka has them.

/// The defaults are those of Kafka 4.3. Names end in the unit of the value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    /// `transaction.max.timeout.ms`
    pub transaction_max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`
    pub transactional_id_expiration_ms: i64,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`
    pub abort_timed_out_interval_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`
    pub remove_expired_interval_ms: i64,
    /// How long a request waits for its record to be committed before its client gets an error that it retries.
    pub append_timeout_ms: i64,

    /// Limits that Kafka does not have.
    pub limits: Limits,
}

/// Limits on what clients can make the coordinator of one partition store. Kafka has no keys for them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Length of a transactional id. Longer ids get INVALID_REQUEST.
    pub transactional_id_bytes_max: usize,
    /// Number of transactional ids. Beyond it, the ids that have been idle longest expire early. If all are in use, new
    /// ones get COORDINATOR_NOT_AVAILABLE.
    pub transactional_ids_max: usize,
    /// Number of partitions in all transactions. Further ones get COORDINATOR_NOT_AVAILABLE.
    pub partitions_max: usize,
    /// Number of records in pending appends, plus the partitions that they name. Further requests get
    /// COORDINATOR_NOT_AVAILABLE.
    pub pending_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            transactional_id_bytes_max: 1 << 10,
            transactional_ids_max: 100_000,
            partitions_max: 1_000_000,
            pending_max: 500_000,
        }
    }
}

impl Default for Config {
    fn default() -> Self {
        Config {
            transaction_max_timeout_ms: 900_000,
            transactional_id_expiration_ms: 604_800_000,
            abort_timed_out_interval_ms: 10_000,
            remove_expired_interval_ms: 3_600_000,
            append_timeout_ms: 5_000,
            limits: Limits::default(),
        }
    }
}
