//! Decodes keys from the bytes that a terminal sends.

use std::io::{BufRead, ErrorKind};

use tokio::sync::mpsc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Key {
    Letter(char),
    Up,
    Down,
    PageUp,
    PageDown,
    Home,
    End,
    Tab,
    Enter,
    Backspace,
    Escape,
    /// Ctrl-C or Ctrl-D, which are ordinary keys in raw mode.
    Leave,
}

const SEQUENCES: [(&str, Key); 12] = [
    ("[A", Key::Up),
    ("OA", Key::Up),
    ("[B", Key::Down),
    ("OB", Key::Down),
    ("[5~", Key::PageUp),
    ("[6~", Key::PageDown),
    ("[H", Key::Home),
    ("OH", Key::Home),
    ("[1~", Key::Home),
    ("[F", Key::End),
    ("OF", Key::End),
    ("[4~", Key::End),
];

/// Decodes bytes that arrived together. A terminal sends all bytes of a key at once.
pub(super) fn keys(sent: &str) -> Vec<Key> {
    if let Some(sequence) = sent.strip_prefix('\x1b') {
        let known = SEQUENCES.iter().find(|(known, _)| *known == sequence);
        let escape = sequence.is_empty().then_some(Key::Escape);
        return known.map(|(_, key)| *key).or(escape).into_iter().collect();
    }
    let key = |letter| match letter {
        '\x03' | '\x04' => Some(Key::Leave),
        '\t' => Some(Key::Tab),
        '\r' | '\n' => Some(Key::Enter),
        '\x7f' | '\x08' => Some(Key::Backspace),
        letter => (!letter.is_control()).then_some(Key::Letter(letter)),
    };
    sent.chars().filter_map(key).collect()
}

/// Reads keys on a separate thread, since a terminal has no async interface.
pub(super) fn read_keys(mut input: impl BufRead + Send + 'static) -> mpsc::Receiver<Key> {
    let (sender, receiver) = mpsc::channel(64);
    std::thread::spawn(move || {
        loop {
            let (length, sent) = match input.fill_buf() {
                Ok([]) => return,
                Ok(bytes) => (bytes.len(), String::from_utf8_lossy(bytes).into_owned()),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(_) => return,
            };
            input.consume(length);
            for key in keys(&sent) {
                if sender.blocking_send(key).is_err() {
                    return;
                }
            }
        }
    });
    receiver
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_become_keys() {
        assert_eq!(keys("q"), [Key::Letter('q')]);
        assert_eq!(keys("ü/\r"), [Key::Letter('ü'), Key::Letter('/'), Key::Enter]);
        assert_eq!(keys("\x1b"), [Key::Escape]);
        assert_eq!(keys("\x1b[5~"), [Key::PageUp]);
        assert_eq!(keys("\x1b[200~"), []);
        assert_eq!(keys("\x03"), [Key::Leave]);
    }
}
