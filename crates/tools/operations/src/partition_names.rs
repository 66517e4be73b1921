//! Texts that count and list partitions.

use strom_types::quantity;

/// Number of partitions that a message lists. JSON output has all of them.
const LISTED_MAX: usize = 5;

/// `1 partition` or `5 partitions`.
pub fn counted(partitions: usize) -> String {
    quantity(partitions, "partition")
}

/// The first names of the list, and how many more there are.
pub fn named(list: &[String]) -> String {
    let some: Vec<&str> = list.iter().take(LISTED_MAX).map(String::as_str).collect();
    match list.len().saturating_sub(LISTED_MAX) {
        0 => some.join(", "),
        more => format!("{} and {more} more", some.join(", ")),
    }
}
