//! Dates and times as text: RFC 3339, and those of HTTP headers. All numbers are milliseconds since the Unix epoch.
//!
//! chrono has the calendar. Its parsers are not used, because they accept other texts, such as `2026-1-1`.

use chrono::{DateTime, Datelike, NaiveDate, NaiveTime, SecondsFormat};

/// Parses a date, with or without a time: `2026-01-31`, `2026-01-31T08:30:00.250+02:00`. Without a zone it is in UTC, as in
/// Kafka's tools.
pub fn parse(text: &str) -> Option<i64> {
    let (date, time) = match text.split_once(['T', 't', ' ']) {
        Some((date, time)) => (date, Some(time)),
        None => (text, None),
    };
    let mut parts = date.splitn(3, '-');
    let (year, month, day) = (
        number(parts.next()?, 4)?,
        number(parts.next()?, 2)?,
        number(parts.next()?, 2)?,
    );
    Some(midnight(year, month, day)? + time.map_or(Some(0), time_of_day)?)
}

/// Parses the date of an HTTP header, such as `Sun, 06 Nov 1994 08:49:37 GMT` (RFC 9110, section 5.6.7), to
/// milliseconds.
pub fn http_date(text: &str) -> Option<i64> {
    const MONTHS: [&str; 12] = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ];
    let words: Vec<&str> = text.split_whitespace().collect();
    let [_, day, month, year, time, "GMT"] = words.as_slice() else {
        return None;
    };
    let month = (1..).zip(MONTHS).find(|(_, name)| name == month)?.0;
    Some(midnight(number(year, 4)?, month, number(day, 2)?)? + time_of_day(time)?)
}

/// Parses a time to milliseconds since midnight UTC. A time without a zone is in UTC, as in Kafka's tools.
fn time_of_day(text: &str) -> Option<i64> {
    let (clock, offset_minutes) = match text.find(['Z', 'z', '+', '-']) {
        Some(at) => (text.get(..at)?, zone_minutes(text.get(at..)?)?),
        None => (text, 0),
    };
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, "0"));
    let mut parts = clock.splitn(3, ':');
    let (hour, minute) = (number(parts.next()?, 2)?, number(parts.next()?, 2)?);
    let second = parts.next().map_or(Some(0), |text| number(text, 2))?;
    if hour > 23 || minute > 59 || second > 59 || !fraction.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let digits: String = fraction.chars().chain("000".chars()).take(3).collect();
    let ms: i64 = digits.parse().ok()?;
    Some(((hour * 60 + minute - offset_minutes) * 60 + second) * 1000 + ms)
}

fn zone_minutes(text: &str) -> Option<i64> {
    if text.eq_ignore_ascii_case("z") {
        return Some(0);
    }
    let (sign, rest) = match text.strip_prefix('+') {
        Some(rest) => (1, rest),
        None => (-1, text.strip_prefix('-')?),
    };
    let (hours, minutes) = rest.split_once(':')?;
    Some(sign * (number(hours, 2)? * 60 + number(minutes, 2)?))
}

fn number(text: &str, digits: usize) -> Option<i64> {
    (text.len() == digits && text.bytes().all(|b| b.is_ascii_digit())).then(|| text.parse().ok())?
}

/// The start of a day in UTC, if the day exists.
fn midnight(year: i64, month: i64, day: i64) -> Option<i64> {
    let date = NaiveDate::from_ymd_opt(
        year.try_into().ok()?,
        month.try_into().ok()?,
        day.try_into().ok()?,
    )?;
    Some(date.and_time(NaiveTime::MIN).and_utc().timestamp_millis())
}

/// Formats a timestamp as `2026-01-31T08:30:00.250Z`. Negative values and years after 9999 give `-`.
pub fn rfc3339(ms: i64) -> String {
    match DateTime::from_timestamp_millis(ms) {
        Some(time) if ms >= 0 && time.year() <= 9999 => time.to_rfc3339_opts(SecondsFormat::Millis, true),
        _ => "-".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_read_and_print() {
        for (text, ms) in [
            ("1970-01-01", 0),
            ("1970-01-01T00:00:01.5Z", 1500),
            ("2026-01-31T08:30:00Z", 1_769_848_200_000),
            ("2026-01-31 10:30:00.250+02:00", 1_769_848_200_250),
            ("2026-01-31T00:30:00-08:00", 1_769_848_200_000),
            ("2000-02-29T23:59", 951_868_740_000),
        ] {
            assert_eq!(parse(text), Some(ms), "{text}");
        }
        for bad in [
            "",
            "yesterday",
            "2026-13-01",
            "2026-02-30",
            "2026-01-01T25:00:00Z",
            "2026-1-1",
            "-5",
        ] {
            assert_eq!(parse(bad), None, "{bad:?}");
        }
        assert_eq!(http_date("Sun, 06 Nov 1994 08:49:37 GMT"), Some(784_111_777_000));
        assert_eq!(rfc3339(1_769_848_200_250), "2026-01-31T08:30:00.250Z");
        assert_eq!(rfc3339(951_868_740_000), "2000-02-29T23:59:00.000Z");
        assert_eq!((rfc3339(-1), rfc3339(i64::MAX)), ("-".to_owned(), "-".to_owned()));
    }

    #[test]
    fn years_have_four_digits() {
        let last = 253_402_300_799_999;
        assert_eq!(parse("0000-01-01"), Some(-62_167_219_200_000));
        assert_eq!(parse("9999-12-31T23:59:59.999Z"), Some(last));
        assert_eq!(rfc3339(last), "9999-12-31T23:59:59.999Z");
        assert_eq!(rfc3339(last + 1), "-");
        assert_eq!(rfc3339(i64::MIN), "-");
    }
}
