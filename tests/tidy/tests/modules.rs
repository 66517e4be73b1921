//! The top modules of a crate depend on each other in one direction only.

use std::collections::{BTreeMap, BTreeSet};

use crate::sources::{SourceFile, production, sources};

/// Crates whose modules may depend on each other in both directions, and why.
const CYCLIC: &[(&str, &str)] = &[];

type Names = BTreeSet<String>;

fn identifier(text: &str) -> String {
    text.trim_start()
        .chars()
        .take_while(|c| c.is_alphanumeric() || *c == '_')
        .collect()
}

/// The paths between the braces that `text` begins with, those of inner groups left out.
fn group(text: &str) -> Vec<String> {
    let (mut depth, mut names) = (0, vec![String::new()]);
    for c in text.chars() {
        match c {
            '{' => depth += 1,
            '}' if depth == 1 => break,
            '}' => depth -= 1,
            ',' if depth == 1 => names.push(String::new()),
            _ if depth == 1 => names.last_mut().expect("a name").push(c),
            _ => {}
        }
    }
    names
}

/// What follows each `prefix`, such as `a` and `b` for `crate::{a::Type, b}`.
fn named_after(code: &str, prefix: &str) -> Names {
    let paths = code
        .match_indices(prefix)
        .filter(|(at, _)| !code[..*at].ends_with(|c: char| c.is_alphanumeric() || c == '_'))
        .map(|(at, _)| &code[at + prefix.len()..]);
    let mut names: Names = paths
        .flat_map(|path| match path.starts_with('{') {
            true => group(path).iter().map(|name| identifier(name)).collect(),
            false => vec![identifier(path)],
        })
        .collect();
    names.remove("");
    names
}

fn without_comments(text: &str) -> String {
    let lines = production(text)
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    lines.collect::<Vec<_>>().join("\n")
}

/// The module that each item comes from that `lib.rs` exports under its own name.
fn reexports(lib: &str) -> BTreeMap<String, String> {
    let uses = lib.split("pub use ").chain(lib.split("pub(crate) use ")).skip(1);
    let mut modules = BTreeMap::new();
    for (module, items) in uses.filter_map(|line| line.split_once("::")) {
        let items = match items.starts_with('{') {
            true => group(items),
            false => items.split(';').take(1).map(str::to_owned).collect(),
        };
        for item in items {
            let name = item.rsplit([':', ' ']).find(|name| !name.trim().is_empty());
            modules.insert(name.unwrap_or_default().trim().to_owned(), identifier(module));
        }
    }
    modules
}

/// For each top module of the crate, those that it names.
fn dependencies(sources: &[SourceFile], krate: &str) -> BTreeMap<String, Names> {
    let mut needs: BTreeMap<String, Names> = BTreeMap::new();
    let mut exports = BTreeMap::new();
    let is_in_src = |file: &&SourceFile| file.krate == krate && file.path.iter().any(|part| part == "src");
    for file in sources.iter().filter(is_in_src) {
        let code = without_comments(&file.text);
        let Some(module) = file.module.first() else {
            continue;
        };
        if module == "lib" {
            exports = reexports(&code);
            continue;
        }
        let mut names = named_after(&code, "crate::");
        if file.module.len() == 1 {
            // An inner module's `super` is this one.
            let outer = code.lines().filter(|line| !line.starts_with("    "));
            names.extend(named_after(&outer.collect::<Vec<_>>().join("\n"), "super::"));
        }
        needs.entry(module.clone()).or_default().extend(names);
    }
    for (module, names) in &mut needs {
        *names = names
            .iter()
            .map(|name| exports.get(name).unwrap_or(name).clone())
            .filter(|name| name != module)
            .collect();
    }
    needs
}

/// All modules that `from` needs, also through others.
fn reachable(needs: &BTreeMap<String, Names>, from: &str) -> Names {
    let mut reached = Names::new();
    let mut next = vec![from.to_owned()];
    while let Some(module) = next.pop() {
        for name in needs.get(&module).into_iter().flatten() {
            if reached.insert(name.clone()) {
                next.push(name.clone());
            }
        }
    }
    reached
}

#[test]
fn modules_depend_on_each_other_in_one_direction() {
    let sources = sources();
    let crates: BTreeSet<&str> = sources.iter().map(|file| file.krate.as_str()).collect();
    let mut wrong = Vec::new();
    for krate in crates {
        let needs = dependencies(&sources, krate);
        let in_cycle: Names = needs
            .keys()
            .filter(|module| reachable(&needs, module).contains(*module))
            .cloned()
            .collect();
        let is_allowed = CYCLIC.iter().any(|(name, _)| *name == krate);
        assert!(
            !(is_allowed && in_cycle.is_empty()),
            "{krate} has no cycle any more: remove it from CYCLIC"
        );
        for module in in_cycle.iter().filter(|_| !is_allowed) {
            let knot: Vec<&String> = needs[module].intersection(&in_cycle).collect();
            wrong.push(format!("{krate}: {module} needs {knot:?}"));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}
