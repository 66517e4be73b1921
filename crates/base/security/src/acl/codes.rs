//! Codes and names of resources, patterns, operations and permissions in Kafka's protocol and tools.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("unknown {what} {name:?}; expected one of {known}")]
pub struct UnknownName {
    what: &'static str,
    name: String,
    known: String,
}

macro_rules! coded {
    ($(#[$doc:meta])* $type:ident $what:literal { $($variant:ident $code:literal $name:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum $type {
            $($variant,)+
        }

        impl $type {
            pub const VALUES: &'static [Self] = &[$(Self::$variant,)+];

            /// `None` for unknown codes, and for UNKNOWN and ANY, which only occur in filters.
            pub fn from_code(code: i8) -> Option<Self> {
                match code {
                    $($code => Some(Self::$variant),)+
                    _ => None,
                }
            }

            pub fn code(self) -> i8 {
                match self {
                    $(Self::$variant => $code,)+
                }
            }

            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.name())
            }
        }

        impl FromStr for $type {
            type Err = UnknownName;

            /// Accepts all spellings of Kafka's tools: `DESCRIBE_CONFIGS`, `DescribeConfigs`, `describe-configs`.
            fn from_str(text: &str) -> Result<Self, UnknownName> {
                let named = Self::VALUES.iter().copied().find(|value| same_name(value.name(), text));
                named.ok_or_else(|| UnknownName {
                    what: $what,
                    name: text.to_owned(),
                    known: [$($name),+].join(", "),
                })
            }
        }
    };
}

coded! {
    ResourceType "resource type" {
        Topic 2 "TOPIC",
        Group 3 "GROUP",
        Cluster 4 "CLUSTER",
        TransactionalId 5 "TRANSACTIONAL_ID",
        DelegationToken 6 "DELEGATION_TOKEN",
        User 7 "USER",
    }
}

coded! {
    /// Whether an ACL applies to the resource with this name (`*` for all), or to all whose names begin with it.
    PatternType "pattern type" {
        Literal 3 "LITERAL",
        Prefixed 4 "PREFIXED",
    }
}

coded! {
    Operation "operation" {
        All 2 "ALL",
        Read 3 "READ",
        Write 4 "WRITE",
        Create 5 "CREATE",
        Delete 6 "DELETE",
        Alter 7 "ALTER",
        Describe 8 "DESCRIBE",
        ClusterAction 9 "CLUSTER_ACTION",
        DescribeConfigs 10 "DESCRIBE_CONFIGS",
        AlterConfigs 11 "ALTER_CONFIGS",
        IdempotentWrite 12 "IDEMPOTENT_WRITE",
        CreateTokens 13 "CREATE_TOKENS",
        DescribeTokens 14 "DESCRIBE_TOKENS",
        TwoPhaseCommit 15 "TWO_PHASE_COMMIT",
    }
}

coded! {
    Permission "permission" {
        Deny 2 "DENY",
        Allow 3 "ALLOW",
    }
}

impl ResourceType {
    /// The operations on this type of resource (Kafka's `AclEntry.supportedOperations`).
    pub fn operations(self) -> &'static [Operation] {
        use Operation::{
            Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe, DescribeConfigs,
            DescribeTokens, IdempotentWrite, Read, TwoPhaseCommit, Write,
        };
        match self {
            ResourceType::Topic => &[
                Read,
                Write,
                Create,
                Describe,
                Delete,
                Alter,
                DescribeConfigs,
                AlterConfigs,
            ],
            ResourceType::Group => &[Read, Describe, Delete, DescribeConfigs, AlterConfigs],
            ResourceType::Cluster => &[
                Create,
                ClusterAction,
                DescribeConfigs,
                AlterConfigs,
                IdempotentWrite,
                Alter,
                Describe,
            ],
            ResourceType::TransactionalId => &[Describe, Write, TwoPhaseCommit],
            ResourceType::DelegationToken => &[Describe],
            ResourceType::User => &[CreateTokens, DescribeTokens],
        }
    }
}

fn same_name(name: &str, text: &str) -> bool {
    let letters = |text: &str| -> String { text.chars().filter(|c| !matches!(c, '_' | '-')).collect() };
    letters(name).eq_ignore_ascii_case(&letters(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_spellings_of_kafkas_tools_are_parsed() {
        for text in ["DESCRIBE_CONFIGS", "DescribeConfigs", "describe-configs"] {
            assert_eq!(text.parse(), Ok(Operation::DescribeConfigs));
        }
        let error = "Lateral".parse::<PatternType>().unwrap_err();
        assert_eq!(
            error.to_string(),
            "unknown pattern type \"Lateral\"; expected one of LITERAL, PREFIXED"
        );
    }

    #[test]
    fn codes_round_trip_except_those_of_filters() {
        for operation in Operation::VALUES {
            assert_eq!(Operation::from_code(operation.code()), Some(*operation));
        }
        for code in [i8::MIN, -1, 0, 1, 16, i8::MAX] {
            assert_eq!(Operation::from_code(code), None);
        }
    }
}
