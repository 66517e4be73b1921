//! `share.auto.offset.reset`: where a share group starts in a partition that it has not read before (KIP-932).

use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OffsetReset {
    Latest,
    Earliest,
    /// At the first record that is not older.
    ByDuration(Duration),
}

impl OffsetReset {
    /// Parses `latest`, `earliest` or `by_duration:<ISO 8601 duration>`.
    pub fn parse(text: &str) -> Option<Self> {
        let lower = text.to_ascii_lowercase();
        match lower.strip_prefix("by_duration:") {
            Some(duration) => duration_of(duration).map(OffsetReset::ByDuration),
            None if lower == "latest" => Some(OffsetReset::Latest),
            None if lower == "earliest" => Some(OffsetReset::Earliest),
            None => None,
        }
    }
}

/// `PnDTnHnMn.nS` as `java.time.Duration.parse` reads it, without signs: at least one part, in order.
fn duration_of(text: &str) -> Option<Duration> {
    let rest = text.strip_prefix('p')?;
    let (days, time) = match rest.split_once('t') {
        Some((days, time)) if !time.is_empty() => (days, time),
        None if !rest.is_empty() => (rest, ""),
        _ => return None,
    };
    let days = sum_of(days, &[('d', 86_400)])?;
    days.checked_add(sum_of(time, &[('h', 3_600), ('m', 60), ('s', 1)])?)
}

/// Adds numbers with units, which must be in the order of `units`.
fn sum_of(mut text: &str, units: &[(char, u64)]) -> Option<Duration> {
    let mut units = units.iter();
    let mut sum = Duration::ZERO;
    while !text.is_empty() {
        let end = text.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let (number, rest) = text.split_at(end);
        let name = rest.chars().next()?;
        let (_, seconds) = units.find(|(unit, _)| *unit == name)?;
        sum = sum.checked_add(match number.parse::<u64>() {
            Ok(number) => Duration::from_secs(number.checked_mul(*seconds)?),
            Err(_) if name == 's' => Duration::try_from_secs_f64(number.parse().ok()?).ok()?,
            Err(_) => return None,
        })?;
        text = rest.get(name.len_utf8()..)?;
    }
    Some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_in_java() {
        let parse = OffsetReset::parse;
        let after = |millis| Some(OffsetReset::ByDuration(Duration::from_millis(millis)));
        assert_eq!(parse("Latest"), Some(OffsetReset::Latest));
        assert_eq!(parse("earliest"), Some(OffsetReset::Earliest));
        assert_eq!(parse("by_duration:PT1H"), after(3_600_000));
        assert_eq!(parse("by_duration:P1DT2H3M4.5S"), after(93_784_500));
        assert_eq!(parse("by_duration:p2d"), after(172_800_000));
        for invalid in [
            "",
            "none",
            "by_duration:",
            "by_duration:P",
            "by_duration:PT",
            "by_duration:1H",
        ] {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
        for invalid in ["PT1", "PT1M1H", "P1H", "PT1.5H", "PTS", "PT99999999999999999999H"] {
            assert_eq!(parse(&format!("by_duration:{invalid}")), None, "{invalid}");
        }
    }
}
