//! Parses filters, and names the place of a mistake.

use std::iter::{Enumerate, Peekable};
use std::str::Chars;

use super::comparison::{Comparison, FieldSource, Operand, Operator};
use super::fields::ComparisonSet;
use super::{Condition, FilterError};

const CHARS_MAX: usize = 4000;
/// Maximum nesting of parentheses and `not`.
const DEPTH_MAX: usize = 50;

const OPERATORS: [(&str, Operator); 7] = [
    ("=", Operator::Equal),
    ("==", Operator::Equal),
    ("<", Operator::Less),
    ("<=", Operator::LessOrEqual),
    (">", Operator::Greater),
    (">=", Operator::GreaterOrEqual),
    ("contains", Operator::Contains),
];
/// Operators that are the opposite of `=`.
const UNEQUAL: [&str; 2] = ["!=", "<>"];
/// Symbols of two characters.
const PAIRS: [&str; 7] = ["==", "<=", ">=", "!=", "<>", "&&", "||"];

/// The characters of a filter with their positions.
type Characters<'a> = Peekable<Enumerate<Chars<'a>>>;

#[derive(Debug)]
struct Token {
    text: String,
    is_quoted: bool,
    /// Index of the first character.
    position: usize,
}

impl Token {
    /// Whether this is a name or a value.
    fn is_word(&self) -> bool {
        let is_reserved = self.is(&["and", "or", "not", "contains"]);
        self.is_quoted || self.text.starts_with(is_in_word) && !is_reserved
    }

    /// Whether this is one of these words or symbols, and not a text in quotes.
    fn is(&self, names: &[&str]) -> bool {
        !self.is_quoted && names.iter().any(|name| self.text.eq_ignore_ascii_case(name))
    }
}

/// Splits a filter into words, texts in quotes and symbols.
fn tokens(text: &str) -> Result<Vec<Token>, FilterError> {
    let mut tokens = Vec::new();
    let mut left = text.chars().enumerate().peekable();
    while let Some((position, first)) = left.next() {
        if position >= CHARS_MAX {
            let message = format!("a filter can have at most {CHARS_MAX} characters");
            return Err(FilterError { position, message });
        }
        let text = match first {
            _ if first.is_whitespace() => continue,
            '"' | '\'' => quoted(&mut left, first).ok_or_else(|| FilterError {
                position,
                message: format!("this text has no closing {first}"),
            })?,
            '(' | ')' => first.to_string(),
            _ if is_symbol(first) => symbol(&mut left, first),
            _ => word(&mut left, first),
        };
        tokens.push(Token {
            text,
            is_quoted: matches!(first, '"' | '\''),
            position,
        });
    }
    Ok(tokens)
}

const fn is_symbol(c: char) -> bool {
    matches!(c, '=' | '<' | '>' | '!' | '&' | '|')
}

fn is_in_word(c: char) -> bool {
    !(c.is_whitespace() || is_symbol(c) || matches!(c, '"' | '\'' | '(' | ')'))
}

/// The rest of a word that starts with `first`.
fn word(left: &mut Characters<'_>, first: char) -> String {
    let mut word = first.to_string();
    while let Some((_, next)) = left.next_if(|(_, next)| is_in_word(*next)) {
        word.push(next);
    }
    word
}

fn symbol(left: &mut Characters<'_>, first: char) -> String {
    let mut pair = first.to_string();
    pair.extend(left.peek().map(|(_, second)| *second));
    if PAIRS.contains(&pair.as_str()) {
        left.next();
        return pair;
    }
    first.to_string()
}

/// The text up to the closing quote. A backslash escapes the next character. `None` if there is no closing quote.
fn quoted(left: &mut Characters<'_>, quote: char) -> Option<String> {
    let mut text = String::new();
    loop {
        match left.next()?.1 {
            '\\' => text.push(left.next()?.1),
            c if c == quote => return Some(text),
            c => text.push(c),
        }
    }
}

struct Parser {
    /// In reverse order.
    left: Vec<Token>,
    /// Position after the last character.
    end: usize,
    depth: usize,
    comparisons: Vec<Comparison>,
}

/// The comparisons of a filter, and the condition that combines them.
pub(super) fn parse(text: &str) -> Result<(Vec<Comparison>, Condition), FilterError> {
    let mut left = tokens(text)?;
    left.reverse();
    let mut parser = Parser {
        left,
        end: text.trim_end().chars().count(),
        depth: 0,
        comparisons: Vec::new(),
    };
    let condition = parser.any_of()?;
    match parser.left.is_empty() {
        true => Ok((parser.comparisons, condition)),
        false => Err(parser.expected("\"and\", \"or\" or the end")),
    }
}

