//! Parses and formats timestamps: RFC 3339, milliseconds since 1970, or the time that has passed since then.

use std::str::FromStr;
use std::time::{SystemTime, UNIX_EPOCH};

use strom_types::datetime::parse;
pub(crate) use strom_types::datetime::rfc3339;
use thiserror::Error;

use crate::kafka::admin::units::milliseconds;

/// Milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Timestamp(pub(crate) i64);

#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error(
    "{0:?} is not a time: expected e.g. 2026-01-31, 2026-01-31T08:30:00Z, …T08:30:00.250+02:00, milliseconds, or 1h for an hour ago"
)]
pub(crate) struct TimestampError(String);

impl Timestamp {
    pub(crate) fn now() -> Self {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
    }
}

impl FromStr for Timestamp {
    type Err = TimestampError;

    fn from_str(text: &str) -> Result<Self, TimestampError> {
        if let Ok(milliseconds) = text.parse::<u64>() {
            return i64::try_from(milliseconds)
                .map(Self)
                .map_err(|_| TimestampError(text.to_owned()));
        }
        let ago = || Some(Self::now().0.saturating_sub_unsigned(milliseconds(text)?));
        parse(text)
            .or_else(ago)
            .map(Self)
            .ok_or_else(|| TimestampError(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_dates_milliseconds_or_ages() {
        for (text, ms) in [
            ("2026-01-31T08:30:00Z", 1_769_848_200_000),
            ("1769848200000", 1_769_848_200_000),
        ] {
            assert_eq!(text.parse(), Ok(Timestamp(ms)), "{text}");
        }
        for bad in ["", "yesterday", "-5"] {
            assert!(bad.parse::<Timestamp>().is_err(), "{bad:?}");
        }
        let hour_ago = "1h".parse::<Timestamp>().unwrap().0 + 3_600_000;
        assert!((Timestamp::now().0 - hour_ago).abs() < 60_000);
    }
}
