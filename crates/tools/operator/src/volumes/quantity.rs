//! Sizes in the notation of Kubernetes, such as `500Gi`.

use std::fmt;
use std::str::FromStr;

/// Each suffix as a fraction. The API server writes `0.1Gi` in thousandths of a byte.
const SUFFIXES: [(&str, u128, u128); 14] = [
    ("Ei", 1 << 60, 1),
    ("Pi", 1 << 50, 1),
    ("Ti", 1 << 40, 1),
    ("Gi", 1 << 30, 1),
    ("Mi", 1 << 20, 1),
    ("Ki", 1 << 10, 1),
    ("E", 10_u128.pow(18), 1),
    ("P", 10_u128.pow(15), 1),
    ("T", 10_u128.pow(12), 1),
    ("G", 10_u128.pow(9), 1),
    ("M", 10_u128.pow(6), 1),
    ("k", 1000, 1),
    ("", 1, 1),
    ("m", 1, 1000),
];

/// A number of bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Quantity(pub(super) u64);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a size as in Kubernetes, such as 500Gi or 2Ti")]
pub struct InvalidQuantity;

impl FromStr for Quantity {
    type Err = InvalidQuantity;

    fn from_str(text: &str) -> Result<Self, InvalidQuantity> {
        bytes(text).map(Quantity).ok_or(InvalidQuantity)
    }
}

/// Rounds up, as Kubernetes does.
fn bytes(text: &str) -> Option<u64> {
    let suffix = text.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    let number = text.strip_suffix(suffix)?;
    let (factor, divisor) = match SUFFIXES.iter().find(|(name, ..)| *name == suffix) {
        Some((_, factor, divisor)) => (*factor, *divisor),
        None => (
            10_u128.checked_pow(suffix.strip_prefix(['e', 'E'])?.parse().ok()?)?,
            1,
        ),
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = [whole, fraction].concat().parse().ok()?;
    let scale = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    let bytes = digits.checked_mul(factor)?.div_ceil(scale.checked_mul(divisor)?);
    bytes.try_into().ok()
}

impl fmt::Display for Quantity {
    /// Uses the first suffix that is exact.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = u128::from(self.0);
        let mut exact = SUFFIXES
            .iter()
            .filter(|(_, factor, _)| bytes >= *factor && bytes % factor == 0);
        match exact.next() {
            Some((suffix, factor, _)) => write!(f, "{}{suffix}", bytes / factor),
            None => f.write_str("0"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_notations_of_kubernetes_are_read() {
        for (text, bytes, shown) in [
            ("500Gi", 500 << 30, "500Gi"),
            ("1.5Ti", 3 << 39, "1536Gi"),
            ("5M", 5_000_000, "5M"),
            ("2e6", 2_000_000, "2M"),
            ("1E", 10_u64.pow(18), "976562500000000Ki"),
            ("107374182400m", 107_374_183, "107374183"),
            ("0", 0, "0"),
        ] {
            assert_eq!(text.parse(), Ok(Quantity(bytes)), "{text}");
            assert_eq!(Quantity(bytes).to_string(), shown);
        }
    }

    #[test]
    fn other_text_is_refused() {
        for text in [
            "",
            "Gi",
            ".",
            "-1Gi",
            "1GB",
            "1gi",
            "1 Gi",
            "1.2.3",
            "16Ei",
            "1e99",
            &"9".repeat(99),
        ] {
            assert_eq!(text.parse::<Quantity>(), Err(InvalidQuantity), "{text}");
        }
    }
}
