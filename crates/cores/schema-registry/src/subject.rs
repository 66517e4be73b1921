//! The names of subjects, and the contexts that contain them.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::error::RegistryError;

const DEFAULT_CONTEXT: &str = ".";
/// Has no subjects. Its config and mode apply to all contexts.
const GLOBAL_CONTEXT: &str = ".__GLOBAL";
/// In a prefix, this stands for all contexts.
pub(crate) const ALL_CONTEXTS: &str = ":*:";
const RESERVED_NAMES: [&str; 4] = ["", "*", "__GLOBAL", "__EMPTY"];
const SUBJECT_BYTES_MAX: usize = 1000;

/// A set of subjects with schema ids of its own. Its name starts with a period.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(from = "String", into = "String")]
pub(crate) struct Context(Arc<str>);

impl Default for Context {
    fn default() -> Self {
        Context(DEFAULT_CONTEXT.into())
    }
}

impl Context {
    /// Accepts `prod`, `.prod` and `:.prod:`.
    pub(crate) fn parse(text: &str) -> Self {
        let name = text.trim_matches(':');
        Context(format!(".{}", name.strip_prefix('.').unwrap_or(name)).into())
    }

    pub(crate) fn global() -> Self {
        Context(GLOBAL_CONTEXT.into())
    }

    pub(crate) fn is_default(&self) -> bool {
        &*self.0 == DEFAULT_CONTEXT
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    pub(crate) fn subject(&self, name: &str) -> Subject {
        Subject {
            context: self.clone(),
            name: name.into(),
        }
    }

    /// Parses `name` or `:.context:name`. The former belongs to this context.
    pub(crate) fn resolve(&self, text: &str) -> Subject {
        match text.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
            Some(rest) => {
                let (context, name) = rest.split_once(':').unwrap_or((rest, ""));
                Context(context.into()).subject(name)
            }
            None => self.subject(text),
        }
    }
}

impl From<String> for Context {
    fn from(text: String) -> Self {
        Context::parse(&text)
    }
}

impl From<Context> for String {
    fn from(context: Context) -> Self {
        context.0.to_string()
    }
}

/// A subject. Without a name, it stands for its whole context.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(from = "String", into = "String")]
pub(crate) struct Subject {
    pub(crate) context: Context,
    pub(crate) name: Arc<str>,
}

impl Subject {
    pub(crate) fn is_context(&self) -> bool {
        self.name.is_empty()
    }

    /// This subject and the scopes that it inherits from, the nearest first.
    pub(crate) fn scopes(&self) -> [Subject; 3] {
        [
            self.clone(),
            self.context.subject(""),
            Context::global().subject(""),
        ]
    }

    pub(crate) fn contains(&self, other: &Subject) -> bool {
        other.scopes().contains(self)
    }

    /// The topic whose ACLs apply.
    pub(crate) fn topic(&self) -> String {
        let text = self.to_string();
        let topic = text.strip_suffix("-value").or(text.strip_suffix("-key"));
        topic.unwrap_or(&text).to_owned()
    }

    /// Checks the name of a subject or context that gets a config or a mode.
    pub(crate) fn check_scope(&self) -> Result<(), RegistryError> {
        let text = self.to_string();
        let is_valid = text.len() <= SUBJECT_BYTES_MAX
            && !text.contains(char::is_control)
            && !self.name.starts_with(":.")
            && !self.name.starts_with(ALL_CONTEXTS)
            && !self.context.0.contains(':');
        is_valid.then_some(()).ok_or_else(|| self.invalid())
    }

    /// Checks the name of a subject that gets a schema.
    pub(crate) fn check(&self) -> Result<(), RegistryError> {
        match RESERVED_NAMES.contains(&&*self.name) || self.context == Context::global() {
            true => Err(self.invalid()),
            false => self.check_scope(),
        }
    }

    fn invalid(&self) -> RegistryError {
        RegistryError::InvalidSubject(self.to_string().chars().take(100).collect())
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.context.is_default() {
            write!(f, ":{}:", self.context.0)?;
        }
        f.write_str(&self.name)
    }
}

impl From<String> for Subject {
    fn from(text: String) -> Self {
        Context::default().resolve(&text)
    }
}

impl From<Subject> for String {
    fn from(subject: Subject) -> Self {
        subject.to_string()
    }
}
