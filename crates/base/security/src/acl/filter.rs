//! The filters of DescribeAcls and DeleteAcls (Kafka's `AclBindingFilter`).

use thiserror::Error;

use super::{AclBinding, Operation, PatternType, Permission, ResourceType, WILDCARD};

/// The code for any value.
const ANY: i8 = 1;
const MATCH: i8 = 2;

/// Fields that are `None` match everything.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct AclFilter {
    pub resource_type: Option<ResourceType>,
    pub resource_name: Option<String>,
    pub pattern: PatternFilter,
    pub principal: Option<String>,
    pub host: Option<String>,
    pub operation: Option<Operation>,
    pub permission: Option<Permission>,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum PatternFilter {
    /// Patterns of both types with exactly the filter's name.
    #[default]
    Any,
    /// All patterns that apply to a resource with the filter's name: this name, its prefixes, and `*`.
    Match,
    Only(PatternType),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("unknown code {0} in a filter")]
pub struct UnknownCode(pub i8);

/// Decodes a code in a filter, such as `from_filter_code(code, Operation::from_code)`. `None` means any value.
pub fn from_filter_code<T>(
    code: i8,
    from_code: impl FnOnce(i8) -> Option<T>,
) -> Result<Option<T>, UnknownCode> {
    if code == ANY {
        return Ok(None);
    }
    from_code(code).map(Some).ok_or(UnknownCode(code))
}

/// The inverse of `from_filter_code`: `filter_code(filter.operation, Operation::code)`.
pub fn filter_code<T>(wanted: Option<T>, code: impl FnOnce(T) -> i8) -> i8 {
    wanted.map_or(ANY, code)
}

impl PatternFilter {
    pub fn from_code(code: i8) -> Result<Self, UnknownCode> {
        match code {
            ANY => Ok(PatternFilter::Any),
            MATCH => Ok(PatternFilter::Match),
            _ => PatternType::from_code(code)
                .map(PatternFilter::Only)
                .ok_or(UnknownCode(code)),
        }
    }

    pub fn code(self) -> i8 {
        match self {
            PatternFilter::Any => ANY,
            PatternFilter::Match => MATCH,
            PatternFilter::Only(pattern) => pattern.code(),
        }
    }
}

impl AclFilter {
    /// A filter that matches only this ACL.
    pub fn exactly(acl: &AclBinding) -> Self {
        AclFilter {
            resource_type: Some(acl.resource_type),
            resource_name: Some(acl.resource_name.clone()),
            pattern: PatternFilter::Only(acl.pattern_type),
            principal: Some(acl.principal.to_string()),
            host: Some(acl.host.clone()),
            operation: Some(acl.operation),
            permission: Some(acl.permission),
        }
    }

    pub fn matches(&self, acl: &AclBinding) -> bool {
        let same = |wanted: &Option<String>, actual: &str| wanted.as_deref().is_none_or(|w| w == actual);
        self.resource_type
            .is_none_or(|wanted| wanted == acl.resource_type)
            && self.matches_pattern(acl)
            && same(&self.principal, acl.principal.as_str())
            && same(&self.host, &acl.host)
            && self.operation.is_none_or(|wanted| wanted == acl.operation)
            && self.permission.is_none_or(|wanted| wanted == acl.permission)
    }

    fn matches_pattern(&self, acl: &AclBinding) -> bool {
        let pattern = acl.resource_name.as_str();
        let Some(name) = self.resource_name.as_deref() else {
            return !matches!(self.pattern, PatternFilter::Only(wanted) if wanted != acl.pattern_type);
        };
        match (self.pattern, acl.pattern_type) {
            (PatternFilter::Any, _) => name == pattern,
            (PatternFilter::Only(wanted), actual) => wanted == actual && name == pattern,
            (PatternFilter::Match, PatternType::Literal) => name == pattern || pattern == WILDCARD,
            (PatternFilter::Match, PatternType::Prefixed) => name.starts_with(pattern),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Principal;

    fn acl(pattern_type: PatternType, name: &str) -> AclBinding {
        AclBinding {
            resource_type: ResourceType::Topic,
            resource_name: name.to_owned(),
            pattern_type,
            principal: Principal::user("alice"),
            host: WILDCARD.to_owned(),
            operation: Operation::Read,
            permission: Permission::Allow,
        }
    }

    #[test]
    fn pattern_filters_match_names() {
        use PatternType::{Literal, Prefixed};
        let rules = [
            acl(Literal, "foo"),
            acl(Literal, "*"),
            acl(Prefixed, "foo"),
            acl(Prefixed, "f"),
        ];
        let matched = |pattern: PatternFilter, name: Option<&str>| -> Vec<bool> {
            let resource_name = name.map(str::to_owned);
            let filter = AclFilter {
                pattern,
                resource_name,
                ..AclFilter::default()
            };
            rules.iter().map(|rule| filter.matches(rule)).collect()
        };
        assert_eq!(matched(PatternFilter::Any, None), [true, true, true, true]);
        assert_eq!(matched(PatternFilter::Match, None), [true, true, true, true]);
        assert_eq!(
            matched(PatternFilter::Only(Prefixed), None),
            [false, false, true, true]
        );
        assert_eq!(
            matched(PatternFilter::Any, Some("foo")),
            [true, false, true, false]
        );
        assert_eq!(
            matched(PatternFilter::Match, Some("foo")),
            [true, true, true, true]
        );
        assert_eq!(
            matched(PatternFilter::Match, Some("fo")),
            [false, true, false, true]
        );
        assert_eq!(
            matched(PatternFilter::Only(Literal), Some("*")),
            [false, true, false, false]
        );
    }

    #[test]
    fn filter_codes_round_trip() {
        assert_eq!(from_filter_code(1, Operation::from_code), Ok(None));
        assert_eq!(
            from_filter_code(3, Operation::from_code),
            Ok(Some(Operation::Read))
        );
        assert_eq!(from_filter_code(0, Operation::from_code), Err(UnknownCode(0)));
        assert_eq!(filter_code(None, Operation::code), 1);
        for code in 1..=4 {
            assert_eq!(PatternFilter::from_code(code).map(PatternFilter::code), Ok(code));
        }
        assert_eq!(PatternFilter::from_code(5), Err(UnknownCode(5)));
    }

    #[test]
    fn other_fields_must_be_equal() {
        let rule = acl(PatternType::Literal, "foo");
        let principal = |text: &str| AclFilter {
            principal: Some(text.to_owned()),
            ..AclFilter::default()
        };
        assert!(principal("User:alice").matches(&rule));
        assert!(!principal("User:*").matches(&rule));
        let denied = AclFilter {
            permission: Some(Permission::Deny),
            ..AclFilter::default()
        };
        assert!(!denied.matches(&rule));
    }
}
