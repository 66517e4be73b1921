//! The changes to make in the cluster, as they are shown and as they are executed.

use serde::Serialize;
use strom_security::acl::AclBinding;
use strom_security::scram::ScramMechanism;

use super::declarations::{Secret, Topic};
use super::fields::Location;
use crate::exit::Error;
use crate::kafka::configs::Alteration;
use crate::kafka::quotas::QuotaEntity;
use crate::output::{Block, View};

#[derive(Debug, Default, Serialize)]
pub(super) struct Plan {
    pub(super) changes: Vec<Change>,
    /// Undeclared resources that stay.
    pub(super) kept: Vec<String>,
    /// Changes that are not possible. If there are any, no change is made.
    #[serde(skip)]
    pub(super) refusals: Vec<Error>,
}

#[derive(Debug, Serialize)]
pub(super) struct Change {
    pub(super) action: Action,
    pub(super) kind: &'static str,
    pub(super) name: String,
    pub(super) fields: Vec<FieldChange>,
    /// `done` or `failed`; null before it was tried.
    pub(super) result: Option<&'static str>,
    #[serde(skip)]
    pub(super) steps: Vec<Step>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Action {
    Create,
    Change,
    Delete,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct FieldChange {
    pub(super) field: String,
    pub(super) from: Option<String>,
    pub(super) to: Option<String>,
}

/// A request to the cluster, and the line that declares it. Removals have no line.
#[derive(Debug, PartialEq)]
pub(super) struct Step {
    pub(super) location: Option<Location>,
    pub(super) call: Call,
}

#[derive(Debug, PartialEq)]
pub(super) enum Call {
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
    pub(super) fn summary(&self) -> String {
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
}

impl View for Plan {
    fn blocks(&self) -> Vec<Block> {
        let mut lines = Vec::new();
        for change in &self.changes {
            lines.push(change.heading());
            lines.extend(
                change
                    .fields
                    .iter()
                    .map(|field| format!("    {}", field.summary())),
            );
        }
        lines.push(self.summary());
        lines.into_iter().map(Block::Line).collect()
    }
}

impl Change {
    fn heading(&self) -> String {
        let sign = match self.action {
            Action::Create => '+',
            Action::Change => '~',
            Action::Delete => '-',
        };
        format!("{sign} {} {}", self.kind, self.name)
    }

    /// The change in one line.
    pub(super) fn summary(&self) -> String {
        let fields = self.fields.iter().map(FieldChange::summary);
        let parts: Vec<String> = [self.heading()].into_iter().chain(fields).collect();
        parts.join(", ")
    }
}

impl FieldChange {
    fn summary(&self) -> String {
        let field = &self.field;
        match (&self.from, &self.to) {
            (None, None) => field.clone(),
            (None, Some(to)) => format!("{field}: {to}"),
            (Some(from), Some(to)) => format!("{field}: {from} → {to}"),
            (Some(from), None) => format!("{field}: {from} → the default"),
        }
    }
}
