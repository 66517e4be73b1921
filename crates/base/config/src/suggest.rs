//! Suggests the most similar known name for a typo.

/// The most similar of `names`, if at most a quarter of its letters differ.
pub fn suggest<'a>(wrong: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    nearest(&wrong.to_ascii_lowercase().replace(['_', '-'], "."), names)
}

/// The name that `wrong` most likely is a typo of, for names with any characters.
pub fn nearest<'a>(wrong: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    // The cost grows with the product of both lengths, and no name is that long.
    if wrong.len() > 250 {
        return None;
    }
    let edits_max = |name: &str| (name.len() / 4).max(1);
    let is_similar_in_length = |name: &&str| name.len().abs_diff(wrong.len()) <= edits_max(name);
    names
        .into_iter()
        .filter(is_similar_in_length)
        .map(|name| (distance(wrong, name), name))
        .filter(|(edits, name)| *edits <= edits_max(name))
        .min()
        .map(|(_, name)| name)
}

/// Insertions, deletions, replacements and swaps of neighbours (optimal string alignment).
fn distance(from: &str, to: &str) -> usize {
    let from: Vec<char> = from.chars().collect();
    let to: Vec<char> = to.chars().collect();
    let mut before: Vec<usize> = Vec::new();
    let mut last: Vec<usize> = (0..=to.len()).collect();
    for (row, a) in from.iter().enumerate() {
        let mut next = Vec::with_capacity(to.len() + 1);
        next.push(row + 1);
        for (column, b) in to.iter().enumerate() {
            let replaced = last[column] + usize::from(a != b);
            let mut best = replaced.min(last[column + 1] + 1).min(next[column] + 1);
            if row > 0 && column > 0 && from[row - 1] == *b && to[column - 1] == *a {
                best = best.min(before[column - 1] + 1);
            }
            next.push(best);
        }
        before = std::mem::replace(&mut last, next);
    }
    last.last().copied().unwrap_or(from.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_get_a_suggestion_and_other_names_do_not() {
        let names = ["retention.ms", "retention.bytes", "segment.ms"];
        assert_eq!(suggest("retention.mss", names), Some("retention.ms"));
        assert_eq!(suggest("retenton_ms", names), Some("retention.ms"));
        assert_eq!(suggest("retnetion.bytes", names), Some("retention.bytes"));
        assert_eq!(suggest("colour", names), None);
        assert_eq!(suggest("", names), None);
        assert_eq!(suggest(&"x".repeat(10_000), names), None);
    }

    #[test]
    fn names_keep_their_characters() {
        let topics = ["orders", "order-events", "Größen"];
        assert_eq!(nearest("ordrs", topics), Some("orders"));
        assert_eq!(nearest("order_events", topics), Some("order-events"));
        assert_eq!(nearest("Grössen", topics), Some("Größen"));
        assert_eq!(nearest("payments", topics), None);
    }

    #[test]
    fn distances() {
        assert_eq!(distance("", "abc"), 3);
        assert_eq!(distance("abc", ""), 3);
        assert_eq!(distance("kitten", "sitting"), 3);
        assert_eq!(distance("ab", "ba"), 1);
    }
}
