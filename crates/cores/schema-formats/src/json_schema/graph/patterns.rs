//! The regular expressions of a schema, which are compiled at their first use and within a limit of memory.

use std::sync::OnceLock;

use indexmap::IndexSet;
use strom_java_regex::{BacktrackLimit, JavaRegex};

/// Limits the sum of the sizes that are tried for the patterns of one schema.
const COMPILED_BYTES_MAX: usize = 64 << 20;
/// The library does not report the size of an expression, so these limits are tried in turn.
const SIZES: [usize; 3] = [32 << 10, 256 << 10, 2 << 20];
/// The memory for each byte of a pattern, without counted repetitions.
const BYTES_PER_LETTER: usize = 256;
/// The library expands each class of characters before it applies a limit.
const BYTES_PER_CLASS: usize = 16 << 10;
/// For each search. The library does not report how many it has used, so each search is charged for a share of them.
const BACKTRACKS_MAX: usize = 20_000;
/// Look-around, atomic groups, possessive quantifiers, word boundaries and backreferences.
const BACKTRACKING_SYNTAX: [&str; 24] = [
    "(?=", "(?!", "(?<=", "(?<!", "(?>", "*+", "++", "?+", "}+", r"\b", r"\B", r"\G", r"\R", r"\Z", r"\k",
    r"\1", r"\2", r"\3", r"\4", r"\5", r"\6", r"\7", r"\8", r"\9",
];

/// An index into the patterns of a graph.
pub(crate) type PatternId = usize;

#[derive(Debug, Default)]
pub(crate) struct Patterns {
    texts: IndexSet<String>,
    compiled: OnceLock<Vec<Option<CompiledPattern>>>,
}

#[derive(Debug)]
pub(crate) struct CompiledPattern {
    regex: JavaRegex,
    /// The limit for each piece.
    bytes_max: usize,
    memory_bytes: usize,
    backtracks: bool,
}

/// The memory for the patterns of one schema.
#[derive(Default)]
struct PatternBudget {
    used_bytes: usize,
    /// Whether a pattern was skipped for lack of memory.
    is_exceeded: bool,
}

impl PatternBudget {
    fn has_room(&mut self, bytes: usize) -> bool {
        let has_room = self.used_bytes + bytes <= COMPILED_BYTES_MAX;
        self.is_exceeded |= !has_room;
        has_room
    }
}

impl Patterns {
    pub(super) fn add(&mut self, text: &str) -> PatternId {
        self.texts.insert_full(text.to_owned()).0
    }

    pub(crate) fn text(&self, id: PatternId) -> &str {
        self.texts.get_index(id).map_or("", String::as_str)
    }

    /// Has `None` for a pattern that is too large, or whose syntax is unknown. Serializers know several dialects.
    pub(crate) fn compiled(&self) -> &[Option<CompiledPattern>] {
        self.compiled.get_or_init(|| {
            let mut budget = PatternBudget::default();
            let compile = |text: &String| CompiledPattern::new(text, &mut budget);
            self.texts.iter().map(compile).collect()
        })
    }

    /// Fails if [`Self::compiled`] skips a pattern for lack of memory. It keeps only one pattern at a time.
    pub(crate) fn check_memory(&self, is_late: &dyn Fn() -> bool) -> Result<(), String> {
        let mut budget = PatternBudget::default();
        for text in self.texts.iter().take_while(|_| !is_late()) {
            if CompiledPattern::new(text, &mut budget).is_none() && budget.is_exceeded {
                return Err(format!(
                    "the patterns need more than {} MiB, so {text:.100} cannot be checked",
                    COMPILED_BYTES_MAX >> 20
                ));
            }
        }
        Ok(())
    }

    /// An estimate of the memory for the compiled patterns.
    pub(crate) fn compiled_bytes(&self) -> usize {
        self.compiled()
            .iter()
            .flatten()
            .map(|pattern| pattern.memory_bytes)
            .sum()
    }

    /// The first pattern that could not be compiled.
    pub(super) fn first_skipped(&self) -> Option<&str> {
        Some(self.text(self.compiled().iter().position(Option::is_none)?))
    }

    pub(crate) fn get(&self, id: PatternId) -> Option<&CompiledPattern> {
        self.compiled().get(id)?.as_ref()
    }
}

impl CompiledPattern {
    fn new(text: &str, budget: &mut PatternBudget) -> Option<Self> {
        if classes(text) > COMPILED_BYTES_MAX / BYTES_PER_CLASS {
            budget.is_exceeded = true;
            return None;
        }
        let syntax = without_property_names(text);
        let backtracks = BACKTRACKING_SYNTAX.iter().any(|part| syntax.contains(part));
        let count = |letters: &[char]| {
            if backtracks {
                syntax.matches(letters).count().max(1)
            } else {
                1
            }
        };
        // With backtracking, the limit applies to each piece. Each of these characters can begin one, but only a piece with
        // braces takes long to compile.
        let (pieces, large_pieces) = (count(&['{', '(', '|', '\\']), count(&['{']));
        let text_bytes = BYTES_PER_LETTER * text.len();
        SIZES.into_iter().find_map(|bytes_max| {
            // Once for the program, and once for the states that searches keep.
            let memory_bytes = 2 * bytes_max * pieces + text_bytes;
            if !budget.has_room(memory_bytes) {
                return None;
            }
            let Ok(regex) = JavaRegex::with_limits(text, bytes_max, BACKTRACKS_MAX) else {
                budget.used_bytes += bytes_max * large_pieces + text_bytes;
                return None;
            };
            budget.used_bytes += memory_bytes;
            Some(CompiledPattern {
                regex,
                bytes_max,
                memory_bytes,
                backtracks,
            })
        })
    }

    /// An estimate of the work for one search, in the units of a budget.
    pub(crate) fn search_units(&self, text: &str) -> usize {
        let len = text.len() + 8;
        let backtracking = if self.backtracks {
            BACKTRACKS_MAX / 4 + len * len / 256
        } else {
            0
        };
        len * (self.bytes_max >> 12) + backtracking
    }

    pub(crate) fn is_found_in(&self, text: &str) -> Result<bool, BacktrackLimit> {
        self.regex.is_found_in(text)
    }
}

/// At least the number of classes, such as `[a-z]` and `\w`.
fn classes(pattern: &str) -> usize {
    let escaped = pattern.split('\\').skip(1);
    pattern.matches('[').count()
        + escaped
            .filter(|rest| rest.starts_with(char::is_alphabetic))
            .count()
}

/// Turns `\p{L}+` into `\p+`, which does not look like a possessive quantifier.
fn without_property_names(pattern: &str) -> String {
    let mut parts = pattern.split(r"\p{");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        // After an escaped backslash, the braces are a quantifier, which begins with a digit.
        match part
            .split_once('}')
            .filter(|_| part.starts_with(char::is_alphabetic))
        {
            Some((name, rest)) if name.chars().all(|c| c.is_alphanumeric() || "_= ".contains(c)) => {
                text.extend([r"\p", rest]);
            }
            _ => text.extend([r"\p{", part]),
        }
    }
    text
}
