//! Parses JAAS configuration, which has the users and passwords of a listener (`sasl.jaas.config`, or a separate file).

use std::collections::BTreeMap;
use std::fmt;
use std::iter::Peekable;
use std::str::Chars;

use thiserror::Error;

use crate::plain::PlainUsers;

/// `org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b" user_a="b";`
#[derive(Clone, PartialEq, Eq)]
pub struct LoginModule {
    pub class: String,
    pub options: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum JaasError {
    #[error("Login module not specified in JAAS config")]
    Empty,
    #[error(
        "invalid or missing login module control flag in JAAS config: expected required, requisite, sufficient or optional"
    )]
    ControlFlag,
    #[error("Value not specified for key '{0}' in JAAS config")]
    Value(String),
    /// Does not contain the word, which may be part of a password.
    #[error("a word in the JAAS config is not followed by '='; a password with spaces needs quotes")]
    StrayWord,
    #[error("JAAS config entry not terminated by semi-colon")]
    Semicolon,
    #[error("a quote or comment in the JAAS config is not closed")]
    Unclosed,
    #[error("expected a name, {{, login modules and }}; in the JAAS file")]
    Context,
}

/// Parses the value of `sasl.jaas.config`.
pub fn parse(text: &str) -> Result<Vec<LoginModule>, JaasError> {
    let mut tokens = tokens(text, false)?.into_iter().peekable();
    let mut modules = Vec::new();
    while tokens.peek().is_some() {
        modules.push(module(&mut tokens)?);
    }
    if modules.is_empty() {
        return Err(JaasError::Empty);
    }
    Ok(modules)
}

/// Parses a file with contexts: `KafkaServer { …; };`.
pub fn parse_file(text: &str) -> Result<BTreeMap<String, Vec<LoginModule>>, JaasError> {
    let mut tokens = tokens(text, true)?.into_iter().peekable();
    let mut contexts = BTreeMap::new();
    while let Some(token) = tokens.next() {
        let (Token::Word(name), Some(Token::Sign('{'))) = (token, tokens.next()) else {
            return Err(JaasError::Context);
        };
        let mut modules = Vec::new();
        while tokens.next_if_eq(&Token::Sign('}')).is_none() {
            modules.push(module(&mut tokens)?);
        }
        if tokens.next() != Some(Token::Sign(';')) {
            return Err(JaasError::Context);
        }
        contexts.insert(name, modules);
    }
    Ok(contexts)
}

impl LoginModule {
    /// Whether it has this class in any package, such as `PlainLoginModule`.
    pub fn is(&self, class: &str) -> bool {
        self.class.rsplit('.').next() == Some(class)
    }

    /// The options `user_NAME="PASSWORD"` of a `PlainLoginModule`.
    pub fn plain_users(&self) -> PlainUsers {
        let users = self.options.iter().filter_map(|(option, password)| {
            let name = option.strip_prefix("user_")?;
            Some((name.to_owned(), password.clone()))
        });
        users.collect()
    }
}

impl fmt::Debug for LoginModule {
    /// Without the values of options, which may be passwords.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let options: Vec<&String> = self.options.keys().collect();
        let mut shown = f.debug_struct("LoginModule");
        shown
            .field("class", &self.class)
            .field("options", &options)
            .finish()
    }
}

#[derive(PartialEq, Eq)]
enum Token {
    Word(String),
    Sign(char),
}

fn module(tokens: &mut Peekable<impl Iterator<Item = Token>>) -> Result<LoginModule, JaasError> {
    let Some(Token::Word(class)) = tokens.next() else {
        return Err(JaasError::Empty);
    };
    let flags = ["required", "requisite", "sufficient", "optional"];
    match tokens.next() {
        Some(Token::Word(flag)) if flags.contains(&flag.to_ascii_lowercase().as_str()) => {}
        _ => return Err(JaasError::ControlFlag),
    }
    let mut options = BTreeMap::new();
    loop {
        let key = match tokens.next() {
            Some(Token::Sign(';')) => return Ok(LoginModule { class, options }),
            Some(Token::Word(key)) => key,
            _ => return Err(JaasError::Semicolon),
        };
        if tokens.next() != Some(Token::Sign('=')) {
            return Err(JaasError::StrayWord);
        }
        let Some(Token::Word(value)) = tokens.next() else {
            return Err(JaasError::Value(key));
        };
        options.insert(key, value);
    }
}

fn tokens(text: &str, with_braces: bool) -> Result<Vec<Token>, JaasError> {
    let mut tokens = Vec::new();
    let mut chars = text.chars().peekable();
    while let Some(&c) = chars.peek() {
        let is_sign = |c: char| matches!(c, ';' | '=') || (with_braces && matches!(c, '{' | '}'));
        if c.is_whitespace() || ends_line(&chars) {
            chars.next();
        } else if is_sign(c) {
            chars.next();
            tokens.push(Token::Sign(c));
        } else if matches!(c, '"' | '\'') {
            chars.next();
            tokens.push(Token::Word(quoted(&mut chars, c)?));
        } else if !comment(&mut chars)? {
            let ends = |c: char| c.is_whitespace() || is_sign(c) || matches!(c, '"' | '\'');
            let word = std::iter::from_fn(|| chars.next_if(|c| !ends(*c))).collect();
            tokens.push(Token::Word(word));
        }
    }
    Ok(tokens)
}

