//! Compares objects and arrays. Their content model decides whether a property or an item can be added or removed.

use super::LOOKUP_UNITS;
use super::comparison::{Comparison, ComparisonResult, LISTED_MAX};
use crate::incompatibility::TooComplex;
use crate::json_schema::graph::{ArrayRules, Graph, Kind, NodeId, ObjectRules, RestRules, pointer_step};

/// What a schema permits for a property or an item that it does not list.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ContentModel {
    Open,
    PartiallyOpen(NodeId),
    Closed,
}

/// The names of the rules that objects and arrays have in common.
struct RuleNames {
    removed_from_closed: &'static str,
    removed_not_covered: &'static str,
    added_not_covered: &'static str,
    /// The place, and the rules for a reader that forbids or restricts what the writer permits.
    additional: [&'static str; 3],
    unevaluated: [&'static str; 3],
}

const PROPERTIES: RuleNames = RuleNames {
    removed_from_closed: "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    removed_not_covered: "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    added_not_covered: "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    additional: [
        "/additionalProperties",
        "ADDITIONAL_PROPERTIES_REMOVED",
        "ADDITIONAL_PROPERTIES_NARROWED",
    ],
    unevaluated: [
        "/unevaluatedProperties",
        "UNEVALUATED_PROPERTIES_REMOVED",
        "UNEVALUATED_PROPERTIES_NARROWED",
    ],
};

const ITEMS: RuleNames = RuleNames {
    removed_from_closed: "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    removed_not_covered: "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    added_not_covered: "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    additional: [
        "/additionalItems",
        "ADDITIONAL_ITEMS_REMOVED",
        "ADDITIONAL_ITEMS_NARROWED",
    ],
    unevaluated: [
        "/unevaluatedItems",
        "UNEVALUATED_ITEMS_REMOVED",
        "UNEVALUATED_ITEMS_NARROWED",
    ],
};

pub(super) fn objects(
    comparison: &mut Comparison<'_, '_>,
    reader: &ObjectRules,
    writer: &ObjectRules,
) -> ComparisonResult {
    for (name, read) in &reader.properties {
        comparison.spend(LOOKUP_UNITS + name.len())?;
        let Some(written) = writer.properties.get(name) else {
            added_property(comparison, (name, *read), reader, writer)?;
            continue;
        };
        let has_default = comparison.reader.node(*read).has_default;
        if reader.required.contains(name) && !writer.required.contains(name) && !has_default {
            comparison.fault(&place("required", name), "REQUIRED_ATTRIBUTE_ADDED", name)?;
        }
        comparison.inner(&place("properties", name), *read, *written)?;
    }
    for (name, written) in &writer.properties {
        comparison.spend(LOOKUP_UNITS + name.len())?;
        if !reader.properties.contains_key(name) {
            let model = property_model(comparison, comparison.reader, reader, name)?;
            removed(
                comparison,
                &PROPERTIES,
                (&place("properties", name), name),
                model,
                *written,
            )?;
        }
    }
    dependencies(comparison, reader, writer)?;
    rest(comparison, &PROPERTIES, reader.rest, writer.rest)
}

fn added_property(
    comparison: &mut Comparison<'_, '_>,
    (name, read): (&str, NodeId),
    reader: &ObjectRules,
    writer: &ObjectRules,
) -> ComparisonResult {
    let place = place("properties", name);
    let model = property_model(comparison, comparison.writer, writer, name)?;
    if let ContentModel::PartiallyOpen(written) = model
        && !comparison.inner(&place, read, written)?
    {
        comparison.fault(&place, PROPERTIES.added_not_covered, name)?;
    }
    let has_default = comparison.reader.node(read).has_default;
    let rule = match (model, reader.required.contains(name), has_default) {
        (ContentModel::Open, ..) if comparison.reader.is_anything(read) => return Ok(()),
        (ContentModel::Open, false, _) => "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
        (ContentModel::Open, true, false) => "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
        (ContentModel::Open, true, true) => "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
        (_, true, false) => "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL",
        _ => return Ok(()),
    };
    comparison.fault(&place, rule, name)
}

fn dependencies(
    comparison: &mut Comparison<'_, '_>,
    reader: &ObjectRules,
    writer: &ObjectRules,
) -> ComparisonResult {
    for (name, needed) in &reader.dependent_required {
        comparison.spend(
            needed
                .iter()
                .chain([name])
                .map(|name| LOOKUP_UNITS + name.len())
                .sum(),
        )?;
        let written = writer.dependent_required.get(name);
        let new = needed
            .iter()
            .filter(|name| written.is_none_or(|written| !written.contains(*name)));
        let new: Vec<&str> = new.take(LISTED_MAX).map(String::as_str).collect();
        let rule = match written {
            _ if new.is_empty() => continue,
            None => "DEPENDENCY_ARRAY_ADDED",
            Some(written) if written.is_subset(needed) => "DEPENDENCY_ARRAY_EXTENDED",
            Some(_) => "DEPENDENCY_ARRAY_CHANGED",
        };
        comparison.fault(&place("dependencies", name), rule, &new.join(", "))?;
    }
    for (name, read) in &reader.dependent_schemas {
        comparison.spend(name.len())?;
        let place = place("dependencies", name);
        match writer.dependent_schemas.get(name) {
            Some(written) => comparison.inner(&place, *read, *written).map(drop)?,
            None => comparison.fault(&place, "DEPENDENCY_SCHEMA_ADDED", name)?,
        }
    }
    Ok(())
}

