//! Breaks text into lines: between words, and in lists after a comma.

use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

/// The parts of the text that stay on one line. Commands in backticks stay whole, so that they can be copied, and a
/// number stays with the word before it, as in "broker 2".
fn words(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = text;
    std::iter::from_fn(move || {
        let (word, after) = rest.split_at(first_word_length(rest));
        rest = after;
        (!word.is_empty()).then_some(word)
    })
}

fn first_word_length(text: &str) -> usize {
    let (mut length, mut in_command) = (0, false);
    let mut parts = text.split_inclusive([' ', ',']).peekable();
    while let Some(part) = parts.next() {
        length += part.len();
        in_command ^= part.matches('`').count() % 2 == 1;
        let is_name = part
            .strip_suffix(' ')
            .is_some_and(|word| word.ends_with(char::is_alphabetic));
        let names_number = is_name && parts.peek().is_some_and(|next| is_number(next));
        if !in_command && !names_number {
            break;
        }
    }
    length
}

fn is_number(word: &str) -> bool {
    word.trim_end_matches([' ', ',']).parse::<u64>().is_ok()
}

/// The width of the longest part that cannot be broken.
pub(super) fn word_width_max(text: &str) -> usize {
    words(text).map(|word| word.trim_end().width()).max().unwrap_or(0)
}

/// Lines of at most `width` columns, at least one. A word that is longer has its own line.
pub(super) fn wrap(text: &str, width: usize) -> Vec<String> {
    let (mut lines, mut line, mut used) = (Vec::new(), String::new(), 0);
    for word in words(text) {
        if used > 0 && used + word.trim_end().width() > width {
            lines.push(std::mem::take(&mut line));
            used = 0;
        }
        line.push_str(word);
        used += word.width();
    }
    lines.push(line);
    for line in &mut lines {
        line.truncate(line.trim_end().len());
    }
    lines
}

/// Like [`wrap`], but a word that is longer than `width` continues on the next line.
pub(super) fn wrap_within(text: &str, width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for wrapped in wrap(text, width) {
        let (mut line, mut used) = (String::new(), 0);
        for letter in wrapped.chars() {
            let needed = letter.width().unwrap_or(0);
            if used + needed > width {
                lines.push(std::mem::take(&mut line));
                used = 0;
            }
            line.push(letter);
            used += needed;
        }
        lines.push(line);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_and_numbers_are_never_broken() {
        assert_eq!(wrap("broker 3 is down", 8), ["broker 3", "is down"]);
        assert_eq!(wrap("orders-0,orders-1", 10), ["orders-0,", "orders-1"]);
        assert_eq!(
            wrap("a service-012.events b", 5),
            ["a", "service-012.events", "b"]
        );
        assert_eq!(wrap("注文 注文", 5), ["注文", "注文"]);
        assert_eq!(wrap("", 5), [""]);
        assert_eq!(word_width_max("a service-012.events"), 18);
    }

    #[test]
    fn commands_and_named_numbers_stay_together() {
        assert_eq!(wrap("sync at broker 2", 14), ["sync at", "broker 2"]);
        assert_eq!(
            wrap("run `strom broker drain 1,2` now", 20),
            ["run", "`strom broker drain 1,2`", "now"]
        );
    }
}
