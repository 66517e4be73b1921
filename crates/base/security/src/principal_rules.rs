//! `ssl.principal.mapping.rules`: maps a certificate's distinguished name to a user name, like Kafka's
//! `SslPrincipalMapper`.
//!
//! A rule is `RULE:pattern/replacement/`, optionally with `L` or `U` for lower or upper case, or `DEFAULT` for the
//! whole name. The first rule whose pattern matches the whole name applies. It then replaces all occurrences of the
//! pattern, which may be shorter than the name if the pattern has no `$`: `CN=(.*?),O=.*?` with `$1` maps
//! `CN=bob,O=Example` to `bobExample`.

use regex::Regex;
use strom_java_regex::JavaRegex;
use thiserror::Error;

#[derive(Clone, Debug)]
pub struct PrincipalRules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    Default,
    Replace(Box<Replace>),
}

#[derive(Clone, Debug)]
struct Replace {
    pattern: JavaRegex,
    /// The pattern for the whole name in earlier releases, which did not translate Java's syntax. `None` if they
    /// refused it.
    former: Option<Regex>,
    replacement: Vec<ReplacementPart>,
    case: Case,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum ReplacementPart {
    Text(String),
    Group(usize),
}

#[derive(Clone, Copy, Debug)]
enum Case {
    Keep,
    Lower,
    Upper,
}

#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum InvalidRule {
    #[error("invalid rule: {0}: expected DEFAULT or RULE:pattern/replacement/[LU]")]
    Syntax(String),
    #[error("invalid pattern in a rule: {0}")]
    Pattern(String),
}

impl Default for PrincipalRules {
    fn default() -> Self {
        PrincipalRules(vec![Rule::Default])
    }
}

impl PrincipalRules {
    pub fn parse(text: &str) -> Result<Self, InvalidRule> {
        // Empty rules are ignored.
        let is_between = |c: char| c == ',' || c.is_whitespace();
        let mut rules = Vec::new();
        let mut rest = text.trim_start_matches(is_between);
        while !rest.is_empty() {
            let (rule, after) = Rule::parse(rest)?;
            rules.push(rule);
            let after = after.trim_start();
            if !after.is_empty() && !after.starts_with(',') {
                return Err(InvalidRule::Syntax(rest.to_owned()));
            }
            rest = after.trim_start_matches(is_between);
        }
        Ok(PrincipalRules(rules))
    }

    /// `None` if no rule matches. Authentication then fails. It also fails if a rule reaches the limit on backtracking,
    /// because a later rule could give the client a name with more permissions.
    pub fn name(&self, distinguished_name: &str) -> Option<String> {
        for rule in &self.0 {
            let Rule::Replace(rule) = rule else {
                return Some(distinguished_name.to_owned());
            };
            if rule.pattern.matches(distinguished_name).ok()? {
                let name = rule
                    .pattern
                    .replace_all(distinguished_name, |groups| rule.replaced(groups));
                return Some(rule.cased(name.ok()?));
            }
        }
        None
    }

    /// The name in earlier releases, which always replaced the whole distinguished name. There is none if they
    /// could not start with these rules.
    pub fn former_name(&self, distinguished_name: &str) -> Option<String> {
        if self
            .0
            .iter()
            .any(|rule| matches!(rule, Rule::Replace(rule) if rule.former.is_none()))
        {
            return None;
        }
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(distinguished_name.to_owned()),
            Rule::Replace(rule) => rule.former_name(distinguished_name),
        })
    }
}

impl Rule {
    /// Parses the first rule of a list. Returns the rest of the list, too.
    fn parse(text: &str) -> Result<(Self, &str), InvalidRule> {
        if let Some(rest) = text.strip_prefix("DEFAULT") {
            return Ok((Rule::Default, rest));
        }
        let fields = text.strip_prefix("RULE:").and_then(|text| {
            let (pattern, rest) = field(text)?;
            let (replacement, rest) = field(rest)?;
            Some((pattern, replacement, rest))
        });
        let (pattern, replacement, rest) = fields.ok_or_else(|| InvalidRule::Syntax(text.to_owned()))?;
        let (case, rest) = match (rest.strip_prefix('L'), rest.strip_prefix('U')) {
            (Some(rest), _) => (Case::Lower, rest),
            (_, Some(rest)) => (Case::Upper, rest),
            _ => (Case::Keep, rest),
        };
        let compiled = JavaRegex::new(pattern).map_err(|error| InvalidRule::Pattern(error.to_string()))?;
        let rule = Replace {
            former: Regex::new(&format!("^(?:{pattern})$")).ok(),
            replacement: replacement_parts(replacement, &compiled),
            pattern: compiled,
            case,
        };
        Ok((Rule::Replace(Box::new(rule)), rest))
    }
}

impl Replace {
    fn former_name(&self, distinguished_name: &str) -> Option<String> {
        let found = self.former.as_ref()?.captures(distinguished_name)?;
        let groups: Vec<&str> = found
            .iter()
            .map(|group| group.map_or("", |group| group.as_str()))
            .collect();
        Some(self.cased(self.replaced(&groups)))
    }

    fn replaced(&self, groups: &[&str]) -> String {
        let parts = self.replacement.iter().map(|part| match part {
            ReplacementPart::Text(text) => text.as_str(),
            ReplacementPart::Group(number) => groups.get(*number).copied().unwrap_or_default(),
        });
        parts.collect()
    }

    fn cased(&self, name: String) -> String {
        match self.case {
            Case::Keep => name,
            Case::Lower => name.to_lowercase(),
            Case::Upper => name.to_uppercase(),
        }
    }
}

