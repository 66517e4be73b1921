//! Reads the transaction coordinators' configuration from the broker's settings.

use strom_settings::Settings;
use strom_transactions::Config;

pub(super) fn from_settings(settings: &Settings) -> Config {
    Config {
        transaction_max_timeout_ms: i32::try_from(settings.int("transaction.max.timeout.ms"))
            .unwrap_or(i32::MAX),
        abort_timed_out_interval_ms: settings
            .int("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
        remove_expired_interval_ms: settings
            .int("transaction.remove.expired.transaction.cleanup.interval.ms"),
        ..Config::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_kafkas() {
        assert_eq!(from_settings(&Settings::default()), Config::default());
    }
}
