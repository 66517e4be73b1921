//! The changes to make in the cluster, as they are shown and as they are executed.

use serde::Serialize;
use strom_kafka_client::admin::configs::Alteration;
use strom_kafka_client::admin::quotas::QuotaEntity;
use strom_security::acl::AclBinding;
use strom_security::scram::ScramMechanism;

use crate::declarations::{Secret, Topic};
use crate::error::Error;
use crate::fields::Location;

/// The result of a change that has succeeded.
pub(crate) const DONE: &str = "done";

/// Takes the name of a field and its value, and returns the text to show.
type ValueFormat = fn(&str, &str) -> String;

/// The changes to make, in their order. Its serialized form is the output of `strom apply` for programs.
#[derive(Debug, Default, Serialize)]
pub struct Plan {
    pub changes: Vec<Change>,
    /// Undeclared resources that stay.
    pub kept: Vec<String>,
    /// Changes that are not possible. If there are any, no change is made.
    #[serde(skip)]
    pub refusals: Vec<Error>,
}

/// The change of one topic, user, ACL or quota.
#[derive(Debug, Serialize)]
pub struct Change {
    pub(crate) action: Action,
    pub(crate) kind: &'static str,
    pub(crate) name: String,
    pub(crate) fields: Vec<FieldChange>,
    /// `done` or `failed`; null before it was tried.
    pub(crate) result: Option<&'static str>,
    #[serde(skip)]
    pub(crate) steps: Vec<Step>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Action {
    Create,
    Change,
    Delete,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct FieldChange {
    pub(crate) field: String,
    pub(crate) from: Option<String>,
    pub(crate) to: Option<String>,
}

/// A request to the cluster, and the line that declares it. Removals have no line.
#[derive(Debug, PartialEq)]
pub(crate) struct Step {
    pub(crate) location: Option<Location>,
    pub(crate) call: Call,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Call {
    CreateTopic {
        name: String,
        topic: Topic,
    },
    GrowTopic {
        name: String,
        partitions: i32,
    },
    ConfigureTopic {
        name: String,
        alterations: Vec<Alteration>,
    },
    DeleteTopic(String),
    SetPassword {
        user: String,
        mechanism: ScramMechanism,
        password: Secret,
    },
    RemovePassword {
        user: String,
        mechanism: i8,
    },
    Limit {
        entity: QuotaEntity,
        limits: Vec<(String, Option<f64>)>,
    },
    CreateAcl(AclBinding),
    DeleteAcl(AclBinding),
}

impl Plan {
    /// A summary such as `2 to create, 1 to change`.
    fn summary(&self) -> String {
        let count = |action: Action, what: &str| {
            let changes = self.changes.iter().filter(|change| change.action == action);
            Some(changes.count())
                .filter(|count| *count > 0)
                .map(|count| format!("{count} to {what}"))
        };
        let counts = [
            count(Action::Create, "create"),
            count(Action::Change, "change"),
            count(Action::Delete, "delete"),
        ];
        let counts: Vec<String> = counts.into_iter().flatten().collect();
        match counts.is_empty() {
            true => "nothing to change: the cluster matches the files".to_owned(),
            false => counts.join(", "),
        }
    }

    /// The plan for people: the changes with their fields, and a summary.
    pub fn lines(&self) -> Vec<String> {
        self.lines_with(unchanged)
    }

    /// Like [`Self::lines`], with another form of the values.
    pub fn lines_with(&self, format: ValueFormat) -> Vec<String> {
        let mut lines = Vec::new();
        for change in &self.changes {
            lines.push(change.heading());
            lines.extend(
                change
                    .fields
                    .iter()
                    .map(|field| format!("    {}", field.summary(format))),
            );
        }
        lines.push(self.summary());
        lines
    }
}

impl Change {
    /// Whether the change was executed and has succeeded.
    pub fn is_done(&self) -> bool {
        self.result == Some(DONE)
    }

    fn heading(&self) -> String {
        let sign = match self.action {
            Action::Create => '+',
            Action::Change => '~',
            Action::Delete => '-',
        };
        format!("{sign} {} {}", self.kind, self.name)
    }

    /// The change in one line.
    pub fn summary(&self) -> String {
        let fields = self.fields.iter().map(|field| field.summary(unchanged));
        let parts: Vec<String> = [self.heading()].into_iter().chain(fields).collect();
        parts.join(", ")
    }
}

impl FieldChange {
    fn summary(&self, format: ValueFormat) -> String {
        let field = &self.field;
        let shown = |value: &str| format(field, or_empty(value));
        match (self.from.as_deref().map(shown), self.to.as_deref().map(shown)) {
            (None, None) => field.clone(),
            (None, Some(to)) => format!("{field}: {to}"),
            (Some(from), Some(to)) => format!("{field}: {from} → {to}"),
            (Some(from), None) => format!("{field}: {from} → the default"),
        }
    }
}

fn unchanged(_field: &str, value: &str) -> String {
    value.to_owned()
}

/// An empty value is not the default. An empty `cleanup.policy`, for example, keeps all records.
fn or_empty(value: &str) -> &str {
    if value.is_empty() { "(empty)" } else { value }
}
