//! Suggests the most similar known name for a typo.

use strsim::osa_distance;

/// The most similar of `names`, if at most a quarter of its letters differ.
pub fn suggest<'a>(wrong: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    nearest(&wrong.to_ascii_lowercase().replace(['_', '-'], "."), names)
}

/// The name that `wrong` most likely is a typo of, for names with any characters. A swap of two neighbours counts as
/// one edit.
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
        .map(|name| (osa_distance(wrong, name), name))
        .filter(|(edits, name)| *edits <= edits_max(name))
        .min()
        .map(|(_, name)| name)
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
        assert_eq!(osa_distance("", "abc"), 3);
        assert_eq!(osa_distance("abc", ""), 3);
        assert_eq!(osa_distance("kitten", "sitting"), 3);
        assert_eq!(osa_distance("ab", "ba"), 1);
    }
}
