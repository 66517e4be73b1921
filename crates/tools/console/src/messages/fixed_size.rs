//! Numbers and UUIDs in binary form, as Kafka's Java serializers write them.

use strom_schema_formats::parse_float;
use uuid::Uuid;

use super::format::Format;

/// Significant digits of a decimal number that a person or program would write. Other binary data has more.
const DOUBLE_DIGITS_MAX: usize = 10;

/// The text of a number or UUID. `None` if the data has another size, or the format is not one of these.
pub(crate) fn decode(format: Format, bytes: &[u8]) -> Option<String> {
    Some(match format {
        Format::Boolean => match bytes {
            [0] => "false".to_owned(),
            [1] => "true".to_owned(),
            _ => return None,
        },
        Format::Short => i16::from_be_bytes(bytes.try_into().ok()?).to_string(),
        Format::Integer => i32::from_be_bytes(bytes.try_into().ok()?).to_string(),
        Format::Long => i64::from_be_bytes(bytes.try_into().ok()?).to_string(),
        Format::Float => format!("{:?}", f32::from_be_bytes(bytes.try_into().ok()?)),
        Format::Double => format!("{:?}", f64::from_be_bytes(bytes.try_into().ok()?)),
        Format::Uuid => Uuid::from_slice(bytes).ok()?.to_string(),
        _ => return None,
    })
}

/// The binary form of a number or UUID. The error describes what is expected.
pub(crate) fn encode(format: Format, text: &str) -> Result<Vec<u8>, &'static str> {
    let text = text.trim();
    let bytes = match format {
        Format::Boolean => match text {
            "true" => Some(vec![1]),
            "false" => Some(vec![0]),
            _ => None,
        },
        Format::Short => text.parse().ok().map(|number: i16| number.to_be_bytes().into()),
        Format::Integer => text.parse().ok().map(|number: i32| number.to_be_bytes().into()),
        Format::Long => text.parse().ok().map(|number: i64| number.to_be_bytes().into()),
        Format::Float => parse_float::<f32>(text).map(|number| number.to_be_bytes().into()),
        Format::Double => parse_float::<f64>(text).map(|number| number.to_be_bytes().into()),
        Format::Uuid => text.parse().ok().map(|uuid: Uuid| uuid.as_bytes().to_vec()),
        _ => return Err("this format can only be read"),
    };
    bytes.ok_or(match format {
        Format::Boolean => "expected true or false",
        Format::Short => "expected a whole number from -32768 to 32767",
        Format::Integer => "expected a whole number with 32 bits",
        Format::Long => "expected a whole number with 64 bits",
        Format::Uuid => "expected a UUID, such as 6b6e2c1e-6f57-4a47-8f61-0e1f6f3f0a11",
        _ => "expected a number in the range of this type",
    })
}

/// The likely format of binary data with this size.
pub(crate) fn detect(bytes: &[u8]) -> Option<Format> {
    match bytes.len() {
        4 => Some(Format::Integer),
        8 if is_short_decimal(bytes) => Some(Format::Double),
        8 => Some(Format::Long),
        16 if has_uuid_version(bytes) => Some(Format::Uuid),
        _ => None,
    }
}

/// Whether the data is a decimal number with few digits. The same bytes as a long would be a number with 19 digits.
fn is_short_decimal(bytes: &[u8]) -> bool {
    let Ok(number) = bytes.try_into().map(f64::from_be_bytes) else {
        return false;
    };
    let is_usual = (1e-6..1e15).contains(&number.abs());
    is_usual && number.to_string().trim_matches(['-', '0', '.']).len() <= DOUBLE_DIGITS_MAX + 1
}

/// Random data rarely has a version and a variant of RFC 9562.
fn has_uuid_version(bytes: &[u8]) -> bool {
    Uuid::from_slice(bytes).is_ok_and(|uuid| {
        let is_known = (1..=8).contains(&uuid.get_version_num());
        is_known && uuid.get_variant() == uuid::Variant::RFC4122
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_the_encoding_of_java() {
        for (format, text, bytes) in [
            (Format::Boolean, "true", &[1][..]),
            (Format::Short, "-2", &[0xff, 0xfe]),
            (Format::Integer, "4999", &[0, 0, 0x13, 0x87]),
            (Format::Long, "4999", &[0, 0, 0, 0, 0, 0, 0x13, 0x87]),
            (Format::Float, "1.5", &[0x3f, 0xc0, 0, 0]),
            (Format::Double, "-12.5", &[0xc0, 0x29, 0, 0, 0, 0, 0, 0]),
        ] {
            assert_eq!(decode(format, bytes).unwrap(), text);
            assert_eq!(encode(format, text).unwrap(), bytes);
            assert_eq!(decode(format, &[bytes, &[0]].concat()), None);
            assert!(encode(format, "x").unwrap_err().starts_with("expected"));
        }
        assert!(encode(Format::Short, "40000").is_err());
        assert!(encode(Format::Float, "1e39").is_err());
        assert!(encode(Format::Double, "1e-999").is_err());
        assert!(encode(Format::Hex, "ff").is_err());
    }

    #[test]
    fn likely_formats_are_detected() {
        let long = |number: i64| detect(&number.to_be_bytes());
        // An identifier, a time in milliseconds, one in nanoseconds, and a snowflake id.
        for number in [
            4999,
            1_767_000_000_000,
            1_767_000_000_000_000_000,
            1_871_234_567_890_123_456,
            -3,
        ] {
            assert_eq!(long(number), Some(Format::Long), "{number}");
        }
        for number in [0.5, 12.34, -490.0, 1e9] {
            assert_eq!(
                detect(&f64::to_be_bytes(number)),
                Some(Format::Double),
                "{number}"
            );
        }
        assert_eq!(detect(&[0, 0, 0x13, 0x87]), Some(Format::Integer));
        let uuid: Uuid = "6b6e2c1e-6f57-4a47-8f61-0e1f6f3f0a11".parse().unwrap();
        assert_eq!(detect(uuid.as_bytes()), Some(Format::Uuid));
        assert_eq!(detect(&[0; 16]), None);
        assert_eq!(detect(&[0; 5]), None);
    }
}