impl Parser {
    /// An error at the next token.
    fn expected(&self, what: &str) -> FilterError {
        let (position, found) = match self.left.last() {
            Some(token) => (token.position, format!(", not {:?}", token.text)),
            None => (self.end, String::new()),
        };
        let message = format!("expected {what}{found}");
        FilterError { position, message }
    }

    fn take_if(&mut self, names: &[&str]) -> bool {
        let found = self.left.last().is_some_and(|token| token.is(names));
        found && self.left.pop().is_some()
    }

    fn any_of(&mut self) -> Result<Condition, FilterError> {
        let mut conditions = vec![self.all_of()?];
        while self.take_if(&["or", "||"]) {
            conditions.push(self.all_of()?);
        }
        Ok(Condition::Any(conditions))
    }

    fn all_of(&mut self) -> Result<Condition, FilterError> {
        let mut conditions = vec![self.single()?];
        while self.take_if(&["and", "&&"]) {
            conditions.push(self.single()?);
        }
        Ok(Condition::All(conditions))
    }

    fn single(&mut self) -> Result<Condition, FilterError> {
        if self.depth > DEPTH_MAX {
            return Err(self.expected("fewer parentheses"));
        }
        self.depth += 1;
        let condition = if self.take_if(&["not", "!"]) {
            Condition::Not(Box::new(self.single()?))
        } else if self.take_if(&["("]) {
            let inner = self.any_of()?;
            if !self.take_if(&[")"]) {
                return Err(self.expected("\"and\", \"or\" or \")\""));
            }
            inner
        } else {
            self.comparison()?
        };
        self.depth -= 1;
        Ok(condition)
    }

    fn comparison(&mut self) -> Result<Condition, FilterError> {
        let field = self.left.pop_if(|token| token.is_word());
        let field = field.ok_or_else(|| self.expected("the name of a field"))?;
        let (source, path) = field_path(&field)?;
        let is_unequal = self.take_if(&UNEQUAL);
        let operator = OPERATORS
            .iter()
            .find(|(name, _)| !is_unequal && self.take_if(&[*name]));
        let operator = match operator {
            Some((_, operator)) => *operator,
            None if is_unequal => Operator::Equal,
            None => {
                let what = format!("=, !=, <, <=, >, >= or \"contains\" after {:?}", field.text);
                return Err(self.expected(&what));
            }
        };
        let is_equality = operator == Operator::Equal;
        let index = self.comparisons.len();
        if index >= ComparisonSet::SIZE_MAX {
            return Err(self.expected(&format!("at most {} comparisons", ComparisonSet::SIZE_MAX)));
        }
        // Nothing is larger or smaller than null.
        let value = self
            .left
            .pop_if(|token| token.is_word() && (is_equality || !token.is(&["null"])));
        let value = value.ok_or_else(|| self.expected("a number or a \"text\""))?;
        let is_null = value.is(&["null"]);
        self.comparisons.push(Comparison {
            source,
            path,
            operator: if is_null { Operator::Exists } else { operator },
            operand: Operand::new(&value.text, value.is_quoted),
        });
        // A missing field is null, so "= null" is the opposite of "exists".
        Ok(match is_unequal != is_null {
            true => Condition::Not(Box::new(Condition::Comparison(index))),
            false => Condition::Comparison(index),
        })
    }
}

/// Where the field is, and its path. Names without `key`, `value` or `header` are fields of the value.
fn field_path(field: &Token) -> Result<(FieldSource, Vec<String>), FilterError> {
    if field.is_quoted {
        return Ok((FieldSource::Value, vec![field.text.clone()]));
    }
    let steps = |path: &str| path.split('.').map(str::to_owned).collect::<Vec<_>>();
    let (first, rest) = match field.text.split_once('.') {
        Some((first, rest)) => (first, Some(rest)),
        None => (field.text.as_str(), None),
    };
    let (source, path) = match (first, rest) {
        ("key", rest) => (FieldSource::Key, rest.map(steps).unwrap_or_default()),
        ("value", rest) => (FieldSource::Value, rest.map(steps).unwrap_or_default()),
        // Names of headers often contain dots.
        ("header", Some(name)) => (FieldSource::Header, vec![name.to_owned()]),
        ("header", None) => {
            return Err(FilterError {
                position: field.position,
                message: "name a header, such as header.trace-id".to_owned(),
            });
        }
        _ => (FieldSource::Value, steps(&field.text)),
    };
    if path.iter().any(String::is_empty) {
        let message = format!("{:?} is not the name of a field", field.text);
        return Err(FilterError {
            position: field.position,
            message,
        });
    }
    Ok((source, path))
}
