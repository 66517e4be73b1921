//! Decimal numbers with any number of digits.

use std::cmp::Ordering;
use std::str::FromStr;

use num_bigint::BigInt;

/// Limits the work for one number. Converting between digits and bytes takes quadratic time.
pub(crate) const DIGITS_MAX: usize = 10_000;

/// The number `digits` × 10^`exponent`. Equal numbers have equal fields.
#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Decimal {
    is_negative: bool,
    /// Has no zeros at either end, so it is empty for zero.
    digits: String,
    exponent: i64,
}

impl Decimal {
    /// Parses numbers such as `-19.90` and `1e-7`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let exponent = i64::from(exponent.parse::<i32>().ok()?);
        let unsigned = number.strip_prefix(['-', '+']).unwrap_or(number);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let digits = format!("{whole}{fraction}");
        if digits.is_empty() || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
            return None;
        }
        let digits = digits.trim_end_matches('0');
        if digits.is_empty() {
            return Some(Self::default());
        }
        Some(Decimal {
            is_negative: number.starts_with('-'),
            digits: digits.trim_start_matches('0').to_owned(),
            exponent: exponent + i64::try_from(whole.len()).ok()? - i64::try_from(digits.len()).ok()?,
        })
    }

    /// The number times 10^`scale`, if that is an integer with at most `digits_max` digits.
    pub(crate) fn scaled(&self, scale: i64, digits_max: usize) -> Option<BigInt> {
        if self.digits.is_empty() {
            return Some(BigInt::ZERO);
        }
        let zeros = usize::try_from(self.exponent.checked_add(scale)?).ok()?;
        if zeros.saturating_add(self.digits.len()) > digits_max.min(DIGITS_MAX) {
            return None;
        }
        let sign = if self.is_negative { "-" } else { "" };
        format!("{sign}{}{}", self.digits, "0".repeat(zeros)).parse().ok()
    }

    pub(crate) fn is_integer(&self) -> bool {
        self.exponent >= 0
    }

    /// Returns `None` if `step` is zero, or the numbers have too many digits.
    pub(crate) fn is_multiple_of(&self, step: &Self) -> Option<bool> {
        let divisor = step
            .scaled(-step.exponent, DIGITS_MAX)
            .filter(|divisor| *divisor != BigInt::ZERO)?;
        if !self.digits.is_empty() && self.exponent < step.exponent {
            return Some(false);
        }
        Some(self.scaled(-step.exponent, DIGITS_MAX)? % divisor == BigInt::ZERO)
    }

    pub(crate) fn compare(&self, other: &Self) -> Ordering {
        let sign = |number: &Self| (!number.is_negative, !number.digits.is_empty());
        let absolute = (self.magnitude(), &self.digits).cmp(&(other.magnitude(), &other.digits));
        let order = if self.is_negative {
            absolute.reverse()
        } else {
            absolute
        };
        sign(self).cmp(&sign(other)).then(order)
    }

    /// The position of the first digit, counted from the decimal point.
    fn magnitude(&self) -> i64 {
        self.exponent
            .saturating_add(i64::try_from(self.digits.len()).unwrap_or(i64::MAX))
    }
}

/// The nearest `f32` or `f64`. Returns `None` for numbers that would become infinite or zero.
pub fn parse_float<F: FromStr + Into<f64> + Copy>(text: &str) -> Option<F> {
    let number: F = text.parse().ok()?;
    let wide: f64 = number.into();
    let mantissa = text.split(['e', 'E']).next()?;
    let has_digits = mantissa.contains(|c: char| matches!(c, '1'..='9'));
    let is_out_of_range = has_digits && (wide.is_infinite() || wide == 0.0);
    (!is_out_of_range).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_scaled_without_rounding() {
        let cents = |text| Some(Decimal::parse(text)?.scaled(2, 5)?.to_string());
        for (text, expected) in [
            ("-19.900", "-1990"),
            ("1E+2", "10000"),
            (".05", "5"),
            ("-0e9", "0"),
        ] {
            assert_eq!(cents(text).as_deref(), Some(expected), "{text}");
        }
        for text in ["0.001", "1000", "1e2000000000", "", "-", "1_0", "1.2.3", "NaN"] {
            assert_eq!(cents(text), None, "{text}");
        }
    }

    #[test]
    fn floats_do_not_become_infinite_or_zero() {
        assert_eq!(parse_float::<f32>("3.4028235e38"), Some(f32::MAX));
        assert_eq!(parse_float::<f32>("-Infinity"), Some(f32::NEG_INFINITY));
        assert_eq!(parse_float::<f32>("0.0e7"), Some(0.0));
        assert_eq!(parse_float::<f32>("1e39"), None);
        assert_eq!(parse_float::<f32>("1e-50"), None);
        assert_eq!(parse_float::<f64>("-1e999"), None);
    }
}
