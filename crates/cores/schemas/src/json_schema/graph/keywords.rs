//! Reads the keywords of one schema, and checks the types of their values.

use std::collections::BTreeSet;

use jsonschema::Draft;

use super::limits::{Limit, LimitKeyword, Number};
use crate::exact_json::{ExactJson, JsonObject};

/// A value in a schema, and what should be there instead.
pub(super) struct InvalidValue<'a> {
    pub(super) value: &'a ExactJson,
    pub(super) expected: &'static str,
}

pub(super) type ParseResult<'a, T> = Result<T, InvalidValue<'a>>;

#[derive(Clone, Copy)]
pub(super) struct Keywords<'a> {
    pub(super) schema: &'a ExactJson,
    pub(super) draft: Draft,
}

impl<'a> Keywords<'a> {
    /// Whether the draft is 2019-09 or later.
    pub(super) fn is_modern(self) -> bool {
        self.draft >= Draft::Draft201909
    }

    fn is_in_draft(self, keyword: &str) -> bool {
        match keyword {
            "const" | "contains" | "propertyNames" => self.draft >= Draft::Draft6,
            "if" | "then" | "else" => self.draft >= Draft::Draft7,
            "dependencies" => !self.is_modern(),
            "$dynamicRef"
            | "$recursiveRef"
            | "dependentRequired"
            | "dependentSchemas"
            | "maxContains"
            | "minContains"
            | "prefixItems"
            | "unevaluatedItems"
            | "unevaluatedProperties" => self.is_modern(),
            _ => true,
        }
    }

    pub(super) fn has_disputed_keyword(self) -> bool {
        let is_disputed = |keyword: &String| keyword == "format" || !self.is_in_draft(keyword);
        self.schema
            .as_object()
            .is_some_and(|fields| fields.keys().any(is_disputed))
    }

    /// Ignores the keywords of other drafts.
    pub(super) fn get(self, keyword: &str) -> Option<&'a ExactJson> {
        self.schema.get(keyword).filter(|_| self.is_in_draft(keyword))
    }

    pub(super) fn has_any(self, keywords: &[&str]) -> bool {
        keywords.iter().any(|keyword| self.get(keyword).is_some())
    }

    /// Converts the value of a keyword, if the schema has it.
    pub(super) fn read<T>(
        self,
        keyword: &str,
        convert: impl FnOnce(&'a ExactJson) -> ParseResult<'a, T>,
    ) -> ParseResult<'a, Option<T>> {
        self.get(keyword).map(convert).transpose()
    }

    /// The fields of a keyword whose value is an object.
    pub(super) fn entries(
        self,
        keyword: &str,
    ) -> ParseResult<'a, impl Iterator<Item = (&'a String, &'a ExactJson)> + use<'a>> {
        Ok(self.read(keyword, object)?.into_iter().flatten())
    }

    pub(super) fn limits(
        self,
        keywords: &'static [LimitKeyword],
        convert: fn(&'a ExactJson) -> ParseResult<'a, Number>,
    ) -> ParseResult<'a, Vec<Limit>> {
        let is_set = |flag| self.get(flag).and_then(ExactJson::as_bool) == Some(true);
        let mut limits = Vec::new();
        for keyword in keywords {
            let Some(value) = self.get(keyword.name) else {
                continue;
            };
            // In draft 4, the exclusive keywords are flags.
            let is_exclusive = match keyword.name {
                "exclusiveMaximum" | "exclusiveMinimum" if value.as_bool().is_some() => continue,
                "exclusiveMaximum" | "exclusiveMinimum" => true,
                "maximum" => is_set("exclusiveMaximum"),
                "minimum" => is_set("exclusiveMinimum"),
                _ => false,
            };
            limits.push(Limit {
                keyword,
                number: convert(value)?,
                is_exclusive,
            });
        }
        Ok(limits)
    }
}

pub(super) fn require<'a, T>(
    value: &'a ExactJson,
    expected: &'static str,
    converted: Option<T>,
) -> ParseResult<'a, T> {
    converted.ok_or(InvalidValue { value, expected })
}

pub(super) fn boolean(value: &ExactJson) -> ParseResult<'_, bool> {
    require(value, "true or false", value.as_bool())
}

pub(super) fn text(value: &ExactJson) -> ParseResult<'_, &str> {
    require(value, "a string", value.as_str())
}

pub(super) fn list(value: &ExactJson) -> ParseResult<'_, &[ExactJson]> {
    require(value, "a list", value.as_array())
}

fn object(value: &ExactJson) -> ParseResult<'_, &JsonObject> {
    require(value, "an object", value.as_object())
}

pub(super) fn names(value: &ExactJson) -> ParseResult<'_, BTreeSet<String>> {
    list(value)?
        .iter()
        .map(|name| text(name).map(str::to_owned))
        .collect()
}

pub(super) fn number(value: &ExactJson) -> ParseResult<'_, Number> {
    require(value, "a number", value.as_number().and_then(Number::parse))
}

pub(super) fn integer(value: &ExactJson) -> ParseResult<'_, Number> {
    require(
        value,
        "an integer",
        number(value).ok().filter(|number| number.value.is_integer()),
    )
}
