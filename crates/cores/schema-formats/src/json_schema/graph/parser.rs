//! Builds the graph of a schema. Like Confluent's registry, it only reads the definitions that are used.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::Hasher;
use std::{ptr, slice};

use super::draft::Draft;
use super::keywords::{Keywords, boolean, integer, list, names, number, require, text, type_names};
use super::references::{Identity, References};
use super::{
    ArrayRules, Combination, Content, Criterion, Graph, Kind, Limit, Node, NodeId, Number, ObjectRules,
    RestRules, TypeRules, Values, limits,
};
use crate::exact_json::ExactJson;
use crate::fingerprint::FingerprintBuilder;
use crate::strictness::Strictness;

/// The keywords that have rules for a type, even if `type` does not name it.
#[rustfmt::skip]
const TYPE_KEYWORDS: [(&str, &[&str]); 4] = [
    ("number", &["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"]),
    ("string", &["minLength", "maxLength", "pattern"]),
    ("array", &["items", "prefixItems", "additionalItems", "unevaluatedItems", "minItems", "maxItems", "uniqueItems", "contains"]),
    ("object", &[
        "properties", "patternProperties", "additionalProperties", "unevaluatedProperties", "required", "minProperties",
        "maxProperties", "propertyNames", "dependencies", "dependentRequired", "dependentSchemas",
    ]),
];

/// It works through a queue, because a chain of `$ref` can be too long for the stack.
struct Parser<'a> {
    references: References<'a>,
    strictness: Strictness,
    graph: Graph,
    ids: BTreeMap<Identity, NodeId>,
    digests: BTreeMap<Identity, u64>,
    unread: VecDeque<(NodeId, &'a ExactJson)>,
}

impl Graph {
    /// Takes the documents with their names. The last one is the schema itself.
    pub(crate) fn parse(documents: &[(&str, ExactJson)], strictness: Strictness) -> Result<Self, String> {
        let mut parser = Parser {
            references: References::new(documents),
            strictness,
            graph: Graph::default(),
            ids: BTreeMap::new(),
            digests: BTreeMap::new(),
            unread: VecDeque::new(),
        };
        if let Some((_, own)) = documents.last() {
            parser.enqueue(own);
        }
        while let Some((id, schema)) = parser.unread.pop_front() {
            let keywords = Keywords::new(schema, parser.references.draft_of(schema));
            let node = parser.node(&keywords);
            if let Some(invalid) = keywords.invalid.get() {
                let reason = || {
                    let (place, found) = (parser.references.locate(invalid.value), invalid.value.summary());
                    format!("expected {} at {place}, not {found}", invalid.expected)
                };
                match strictness {
                    Strictness::Strict => return Err(reason()),
                    Strictness::Lenient if keywords.skipped.get().is_some() => {
                        parser.graph.first_invalid.get_or_insert_with(reason);
                    }
                    Strictness::Lenient => {}
                }
            }
            if let (Some(rule), None) = (keywords.skipped.get(), &parser.graph.first_skipped) {
                parser.graph.first_skipped = Some(parser.references.locate(rule));
            }
            if let Some(reserved) = parser.graph.nodes.get_mut(id) {
                *reserved = node;
            }
        }
        Ok(parser.graph)
    }
}

impl<'a> Parser<'a> {
    fn add(&mut self, kind: Kind) -> NodeId {
        self.graph.nodes.push(Node::new(kind));
        self.graph.nodes.len() - 1
    }

    /// Reserves the node for a schema, which is read later.
    fn enqueue(&mut self, schema: &'a ExactJson) -> NodeId {
        if let Some(id) = self.ids.get(&ptr::from_ref(schema)) {
            return *id;
        }
        let id = self.add(Kind::Empty);
        self.ids.insert(ptr::from_ref(schema), id);
        self.unread.push_back((id, schema));
        id
    }

    fn subschema(&mut self, keywords: &Keywords<'a>, keyword: &str) -> Option<NodeId> {
        keywords.get(keyword).map(|schema| self.enqueue(schema))
    }

    fn node(&mut self, keywords: &Keywords<'a>) -> Node {
        let schema = keywords.schema;
        if let Some(literal) = schema.as_bool() {
            return Node::new(Kind::Literal(literal));
        }
        let fields = require(schema, "a schema (an object, true or false)", schema.as_object());
        if keywords.rule(fields).is_none() {
            return Node::new(Kind::Unknown);
        }
        let mut kinds = Vec::from_iter(keywords.get("$ref").map(|value| self.reference(keywords, value)));
        if let Some(value) = keywords.get("$dynamicRef").or(keywords.get("$recursiveRef")) {
            let kind = self.reference(keywords, value);
            kinds.push(if self.references.dynamic_anchors > 1 {
                keywords.skip(value);
                Kind::Unknown
            } else {
                kind
            });
        }
        if kinds.is_empty() || keywords.is_modern() {
            for annotation in ["title", "description", "format"] {
                keywords.record(keywords.get(annotation).map(text).transpose());
            }
            kinds.extend(self.general_rules(keywords));
            // They come last, because `unevaluatedProperties` depends on all other rules.
            kinds.extend(self.types(keywords));
        }
        Node {
            kind: match kinds.len() {
                0 | 1 => kinds.pop().unwrap_or(Kind::Empty),
                _ => self.implicit(Criterion::All, kinds),
            },
            has_default: keywords.get("default").is_some(),
            has_ignored_keyword: keywords.has_disputed_keyword() || keywords.skipped.get().is_some(),
            is_nullable: keywords.get("nullable").and_then(ExactJson::as_bool) == Some(true),
            is_connect_bytes: keywords.get("connect.type").and_then(ExactJson::as_str) == Some("bytes"),
        }
    }

