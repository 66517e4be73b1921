//! What tools check before they rely on a registry's topic: its ids, and the schemas that cannot be used.

use std::collections::BTreeSet;
use std::fmt;

use uuid::Uuid;

use crate::memory_estimate::{MemoryEstimate, Reserve};
use crate::registry::Registry;
use crate::subject::{Context, Subject};
use crate::versions::ContextId;

/// A version of a subject, with its id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VersionId {
    /// `.` is the default context.
    pub context: String,
    pub id: i32,
    /// With its context.
    pub subject: String,
    pub version: i32,
    pub guid: Uuid,
}

/// An id that another registry has given to different schemas. Requests for it get an error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdConflict {
    pub context: String,
    pub id: i32,
    pub subjects: Vec<String>,
}

/// A version that is served and found by its text, but that Strom cannot parse completely.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnparsableSchema {
    pub subject: String,
    pub version: i32,
    pub reason: String,
}

impl Registry {
    /// Sorted by subject and version. Includes soft-deleted versions.
    pub fn ids(&self) -> impl Iterator<Item = VersionId> {
        self.versions.all().map(|version| VersionId {
            context: version.subject.context.as_str().to_owned(),
            id: version.id,
            subject: version.subject.to_string(),
            version: version.version,
            guid: self.versions.guid(version),
        })
    }

    /// The versions whose ids mean other schemas in `source`, or will once it has registered more. A consumer that uses
    /// this registry would decode records of the source with them.
    pub fn ambiguous_ids(&self, source: &Registry) -> Vec<VersionId> {
        let is_ambiguous = |own: &VersionId| {
            let context = Context::parse(&own.context);
            let mut others = source.versions.of_id(&(context.clone(), own.id)).peekable();
            if others.peek().is_some() {
                return others.all(|other| source.versions.guid(other) != own.guid);
            }
            (context.is_default() || source.contexts.contains(&context))
                && source.ids.is_upcoming(&context, own.id)
        };
        self.ids().filter(is_ambiguous).collect()
    }

    /// The versions of `source` whose ids mean other schemas here, and then those whose ids are unknown.
    pub fn lacking_ids(&self, source: &Registry) -> Vec<VersionId> {
        let (mut different, mut unknown) = (Vec::new(), Vec::new());
        for other in source.ids() {
            let id = (Context::parse(&other.context), other.id);
            let guids = Vec::from_iter(self.versions.of_id(&id).map(|own| self.versions.guid(own)));
            if guids.is_empty() {
                unknown.push(other);
            } else if !guids.contains(&other.guid) {
                different.push(other);
            }
        }
        different.extend(unknown);
        different
    }

    pub fn conflicting_ids(&self) -> Vec<IdConflict> {
        let describe = |id: &ContextId| {
            let subjects: BTreeSet<_> = self.versions.of_id(id).map(|version| &version.subject).collect();
            IdConflict {
                context: id.0.as_str().to_owned(),
                id: id.1,
                subjects: subjects.into_iter().map(Subject::to_string).collect(),
            }
        };
        self.versions.conflicts().map(describe).collect()
    }

    /// `None` if `is_late` returns true or `reserve` false. Each version is parsed only once, so the next call gets further.
    pub fn unparsable_schemas(
        &self,
        is_late: &dyn Fn() -> bool,
        reserve: Reserve<'_>,
    ) -> Option<Vec<UnparsableSchema>> {
        let mut unparsable = Vec::new();
        for version in self.versions.all() {
            let is_parsed = version.parse_results.problem.get().is_some();
            let may_use = |bytes: usize| {
                reserve(self.versions.parsing_memory(version) + MemoryEstimate::of_bytes(bytes))
            };
            if is_late() || !(is_parsed || may_use(0)) {
                return None;
            }
            let problem = self.versions.parse_problem(version, &may_use).ok()?;
            unparsable.extend(problem.map(|reason| UnparsableSchema {
                subject: version.subject.to_string(),
                version: version.version,
                reason: reason.to_owned(),
            }));
        }
        Some(unparsable)
    }
}

impl fmt::Display for IdConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SUBJECTS_MAX: usize = 10;
        let (shown, hidden) = self.subjects.split_at(self.subjects.len().min(SUBJECTS_MAX));
        write!(
            f,
            "the id {} has different schemas in {}",
            self.id,
            shown.join(", ")
        )?;
        match hidden.len() {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

impl fmt::Display for UnparsableSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "version {} of {}: {}", self.version, self.subject, self.reason)
    }
}
