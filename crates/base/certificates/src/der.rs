//! Reads and writes the few parts of DER (X.690) that keystores and names need.

/// The content of the first element, and the bytes after the element.
pub(crate) fn element(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (&[_tag, first], rest) = der.split_first_chunk::<2>()?;
    if first < 0x80 {
        return rest.split_at_checked(usize::from(first));
    }
    let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
    let length = digits.iter().try_fold(0_usize, |length, digit| {
        length.checked_mul(256)?.checked_add(usize::from(*digit))
    });
    rest.split_at_checked(length?)
}

/// An element whose content is the concatenation of `parts`.
pub(crate) fn tagged(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    [&[tag], length(content.len()).as_slice(), &content].concat()
}

/// Encodes a length.
pub(crate) fn length(length: usize) -> Vec<u8> {
    let bytes = length.to_be_bytes();
    let digits: Vec<u8> = bytes.into_iter().skip_while(|byte| *byte == 0).collect();
    match digits.as_slice() {
        [] => vec![0],
        [short @ 0..0x80] => vec![*short],
        // At most eight digits.
        long => [&[0x80 | u8::try_from(long.len()).unwrap_or(8)], long].concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_round_trip() {
        for bytes in [0, 1, 127, 128, 255, 256, 70_000] {
            let content = vec![7; bytes];
            let written = [tagged(4, &[&content]), vec![1, 2]].concat();
            assert_eq!(element(&written), Some((content.as_slice(), &[1, 2][..])));
        }
        for cut_off in [&b""[..], b"\x04", b"\x04\x02a", b"\x04\x82\x01", b"\x04\xff"] {
            assert_eq!(element(cut_off), None);
        }
    }
}