    fn reference(&mut self, keywords: &Keywords<'a>, value: &'a ExactJson) -> Kind {
        let Some(reference) = keywords.rule(text(value)) else {
            return Kind::Unknown;
        };
        let (references, metaschema) = (&self.references, Draft::from_address(reference));
        let may_guess = self.strictness == Strictness::Lenient && metaschema.is_none();
        let similar = || may_guess.then(|| references.resolve_similar(reference))?;
        if let Some(target) = references.resolve(keywords.schema, reference).or_else(similar) {
            return Kind::Reference(self.enqueue(target));
        }
        let expected = "the address of a part of this schema or of its references";
        keywords.record(require(value, expected, metaschema));
        keywords.skip(value);
        Kind::Unknown
    }

    /// The rules that apply to values of every type.
    fn general_rules(&mut self, keywords: &Keywords<'a>) -> Vec<Kind> {
        let mut kinds = Vec::new();
        kinds.extend(keywords.read("enum", list).map(Values::new).map(Kind::Enum));
        kinds.extend(
            keywords
                .get("const")
                .map(slice::from_ref)
                .map(Values::new)
                .map(Kind::Const),
        );
        for criterion in [Criterion::All, Criterion::Any, Criterion::One] {
            if let Some(branches) = keywords.read(criterion.keyword(), list) {
                let branches = branches
                    .iter()
                    .map(|branch| (self.digest(branch), self.enqueue(branch)));
                kinds.push(combination(criterion, false, branches.collect()));
            }
        }
        kinds.extend(self.subschema(keywords, "not").map(Kind::Not));
        if keywords.has_any(&["if", "then", "else"]) {
            kinds.push(Kind::Conditional {
                condition: self.subschema(keywords, "if"),
                then: self.subschema(keywords, "then"),
                otherwise: self.subschema(keywords, "else"),
            });
        }
        kinds
    }

    /// Returns a hash of the value. It is cached, so that a nested value is not hashed again for each level above it.
    fn digest(&mut self, json: &ExactJson) -> u64 {
        if let Some(digest) = self.digests.get(&ptr::from_ref(json)) {
            return *digest;
        }
        let mut builder = FingerprintBuilder::new();
        builder.add(std::mem::discriminant(json));
        match json {
            ExactJson::Array(items) => items.iter().for_each(|item| builder.add(self.digest(item))),
            ExactJson::Object(fields) => {
                let digests = fields.iter().map(|(name, field)| (name, self.digest(field)));
                builder.add(digests.collect::<BTreeMap<_, _>>());
            }
            _ => builder.add_json(json),
        }
        *self
            .digests
            .entry(ptr::from_ref(json))
            .or_insert(builder.finish())
    }

    fn implicit(&mut self, criterion: Criterion, kinds: Vec<Kind>) -> Kind {
        let branches = (0..)
            .zip(kinds)
            .map(|(position, kind)| (position, self.add(kind)));
        combination(criterion, true, branches.collect())
    }

    /// The rules for the declared types, and then for other types that have keywords.
    fn types(&mut self, keywords: &Keywords<'a>) -> Vec<Kind> {
        let declared = keywords.read("type", type_names);
        let (is_valid, declared) = (declared.is_some(), declared.unwrap_or_default());
        let mut kinds = Vec::new();
        for name in &declared {
            kinds.push(self.type_rules(keywords, name, Some(name)));
        }
        if is_valid && keywords.get("type").and_then(ExactJson::as_array).is_some() {
            kinds = vec![self.implicit(Criterion::Any, kinds)];
        }
        for (name, own_keywords) in TYPE_KEYWORDS {
            let is_declared = declared.contains(&name) || name == "number" && declared.contains(&"integer");
            let has_format = name == "string"
                && declared.is_empty()
                && !keywords.is_modern()
                && keywords.has_any(&["format"]);
            if !is_declared && (has_format || keywords.has_any(own_keywords)) {
                kinds.push(self.type_rules(keywords, name, None));
            }
        }
        kinds
    }

