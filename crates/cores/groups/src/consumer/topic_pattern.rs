//! Subscriptions by regular expression. Matching takes time linear in the length of the topic names.
//!
//! The syntax is RE2's, which Kafka uses: no backreferences or look-around. Octal escapes (`\012`), `\C` and classes
//! beyond ASCII (`\p{Greek}`) are not supported. No topic name could match them.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;

use regex_automata::nfa::thompson::pikevm::{Cache, PikeVM};
use regex_automata::nfa::thompson::{Compiler, NFA, WhichCaptures};
use regex_automata::{Anchored, Input};
use regex_syntax::hir::{Hir, HirKind, Look};
use regex_syntax::{ParserBuilder, escape};

use crate::config::Limits;
use crate::topics::{Subscriber, Topics};

/// Maximum length of a topic name.
const NAME_MAX: usize = 249;

#[derive(Debug)]
pub(crate) struct TopicPattern(PikeVM);

/// A pattern with the memory that it needs for matching.
pub(crate) struct Matcher<'a> {
    pattern: &'a PikeVM,
    cache: Cache,
}

impl TopicPattern {
    /// The error message is meant for the client.
    pub(crate) fn new(pattern: &str, limits: &Limits) -> Result<TopicPattern, String> {
        let bytes_max = limits.regex_bytes_max;
        if pattern.len() > bytes_max {
            return Err(format!("the regular expression has more than {bytes_max} bytes"));
        }
        let mut parser = ParserBuilder::new().unicode(false).utf8(false).build();
        let parsed = parser.parse(&unquoted(pattern)).map_err(invalid)?;
        // The time to match a name depends on the number of states to visit for each character, which may be all of
        // them. The states of a list of names are visited for one character only, so there may be more of them. Counted
        // repetitions turn a short expression into many states.
        let states_bytes_max = match !pattern.contains('{') && has_fixed_places(&parsed) {
            true => limits.regex_compiled_bytes_max.saturating_mul(NAME_MAX),
            false => limits.regex_compiled_bytes_max,
        };
        let config = NFA::config()
            .utf8(false)
            .which_captures(WhichCaptures::None)
            .nfa_size_limit(Some(states_bytes_max));
        let whole = Hir::concat(vec![Hir::look(Look::Start), parsed, Hir::look(Look::End)]);
        let compiled = Compiler::new().configure(config).build_from_hir(&whole);
        let compiled = compiled.and_then(PikeVM::new_from_nfa);
        compiled.map(TopicPattern).map_err(invalid)
    }

    /// Memory that the pattern takes.
    pub(crate) fn bytes(&self) -> usize {
        self.0.get_nfa().memory_usage()
    }

    pub(crate) fn matcher(&self) -> Matcher<'_> {
        Matcher {
            pattern: &self.0,
            cache: self.0.create_cache(),
        }
    }

    /// The matching topics that are visible to the client. Internal topics are included, as in Kafka.
    pub(crate) fn matching(&self, topics: &Topics, subscriber: Option<&Subscriber>) -> BTreeSet<Arc<str>> {
        let mut matcher = self.matcher();
        let matching = topics.names().filter(|topic| matcher.matches(topic));
        let open = matching.filter(|topic| topics.are_visible_to(subscriber, topic));
        open.cloned().collect()
    }
}

impl Matcher<'_> {
    pub(crate) fn matches(&mut self, topic: &str) -> bool {
        let name = Input::new(topic).anchored(Anchored::Yes);
        self.pattern.is_match(&mut self.cache, name)
    }
}

fn invalid(error: impl Display) -> String {
    // The lines before the last one show the pattern.
    let text = error.to_string();
    let cause = text.lines().last().unwrap_or_default();
    let cause = cause.trim_start_matches("error: ");
    format!("the regular expression is not valid: {cause}")
}

