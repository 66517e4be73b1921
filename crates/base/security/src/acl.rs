//! Access control lists.

mod binding;
mod codes;
mod filter;
mod rules;

pub use binding::{AclBinding, CLUSTER_NAME, InvalidAcl, WILDCARD};
pub use codes::{Operation, PatternType, Permission, ResourceType, UnknownName};
pub use filter::{AclFilter, PatternFilter, UnknownCode, filter_code, from_filter_code};
pub use rules::AccessRules;
pub(crate) use rules::Entry;
