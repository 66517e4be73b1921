//! Formats a certificate's subject exactly like Java (`X500Principal.getName()`), since ACLs contain these names.

use std::fmt::Write;

use x509_parser::prelude::{AttributeTypeAndValue, FromDer, X509Certificate, X509Name};

use crate::der::length;

/// The attribute types that have a keyword in RFC 2253. Other types are written as numbers with a hexadecimal value.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];
/// UTF8String, PrintableString, T61String, IA5String, GeneralString and BMPString, all of which Java reads as UTF-8.
const TEXTS: [u32; 6] = [12, 19, 20, 22, 27, 30];
/// Java escapes these everywhere. RFC 2253 escapes `#` only at the start, and `=` never.
const ESCAPED: &str = ",=+<>#;\"\\";
/// Java escapes these at the start and the end of a value.
const BLANKS: [char; 2] = [' ', '\r'];

/// `None` if the bytes are not a certificate.
pub fn subject(certificate: &[u8]) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    Some(written(certificate.subject()))
}

/// The subject as earlier releases wrote it. They did not escape `=`, and `#` only at the start of a value.
pub fn former_subject(subject: &str) -> String {
    let mut former = String::with_capacity(subject.len());
    let mut letters = subject.chars();
    let mut begins_value = false;
    while let Some(letter) = letters.next() {
        let escaped = (letter == '\\').then(|| letters.next()).flatten();
        match escaped {
            Some('=') => former.push('='),
            Some('#') if !begins_value => former.push('#'),
            escaped => former.extend([letter].into_iter().chain(escaped)),
        }
        begins_value = escaped.is_none() && letter == '=';
    }
    former
}

fn written(name: &X509Name<'_>) -> String {
    let names = name.iter_rdn().map(|name| {
        let parts: Vec<String> = name.iter().map(attribute).collect();
        parts.join("+")
    });
    // RFC 2253 starts with the last component.
    let mut names: Vec<String> = names.collect();
    names.reverse();
    names.join(",")
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let number = attribute.attr_type().to_id_string();
    let value = attribute.attr_value();
    let tag = value.header.tag().0;
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == number);
    let kind = keyword.map_or(number.as_str(), |(_, keyword)| keyword);
    if keyword.is_some() && TEXTS.contains(&tag) {
        return format!("{kind}={}", escaped(&String::from_utf8_lossy(value.data)));
    }
    let mut hex = format!("{kind}=#{tag:02x}");
    for byte in length(value.data.len()).iter().chain(value.data) {
        // Writing to a string cannot fail.
        let _ = write!(hex, "{byte:02x}");
    }
    hex
}

fn escaped(value: &str) -> String {
    let inner = value.trim_matches(BLANKS);
    let (before, after) = match inner {
        "" => (value, ""),
        inner => value.split_once(inner).unwrap_or_default(),
    };
    let mut out = String::with_capacity(value.len());
    for letter in before.chars() {
        out.extend(['\\', letter]);
    }
    for letter in inner.chars() {
        match letter {
            '\0' => out.push_str("\\00"),
            letter if ESCAPED.contains(letter) => out.extend(['\\', letter]),
            letter => out.push(letter),
        }
    }
    for letter in after.chars() {
        out.extend(['\\', letter]);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Names in DER, and the results of `X500Principal.getName()` in Java 17. They cover all ASCII characters, spaces
    /// at the ends, all string types, and known and unknown attributes.
    const WRITTEN_BY_JAVA: &str = include_str!("../tests/java-names.tsv");

    /// The JSON string at the end of a line.
    fn unquoted(text: &str) -> String {
        let mut units = Vec::new();
        let inner = text.strip_prefix('"').and_then(|text| text.strip_suffix('"'));
        let mut letters = inner.unwrap().chars();
        while let Some(letter) = letters.next() {
            let letter = match letter {
                '\\' => letters.next().unwrap(),
                letter => {
                    units.push(u16::try_from(u32::from(letter)).unwrap());
                    continue;
                }
            };
            units.push(match letter {
                'u' => {
                    let digits: String = letters.by_ref().take(4).collect();
                    u16::from_str_radix(&digits, 16).unwrap()
                }
                escaped => u16::try_from(u32::from(escaped)).unwrap(),
            });
        }
        String::from_utf16(&units).unwrap()
    }

    #[test]
    fn former_subjects_are_restored() {
        for (subject, former) in [
            ("CN=client \\#1\\ ,O=a\\=b\\, c", "CN=client #1\\ ,O=a=b\\, c"),
            ("CN=\\#1\\#2+OU=x", "CN=\\#1#2+OU=x"),
            ("CN=a\\\\=b", "CN=a\\\\=b"),
        ] {
            assert_eq!(former_subject(subject), former);
        }
    }

    #[test]
    fn subjects_are_formatted_like_in_java() {
        for line in WRITTEN_BY_JAVA.lines() {
            let (hex, expected) = line.split_once('\t').unwrap();
            let digits: Vec<char> = hex.chars().collect();
            let bytes = digits.chunks(2).map(|pair| {
                let pair: String = pair.iter().collect();
                u8::from_str_radix(&pair, 16).unwrap()
            });
            let der: Vec<u8> = bytes.collect();
            let (_, name) = X509Name::from_der(&der).unwrap();
            assert_eq!(written(&name), unquoted(expected), "{hex}");
        }
        assert_eq!(subject(b"no certificate"), None);
    }
}
