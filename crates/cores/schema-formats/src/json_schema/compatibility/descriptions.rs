//! A sentence for each rule that a pair of JSON Schemas can break.

/// The first row applies whose pattern occurs in the name of the rule.
#[rustfmt::skip]
const DESCRIPTIONS: [(&str, &str); 20] = [
    ("ADDED_TO_OPEN", "The {reader} schema (path '{path}') restricts a property or item for which the {writer} schema permits any value"),
    ("ADDED_TO_UNOPEN", "The {reader} schema (path '{path}') requires a property without a default, and the {writer} schema lacks it"),
    ("ADDED_NOT_COVERED", "A property or item of the {reader} schema (path '{path}') refuses values that the {writer} schema permits"),
    ("REMOVED_NOT_COVERED", "The {reader} schema (path '{path}') refuses values of a property or item that only the {writer} schema lists"),
    ("REMOVED_FROM_CLOSED", "The {reader} schema (path '{path}') does not permit a property or item of the {writer} schema"),
    ("REQUIRED_ATTRIBUTE", "The {reader} schema (path '{path}') requires a property that is optional in the {writer} schema"),
    ("DEPENDENCY", "The {reader} schema (path '{path}') demands more of objects with this property than the {writer} schema"),
    ("ENUM", "The {reader} schema (path '{path}') lacks values that the {writer} schema lists"),
    ("SUM_TYPE", "The {reader} schema (path '{path}') has fewer alternatives than the {writer} schema"),
    ("PRODUCT_TYPE", "The {reader} schema (path '{path}') combines more rules than the {writer} schema"),
    ("SUBSCHEMAS", "The {reader} schema (path '{path}') has no compatible branch for a branch of the {writer} schema"),
    ("COMBINED_TYPE", "The {reader} schema (path '{path}') combines its branches differently than the {writer} schema"),
    ("NOT_TYPE", "The {reader} schema (path '{path}') excludes values that the {writer} schema does not exclude"),
    ("TYPE_", "A type in the {reader} schema (path '{path}') does not accept the type in the {writer} schema"),
    ("_REMOVED", "The {reader} schema (path '{path}') forbids unlisted properties or items, which the {writer} schema permits"),
    ("_NARROWED", "The {reader} schema (path '{path}') restricts unlisted properties or items, and the {writer} schema does not"),
    ("_ADDED", "The {reader} schema (path '{path}') has a restriction that the {writer} schema lacks"),
    ("_INCREASED", "A lower limit is higher in the {reader} schema (path '{path}') than in the {writer} schema"),
    ("_DECREASED", "An upper limit is lower in the {reader} schema (path '{path}') than in the {writer} schema"),
    ("MULTIPLE_OF", "The step in the {reader} schema (path '{path}') does not divide the step in the {writer} schema"),
];

pub(super) fn description(rule: &str) -> &'static str {
    let row = DESCRIPTIONS.iter().find(|(pattern, _)| rule.contains(pattern));
    row.map_or(
        "The {reader} schema (path '{path}') has another pattern than the {writer} schema",
        |(_, description)| description,
    )
}
