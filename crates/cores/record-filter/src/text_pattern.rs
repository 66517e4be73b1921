//! Finds text in bytes, ignoring case.

#[derive(Clone, Debug, Default)]
pub struct TextPattern {
    /// In lower case.
    text: String,
}

impl TextPattern {
    pub fn new(text: &str) -> Self {
        TextPattern {
            text: text.to_lowercase(),
        }
    }

    /// An empty pattern is in every text.
    pub fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    /// Also searches binary data, because Avro and Protobuf contain text in plain UTF-8.
    pub fn is_in(&self, bytes: &[u8]) -> bool {
        if self.text.is_empty() {
            return true;
        }
        if self.text.is_ascii() {
            let wanted = self.text.as_bytes();
            return bytes
                .windows(wanted.len())
                .any(|part| part.eq_ignore_ascii_case(wanted));
        }
        String::from_utf8_lossy(bytes).to_lowercase().contains(&self.text)
    }
}
