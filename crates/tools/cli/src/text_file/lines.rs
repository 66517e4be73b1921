//! Reads a stream line by line, in the encoding of the user's editor or shell.

use std::io::{self, BufRead, Chain, Cursor, Read};

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

type ByteOrder = fn([u8; 2]) -> u16;

/// What the lines of a stream contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// Text, so UTF-16 is also recognized without a byte order mark.
    Text,
    /// Any bytes.
    Bytes,
}

/// The lines of a stream, without their line breaks and without a byte order mark. UTF-16 is converted to UTF-8. All
/// other bytes stay unchanged.
pub(crate) struct Lines<R> {
    input: Chain<Cursor<Vec<u8>>, R>,
    utf_16: Option<ByteOrder>,
    /// A terminal would wait for more input after its end.
    has_ended: bool,
}

impl<R: BufRead> Lines<R> {
    /// Waits for the first line, which shows the encoding.
    pub(crate) fn new(mut input: R, content: Content) -> io::Result<Self> {
        let mut first = Vec::new();
        input.read_until(b'\n', &mut first)?;
        let (little, big): (ByteOrder, ByteOrder) = (u16::from_le_bytes, u16::from_be_bytes);
        let (mark_bytes, utf_16) = match first.as_slice() {
            [0xff, 0xfe, ..] => (2, Some(little)),
            [0xfe, 0xff, ..] => (2, Some(big)),
            [b' '..=b'~', 0, b' '..=b'~', 0, ..] if content == Content::Text => (0, Some(little)),
            [0, b' '..=b'~', 0, b' '..=b'~', ..] if content == Content::Text => (0, Some(big)),
            line if line.starts_with(BYTE_ORDER_MARK) => (BYTE_ORDER_MARK.len(), None),
            _ => (0, None),
        };
        let mut first = first.split_off(mark_bytes);
        // Some spreadsheets on macOS end all lines with CR alone.
        if utf_16.is_none()
            && first.ends_with(b"\r")
            && let Ok(text) = str::from_utf8(&first)
        {
            first = text.replace('\r', "\n").into_bytes();
        }
        Ok(Lines {
            has_ended: first.is_empty(),
            input: Cursor::new(first).chain(input),
            utf_16,
        })
    }

    /// The next line, or `None` at the end.
    pub(crate) fn read(&mut self) -> io::Result<Option<Vec<u8>>> {
        if self.has_ended {
            return Ok(None);
        }
        let mut line = Vec::new();
        match self.utf_16 {
            Some(order) => line = self.read_utf_16(order)?.into_bytes(),
            None => {
                self.input.read_until(b'\n', &mut line)?;
            }
        }
        if line.pop_if(|last| *last == b'\n').is_none() {
            self.has_ended = true;
            return Ok((!line.is_empty()).then_some(line));
        }
        line.pop_if(|last| *last == b'\r');
        Ok(Some(line))
    }

    fn read_utf_16(&mut self, order: ByteOrder) -> io::Result<String> {
        let invalid = || {
            io::Error::new(
                io::ErrorKind::InvalidData,
                "it starts as UTF-16, but is not valid UTF-16",
            )
        };
        let mut units = Vec::new();
        while units.last() != Some(&u16::from(b'\n')) && !self.input.fill_buf()?.is_empty() {
            let mut unit = [0; 2];
            self.input.read_exact(&mut unit).map_err(|_| invalid())?;
            units.push(order(unit));
        }
        String::from_utf16(&units).map_err(|_| invalid())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(bytes: &[u8], content: Content) -> io::Result<Vec<Vec<u8>>> {
        let mut lines = Lines::new(bytes, content)?;
        std::iter::from_fn(|| lines.read().transpose()).collect()
    }

    #[test]
    fn all_encodings_and_line_breaks_give_the_same_lines() {
        // In UTF-16, U+010A contains the byte of a line break.
        let expected = ["k:\u{10a}ü", "", "😀"];
        let mut texts = vec![expected.join("\n"), expected.join("\r\n") + "\r\n"];
        texts.push(format!("\u{feff}{}\n", expected.join("\n")));
        let mut files = vec![(expected.join("\r") + "\r").into_bytes()];
        for text in texts {
            files.push(text.encode_utf16().flat_map(u16::to_le_bytes).collect());
            files.push(text.encode_utf16().flat_map(u16::to_be_bytes).collect());
            files.push(text.into_bytes());
        }
        for file in files {
            assert_eq!(
                lines(&file, Content::Text).unwrap(),
                expected.map(str::as_bytes),
                "{file:?}"
            );
        }
    }

    #[test]
    fn other_bytes_stay_unchanged() {
        for line in [&b"a\0b\0"[..], b"Z\xfcrich\r", b"a\rb", b"\0\0\0\0\x01"] {
            assert_eq!(lines(line, Content::Bytes).unwrap(), [line]);
        }
        assert!(lines(b"", Content::Bytes).unwrap().is_empty());
    }

    #[test]
    fn invalid_utf_16_is_an_error() {
        for bytes in [&b"\xff\xfea\0b"[..], b"\xff\xfe\0\xd8a\0"] {
            assert!(lines(bytes, Content::Bytes).is_err(), "{bytes:?}");
        }
    }
}
