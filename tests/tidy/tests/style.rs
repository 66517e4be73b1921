//! The style rules that a reader relies on: small files and functions, a sentence on top, no banned calls.

use std::collections::BTreeMap;

use syn::spanned::Spanned;
use syn::visit::{self, Visit};

use crate::sources::{production, sources};

const FILE_LINES_MAX: usize = 500;
const FUNCTION_LINES_MAX: usize = 70;
const LINE_CHARS_MAX: usize = 140;
/// Lines in all `impl` blocks of one type, wherever they are.
const TYPE_LINES_MAX: usize = 1500;

/// Calls with a better replacement, and the folders where they may stand.
const BANNED: &[(&str, &str, &[&str])] = &[
    (
        "Instant::now()",
        "pass strom_types::Mono in, or use strom_runtime's Clock",
        &[
            "runtime",
            "grpc-client",
            "kafka-client",
            "cli",
            "log",
            "raft-node",
            "gateway",
            "broker",
            "controller",
            "node",
            "strom",
            "testkit",
        ],
    ),
    // log: the age of what recovery finds is judged by the wall clock.
    (
        "SystemTime::now()",
        "use strom_runtime's Clock",
        &["runtime", "cli", "log"],
    ),
    (
        "parking_lot",
        "use strom_locks: a contended lock must not yield the processor",
        &["locks"],
    ),
    ("block_in_place", "use a thread of its own", &[]),
    ("process::exit", "return an error to main", &["strom", "runtime"]),
    (
        " println!",
        "log, or write to the output passed in",
        &["strom", "cli", "sim"],
    ),
    (
        " eprintln!",
        "log, or write to the output passed in",
        &["strom", "cli", "runtime", "sim"],
    ),
];

#[test]
fn files_are_small_and_open_with_a_sentence() {
    let mut wrong = Vec::new();
    for file in sources() {
        let lines = production(&file.text).lines().count();
        if lines > FILE_LINES_MAX {
            wrong.push(format!(
                "{}: {lines} lines, at most {FILE_LINES_MAX}",
                file.path.display()
            ));
        }
        if !file.text.starts_with("//! ") {
            wrong.push(format!("{}: no //! sentence on top", file.path.display()));
        }
        if let Some(line) = file
            .text
            .lines()
            .find(|l| l.chars().count() > LINE_CHARS_MAX && !l.contains('"'))
        {
            wrong.push(format!("{}: a line is too long: {line}", file.path.display()));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[derive(Default)]
struct LongFunctions {
    found: Vec<(String, usize)>,
}

impl LongFunctions {
    fn check(&mut self, name: &syn::Ident, span: proc_macro2::Span) {
        let lines = span.end().line - span.start().line + 1;
        if lines > FUNCTION_LINES_MAX {
            self.found.push((name.to_string(), lines));
        }
    }
}

impl<'a> Visit<'a> for LongFunctions {
    fn visit_item_fn(&mut self, item: &'a syn::ItemFn) {
        self.check(&item.sig.ident, item.block.span());
        visit::visit_item_fn(self, item);
    }

    fn visit_impl_item_fn(&mut self, item: &'a syn::ImplItemFn) {
        self.check(&item.sig.ident, item.block.span());
        visit::visit_impl_item_fn(self, item);
    }
}

#[test]
fn functions_are_short() {
    let mut wrong = Vec::new();
    for file in sources() {
        let parsed = syn::parse_file(production(&file.text)).expect("a source file that parses");
        let mut long = LongFunctions::default();
        long.visit_file(&parsed);
        for (name, lines) in long.found {
            wrong.push(format!(
                "{}: {name} has {lines} lines, at most {FUNCTION_LINES_MAX}",
                file.path.display()
            ));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// The types that `impl` blocks belong to, with the lines of each block.
#[derive(Default)]
struct ImplBlocks(Vec<(String, usize)>);

impl<'a> Visit<'a> for ImplBlocks {
    fn visit_item_impl(&mut self, item: &'a syn::ItemImpl) {
        if let syn::Type::Path(path) = &*item.self_ty
            && let Some(name) = path.path.segments.last()
        {
            let lines = item.span().end().line - item.span().start().line + 1;
            self.0.push((name.ident.to_string(), lines));
        }
        visit::visit_item_impl(self, item);
    }
}

#[test]
fn types_are_small() {
    let mut types: BTreeMap<(String, String), usize> = BTreeMap::new();
    for file in sources() {
        let parsed = syn::parse_file(production(&file.text)).expect("a source file that parses");
        let mut blocks = ImplBlocks::default();
        blocks.visit_file(&parsed);
        for (name, lines) in blocks.0 {
            *types.entry((file.krate.clone(), name)).or_default() += lines;
        }
    }
    types.retain(|_, lines| *lines > TYPE_LINES_MAX);
    assert!(
        types.is_empty(),
        "more than {TYPE_LINES_MAX} lines in `impl` blocks: {types:#?}"
    );
}

#[test]
fn banned_calls_have_their_replacements() {
    let mut wrong = Vec::new();
    for file in sources() {
        for (call, instead, allowed) in BANNED {
            if production(&file.text).contains(call) && !allowed.contains(&file.krate.as_str()) {
                wrong.push(format!("{}: {call}: {instead}", file.path.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn names_say_what_they_hold() {
    for file in sources() {
        for name in [
            "utils", "util", "common", "helpers", "helper", "manager", "impls", "misc",
        ] {
            assert_ne!(
                file.path.file_stem().and_then(|s| s.to_str()),
                Some(name),
                "{}",
                file.path.display()
            );
        }
    }
}