/// Splits at the next slash that is not escaped by a backslash.
fn field(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    let end = text.find(|c| {
        let ends = c == '/' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        ends
    })?;
    Some((text.get(..end)?, text.get(end + 1..)?))
}

/// `$1` or `${name}` stands for a group if the pattern has such a group. `$12` means group 1 and the text `2` if there
/// is no group 12.
fn replacement_parts(replacement: &str, pattern: &JavaRegex) -> Vec<ReplacementPart> {
    let groups = pattern.group_count();
    let mut parts = Vec::new();
    let mut text = String::new();
    let mut chars = replacement.chars().peekable();
    while let Some(c) = chars.next() {
        if c == '\\' {
            text.extend(chars.next());
            continue;
        }
        let mut group = None;
        if c == '$' && chars.peek() == Some(&'{') {
            let rest: String = chars.clone().skip(1).collect();
            let name = rest.split_once('}').map(|(name, _)| name);
            group = name.and_then(|name| pattern.group_number(name));
            if let (Some(_), Some(name)) = (group, name) {
                chars.nth(name.chars().count() + 1);
            }
        } else if c == '$' {
            let longer = |group: Option<usize>, next: &char| {
                let digit = usize::try_from(next.to_digit(10)?).ok()?;
                Some(group.unwrap_or(0) * 10 + digit).filter(|number| *number <= groups)
            };
            while let Some(number) = chars.peek().and_then(|next| longer(group, next)) {
                group = Some(number);
                chars.next();
            }
        }
        match group {
            Some(number) => {
                parts.push(ReplacementPart::Text(std::mem::take(&mut text)));
                parts.push(ReplacementPart::Group(number));
            }
            None => text.push(c),
        }
    }
    parts.push(ReplacementPart::Text(text));
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(rules: &str, distinguished_name: &str) -> Option<String> {
        PrincipalRules::parse(rules).unwrap().name(distinguished_name)
    }

    /// Rules, distinguished names and the results of `SslPrincipalMapper` in Kafka 4.3.1: `=name`, or `!` and an
    /// exception.
    const NAMED_BY_KAFKA: &str = include_str!("../tests/principal-names.tsv");

    /// Decodes characters such as `%00fc`.
    fn decoded(text: &str) -> String {
        let mut parts = text.split('%');
        let first = parts.next().unwrap().to_owned();
        parts.fold(first, |decoded, part| {
            let (code, rest) = part.split_at(4);
            let letter = char::from_u32(u32::from_str_radix(code, 16).unwrap()).unwrap();
            format!("{decoded}{letter}{rest}")
        })
    }

    #[test]
    fn names_are_the_same_as_in_kafka() {
        for line in NAMED_BY_KAFKA.lines() {
            let fields: Vec<String> = line.split('\t').map(decoded).collect();
            let [rules, distinguished_name, expected] = fields.as_slice() else {
                panic!("three fields: {line}")
            };
            let named = PrincipalRules::parse(rules).map(|rules| rules.name(distinguished_name));
            match expected.strip_prefix('=') {
                Some(name) => assert_eq!(named, Ok(Some(name.to_owned())), "{line}"),
                None if expected == "!NoMatchingRule" => assert_eq!(named, Ok(None), "{line}"),
                None => assert!(named.is_err(), "{line}"),
            }
        }
    }

    #[test]
    fn former_names_replace_the_whole_distinguished_name() {
        let former = |rules: &str, distinguished_name: &str| {
            PrincipalRules::parse(rules)
                .unwrap()
                .former_name(distinguished_name)
        };
        let rules = "RULE:CN=(.*?),O=.*?/$1/";
        assert_eq!(former(rules, "CN=bob,O=Example").as_deref(), Some("bob"));
        assert_eq!(former("RULE:.*/admin/", "CN=bob").as_deref(), Some("admin"));
        assert_eq!(former("", "CN=bob"), None);
    }

    #[test]
    fn rules_may_look_around() {
        let rules = "RULE:^CN=((?!admin)[^,]+).*$/$1/,DEFAULT";
        assert_eq!(name(rules, "CN=sr,O=Acme").as_deref(), Some("sr"));
        assert_eq!(name(rules, "CN=admin,O=Acme").as_deref(), Some("CN=admin,O=Acme"));
        assert_eq!(
            PrincipalRules::parse(rules).unwrap().former_name("CN=sr,O=Acme"),
            None
        );
        let rules = "RULE:^.*(?<=CN=)(?<name>[^,]++).*$/${name}/U";
        assert_eq!(name(rules, "O=Acme,CN=sr").as_deref(), Some("SR"));
    }

    #[test]
    fn no_later_rule_applies_after_too_much_backtracking() {
        let rules = r"RULE:(a|b|ab)*\1c/x/,DEFAULT";
        assert_eq!(name(rules, "abxc").as_deref(), Some("abxc"));
        assert_eq!(name(rules, &("ab".repeat(40) + "xc")), None);
    }

    #[test]
    fn references_to_missing_groups_are_text() {
        // With such a rule, no client can authenticate in Kafka.
        assert_eq!(
            name("RULE:(.)(.*)/$2$$0${x}/", "abc").as_deref(),
            Some("bc$abc${x}")
        );
    }

    #[test]
    fn syntax_errors_are_reported() {
        for text in [
            "RULE:a/b",
            "RULE:a",
            "DEFAULTS",
            "Default",
            "RULE:a/b/X",
            "RULE:a/b/LU",
            "RULE:(/a/",
        ] {
            assert!(PrincipalRules::parse(text).is_err(), "{text}");
        }
    }
}