    fn type_rules(&mut self, keywords: &Keywords<'a>, name: &str, declared: Option<&'static str>) -> Kind {
        let (limits, content) = match name {
            "null" => (Vec::new(), Content::Null),
            "boolean" => (Vec::new(), Content::Boolean),
            "string" => {
                let pattern = keywords.read("pattern", text);
                let pattern = pattern.map(|pattern| self.graph.patterns.add(pattern));
                (
                    keywords.limits(&limits::LENGTH, integer),
                    Content::Text { pattern },
                )
            }
            "array" => {
                let rules = Box::new(self.array(keywords));
                (keywords.limits(&limits::ITEMS, integer), Content::Array(rules))
            }
            "object" => {
                let rules = Box::new(self.object(keywords));
                (
                    keywords.limits(&limits::PROPERTIES, integer),
                    Content::Object(rules),
                )
            }
            _ => {
                let multiple_of = keywords.read("multipleOf", number).map(Box::new);
                (
                    keywords.limits(&limits::NUMBER, number),
                    Content::Number { multiple_of },
                )
            }
        };
        Kind::Type(TypeRules {
            declared,
            limits,
            content,
        })
    }

    fn array(&mut self, keywords: &Keywords<'a>) -> ArrayRules {
        let prefix = keywords.read("prefixItems", list);
        let (items, tuple, additional) = match (keywords.get("items"), prefix) {
            (Some(ExactJson::Array(tuple)), _) => (None, Some(tuple.as_slice()), "additionalItems"),
            (_, Some(tuple)) => (None, Some(tuple), "items"),
            (Some(ExactJson::Boolean(_)), None) if keywords.is_modern() => {
                (None, Some([].as_slice()), "items")
            }
            (items, None) => (items, None, "additionalItems"),
        };
        let contains = self.subschema(keywords, "contains");
        ArrayRules {
            items: items.map(|items| self.enqueue(items)),
            tuple: tuple.map(|tuple| tuple.iter().map(|item| self.enqueue(item)).collect()),
            rest: self.rest(keywords, additional, "unevaluatedItems"),
            is_tuple_disputed: keywords.has_disputed_rule("prefixItems"),
            is_unique: keywords.read("uniqueItems", boolean).unwrap_or(false),
            contains,
            is_contains_disputed: keywords.has_disputed_rule("minContains"),
            contains_limits: contains.map_or_else(Vec::new, |_| contains_limits(keywords)),
        }
    }

    fn object(&mut self, keywords: &Keywords<'a>) -> ObjectRules {
        let mut rules = ObjectRules {
            rest: self.rest(keywords, "additionalProperties", "unevaluatedProperties"),
            required: keywords.required().unwrap_or_default(),
            property_names: self.subschema(keywords, "propertyNames"),
            are_dependencies_disputed: keywords.has_disputed_rule("dependencies"),
            ..ObjectRules::default()
        };
        for (name, schema) in keywords.entries("properties") {
            rules.properties.insert(name.clone(), self.enqueue(schema));
        }
        for (pattern, schema) in keywords.entries("patternProperties") {
            let pattern = self.graph.patterns.add_for_properties(pattern);
            rules.pattern_properties.push((pattern, self.enqueue(schema)));
        }
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for (name, dependency) in keywords.entries(keyword) {
                let is_list = keyword == "dependencies" && dependency.as_array().is_some();
                if is_list || keyword == "dependentRequired" {
                    let needed = keywords.rule(names(dependency)).unwrap_or_default();
                    rules.dependent_required.insert(name.clone(), needed);
                } else {
                    rules
                        .dependent_schemas
                        .insert(name.clone(), self.enqueue(dependency));
                }
            }
        }
        rules.dependent_required.retain(|_, names| !names.is_empty());
        rules
    }

    fn rest(&mut self, keywords: &Keywords<'a>, additional: &str, unevaluated: &str) -> RestRules {
        self.graph.has_unevaluated |= keywords.has_any(&[unevaluated]);
        RestRules {
            additional: self.subschema(keywords, additional),
            unevaluated: self.subschema(keywords, unevaluated),
        }
    }
}

fn combination(criterion: Criterion, is_implicit: bool, mut distinct: Vec<(u64, NodeId)>) -> Kind {
    let branches = distinct.iter().map(|(_, branch)| *branch).collect();
    let mut seen = BTreeSet::new();
    distinct.retain(|(digest, _)| seen.insert(*digest));
    Kind::Combination(Combination {
        criterion,
        is_implicit,
        branches,
        distinct,
    })
}

/// Since draft 2019-09, the limit that `contains` implies counts in comparisons.
fn contains_limits(keywords: &Keywords<'_>) -> Vec<Limit> {
    let mut limits = keywords.limits(&limits::CONTAINS, integer);
    if keywords.is_modern() && !keywords.has_any(&["minContains"]) {
        let [_, keyword] = &limits::CONTAINS;
        limits.extend(Number::parse("1").map(|number| Limit {
            keyword,
            number,
            is_exclusive: false,
        }));
    }
    limits
}