pub(super) fn arrays(
    comparison: &mut Comparison<'_, '_>,
    reader: &ArrayRules,
    writer: &ArrayRules,
) -> ComparisonResult {
    match (reader.items, writer.items) {
        (Some(read), Some(written)) => comparison.inner("/items", read, written).map(drop)?,
        (Some(read), None) => comparison.fault("/items", "SCHEMA_ADDED", &comparison.reader.summary(read))?,
        (None, _) => {}
    }
    let [readers, writers] = [reader, writer].map(|rules| rules.tuple.as_deref().unwrap_or_default());
    let reader_model = rest_model(comparison.reader, reader.rest);
    let writer_model = rest_model(comparison.writer, writer.rest);
    for index in 0..readers.len().max(writers.len()) {
        comparison.spend(LOOKUP_UNITS)?;
        let (place, name) = (format!("/items/{index}"), format!("item {index}"));
        match (readers.get(index), writers.get(index), writer_model) {
            (Some(read), Some(written), _) => comparison.inner(&place, *read, *written).map(drop)?,
            (None, Some(written), _) => removed(comparison, &ITEMS, (&place, &name), reader_model, *written)?,
            (Some(read), None, ContentModel::Open) if !comparison.reader.is_anything(*read) => {
                comparison.fault(&place, "ITEM_ADDED_TO_OPEN_CONTENT_MODEL", &name)?;
            }
            (Some(read), None, ContentModel::PartiallyOpen(written))
                if !comparison.inner(&place, *read, written)? =>
            {
                comparison.fault(&place, ITEMS.added_not_covered, &name)?;
            }
            _ => {}
        }
    }
    if reader.is_unique && !writer.is_unique {
        comparison.fault("/uniqueItems", "UNIQUE_ITEMS_ADDED", "true")?;
    }
    comparison.limits(&reader.contains_limits, &writer.contains_limits)?;
    rest(comparison, &ITEMS, reader.rest, writer.rest)
}

/// Checks a property or an item that only the writer lists.
fn removed(
    comparison: &mut Comparison<'_, '_>,
    rules: &RuleNames,
    (place, name): (&str, &str),
    reader: ContentModel,
    written: NodeId,
) -> ComparisonResult {
    match reader {
        ContentModel::PartiallyOpen(read) if !comparison.inner(place, read, written)? => {
            comparison.fault(place, rules.removed_not_covered, name)
        }
        ContentModel::Closed if !comparison.writer.is_nothing(written) => {
            comparison.fault(place, rules.removed_from_closed, name)
        }
        _ => Ok(()),
    }
}

/// Compares the keywords for what neither schema lists.
fn rest(
    comparison: &mut Comparison<'_, '_>,
    rules: &RuleNames,
    reader: RestRules,
    writer: RestRules,
) -> ComparisonResult {
    let models: [fn(&Graph, RestRules) -> ContentModel; 2] = [additional_model, unevaluated_model];
    for (model, [place, forbidden, narrowed]) in models.into_iter().zip([rules.additional, rules.unevaluated])
    {
        match (model(comparison.reader, reader), model(comparison.writer, writer)) {
            (ContentModel::Open, _) | (_, ContentModel::Closed) => {}
            (ContentModel::Closed, _) => comparison.fault(place, forbidden, "false")?,
            (ContentModel::PartiallyOpen(read), ContentModel::Open) => {
                comparison.fault(place, narrowed, &comparison.reader.summary(read))?;
            }
            (ContentModel::PartiallyOpen(read), ContentModel::PartiallyOpen(written)) => {
                comparison.inner(place, read, written)?;
            }
        }
    }
    Ok(())
}

/// As in Confluent's registry, an object with `patternProperties` is not open, even for names that match no pattern.
fn property_model(
    comparison: &mut Comparison<'_, '_>,
    graph: &Graph,
    rules: &ObjectRules,
    name: &str,
) -> Result<ContentModel, TooComplex> {
    for (pattern, schema) in &rules.pattern_properties {
        comparison.spend(LOOKUP_UNITS)?;
        let Some(pattern) = graph.patterns.get(*pattern) else {
            continue;
        };
        comparison.spend(pattern.search_units(name))?;
        if pattern.is_found_in(name).map_err(|_| TooComplex)? {
            return Ok(ContentModel::PartiallyOpen(*schema));
        }
    }
    Ok(match rest_model(graph, rules.rest) {
        ContentModel::Open if !rules.pattern_properties.is_empty() => ContentModel::Closed,
        model => model,
    })
}

fn rest_model(graph: &Graph, rest: RestRules) -> ContentModel {
    match additional_model(graph, rest) {
        ContentModel::Open => unevaluated_model(graph, rest),
        model => model,
    }
}

/// As in Confluent's registry, `{}` is only partially open here.
fn additional_model(graph: &Graph, rest: RestRules) -> ContentModel {
    rest.additional
        .map_or(ContentModel::Open, |schema| match graph.kind(schema) {
            Kind::Literal(true) => ContentModel::Open,
            Kind::Literal(false) => ContentModel::Closed,
            _ => ContentModel::PartiallyOpen(schema),
        })
}

fn unevaluated_model(graph: &Graph, rest: RestRules) -> ContentModel {
    match rest.unevaluated {
        Some(schema) if graph.is_nothing(schema) => ContentModel::Closed,
        Some(schema) if !graph.is_anything(schema) => ContentModel::PartiallyOpen(schema),
        _ => ContentModel::Open,
    }
}

fn place(keyword: &str, name: &str) -> String {
    format!("/{keyword}{}", pointer_step(name))
}
