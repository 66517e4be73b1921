//! Limits the texts that clients and other nodes choose.

pub(crate) const TEXT_CHARS_MAX: usize = 256;

pub(crate) fn cut(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).collect()
}