/// Whether this is a backslash at the end of a line. Environment variables contain them because the scripts of Kafka's
/// images write the variables to a properties file, where such a line continues.
fn ends_line(chars: &Peekable<Chars<'_>>) -> bool {
    let mut ahead = chars.clone();
    ahead.next() == Some('\\') && matches!(ahead.next(), Some('\n' | '\r'))
}

/// Skips a comment if one begins here. Returns whether it did.
fn comment(chars: &mut Peekable<Chars<'_>>) -> Result<bool, JaasError> {
    let mut ahead = chars.clone();
    match (ahead.next(), ahead.next()) {
        (Some('/'), Some('/')) => ahead.by_ref().take_while(|c| *c != '\n').for_each(drop),
        (Some('/'), Some('*')) => {
            let mut last = ' ';
            if !ahead.any(|c| std::mem::replace(&mut last, c) == '*' && c == '/') {
                return Err(JaasError::Unclosed);
            }
        }
        _ => return Ok(false),
    }
    *chars = ahead;
    Ok(true)
}

/// A quoted string with the escapes of Java's `StreamTokenizer`, such as `\n`, `\101` and `\"`.
fn quoted(chars: &mut Peekable<Chars<'_>>, quote: char) -> Result<String, JaasError> {
    let mut text = String::new();
    loop {
        let c = match chars.next() {
            None | Some('\n' | '\r') => return Err(JaasError::Unclosed),
            Some(c) if c == quote => return Ok(text),
            Some('\\') => match chars.next().ok_or(JaasError::Unclosed)? {
                'a' => '\u{7}',
                'b' => '\u{8}',
                'f' => '\u{c}',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'v' => '\u{b}',
                first @ '0'..='7' => octal(first, chars),
                other => other,
            },
            Some(c) => c,
        };
        text.push(c);
    }
}

/// At most three digits, and at most 0o377.
fn octal(first: char, chars: &mut Peekable<Chars<'_>>) -> char {
    let mut code = first.to_digit(8).unwrap_or(0);
    let more = if first <= '3' { 2 } else { 1 };
    for _ in 0..more {
        let Some(digit) = chars.next_if(|c| c.is_digit(8)).and_then(|c| c.to_digit(8)) else {
            break;
        };
        code = code * 8 + digit;
    }
    char::from_u32(code).unwrap_or(first)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plain::PlainMessage;

    const PLAIN: &str = r#"org.apache.kafka.common.security.plain.PlainLoginModule required
        username="admin" // between brokers
        password='a"b' /* a password
        with a quote */ user_admin='a"b' user_alice="pa\\ss\"\101;={" debug=true;"#;

    #[test]
    fn users_and_passwords_are_parsed() {
        let modules = parse(PLAIN).unwrap();
        let [module] = &modules[..] else {
            panic!("one module: {modules:?}")
        };
        assert!(module.is("PlainLoginModule") && !module.is("LoginModule"));
        assert_eq!(module.options["debug"], "true");
        let logs_in = |username: &str, password: &str| {
            module.plain_users().authenticate(&PlainMessage {
                username: username.to_owned(),
                password: password.to_owned(),
            })
        };
        assert!(logs_in("alice", "pa\\ss\"A;={") && logs_in("admin", "a\"b"));
        assert!(!logs_in("alice", "a\"b") && !logs_in("bob", ""));
        assert!(!format!("{module:?}").contains("pa\\"));
    }

    #[test]
    fn lines_may_end_with_a_backslash() {
        let text = "a.PlainLoginModule required \\\n  user_a=\"b\" \\\r\n  user_c=\"d\\\\\";\n";
        let options = &parse(text).unwrap()[0].options;
        assert_eq!(
            (options["user_a"].as_str(), options["user_c"].as_str()),
            ("b", "d\\")
        );
    }

    #[test]
    fn files_have_contexts() {
        let file = format!(
            "// listeners\nKafkaServer {{\n {PLAIN}\n}};\nexternal.KafkaServer {{ a.ScramLoginModule optional; }};"
        );
        let contexts = parse_file(&file).unwrap();
        assert_eq!(contexts["KafkaServer"], parse(PLAIN).unwrap());
        assert!(contexts["external.KafkaServer"][0].is("ScramLoginModule"));
    }

    #[test]
    fn syntax_errors_are_reported() {
        for (text, error) in [
            ("", JaasError::Empty),
            ("a.B", JaasError::ControlFlag),
            ("a.B must;", JaasError::ControlFlag),
            ("a.B required", JaasError::Semicolon),
            ("a.B required x=;", JaasError::Value("x".to_owned())),
            ("a.B required x=my secret;", JaasError::StrayWord),
            ("a.B required x=\"1;", JaasError::Unclosed),
            ("a.B required /* x=1;", JaasError::Unclosed),
        ] {
            assert_eq!(parse(text), Err(error), "{text}");
        }
        for text in [
            "KafkaServer",
            "KafkaServer { a.B required; }",
            "{ };",
            "a { a.B required; };;",
        ] {
            assert!(parse_file(text).is_err(), "{text}");
        }
    }
}