/// Whether each part of the pattern can match at only one position of a name, as in `a|bc|[de]f`.
fn has_fixed_places(pattern: &Hir) -> bool {
    let is_fixed = |part: &Hir| {
        let properties = part.properties();
        properties.minimum_len() == properties.maximum_len()
    };
    if is_fixed(pattern) {
        return true;
    }
    match pattern.kind() {
        HirKind::Capture(group) => has_fixed_places(&group.sub),
        HirKind::Alternation(branches) => branches.iter().all(has_fixed_places),
        HirKind::Concat(parts) => {
            let mut rest = parts.iter().skip_while(|part| is_fixed(part));
            // Only anchors may follow a part of variable length.
            rest.next().is_none_or(has_fixed_places)
                && rest.all(|part| part.properties().maximum_len() == Some(0))
        }
        _ => false,
    }
}

/// RE2 takes everything between `\Q` and `\E` literally. Java's `Pattern.quote` uses this.
fn unquoted(pattern: &str) -> String {
    let mut out = String::with_capacity(pattern.len());
    let mut rest = pattern;
    while let Some((before, after)) = rest.split_once('\\') {
        out.push_str(before);
        if let Some(quoted) = after.strip_prefix('Q') {
            let (literal, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            out.push_str(&escape(literal));
            rest = after;
        } else {
            let mut after = after.chars();
            out.push('\\');
            out.extend(after.next());
            rest = after.as_str();
        }
    }
    out.push_str(rest);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pattern(text: &str) -> Result<TopicPattern, String> {
        TopicPattern::new(text, &Limits::default())
    }

    #[test]
    fn whole_names_match() {
        let cases: [(&str, &[&str], &[&str]); 8] = [
            ("orders", &["orders"], &["orders-1", "my-orders"]),
            ("orders.*", &["orders", "orders-1"], &["my-orders"]),
            ("a|b", &["a", "b"], &["ab", "xa"]),
            (r"\Qa.b\E-\d+", &["a.b-17"], &["axb-17", "a.b-"]),
            (r"a\\Qb|c\Q.", &["c."], &["cx", "c"]),
            (r"[[:upper:]]\w*", &["Orders"], &["orders"]),
            ("(?i)ORDERS", &["orders"], &[]),
            (".*", &["x", "__consumer_offsets"], &[]),
        ];
        for (text, yes, no) in cases {
            let pattern = pattern(text).unwrap();
            for topic in yes {
                assert!(pattern.matcher().matches(topic), "{text} and {topic}");
            }
            for topic in no {
                assert!(!pattern.matcher().matches(topic), "{text} and {topic}");
            }
        }
    }

    #[test]
    fn other_syntax_and_large_patterns_are_refused() {
        let long = "a".repeat(1 << 20);
        for text in [
            "(",
            "a)|(b",
            r"(a)\1",
            r"\p{Greek}",
            "(?=a)b",
            "(?<!a)b",
            r"\w{1000}{1000}",
            "*",
            &long,
        ] {
            assert!(pattern(text).is_err(), "{text:.20}");
        }
    }

    #[test]
    fn a_list_of_thousands_of_names_is_accepted() {
        let name = |n: usize| format!("team-{}.warehouse.customer-orders-{n}", n % 70);
        let names: Vec<String> = (0..4_000).map(name).collect();
        for text in [
            names.join("|"),
            format!("^({})$", names.join("|").replace('.', r"\.")),
        ] {
            let pattern = pattern(&text).unwrap();
            let mut matcher = pattern.matcher();
            assert!(names.iter().step_by(100).all(|name| matcher.matches(name)));
            assert!(!matcher.matches(&name(4_000)) && !matcher.matches("team-1"));
        }
        // Each part of these may match anywhere, so it would be tried for every character.
        for text in [
            format!("({}).*", names.join("|")),
            format!(".*({})", names.join("|")),
        ] {
            assert!(pattern(&text).is_err());
        }
    }

    #[test]
    fn the_slowest_patterns_finish() {
        // With backtracking, these would practically never finish.
        let name = format!("{}b", "a".repeat(248));
        for text in ["(a+)+$", "(a|a)*c", "(.*a){12}c", "(a?){30}a{30}c"] {
            assert!(!pattern(text).unwrap().matcher().matches(&name), "{text}");
        }
    }
}
