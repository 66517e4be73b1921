//! A type has a limited number of lines in its methods, and in the functions that stand in for methods.

use std::collections::BTreeMap;

use syn::spanned::Spanned;
use syn::{FnArg, GenericArgument, ImplItem, Item, PathArguments, Signature, Type};

use crate::sources::{SourceFile, production, sources};

const TYPE_LINES_MAX: usize = 1500;

fn lines(code: &impl Spanned) -> usize {
    code.span().end().line - code.span().start().line + 1
}

/// The name of a type, also behind a reference or an `Arc`.
fn name_of(ty: &Type) -> Option<String> {
    let last = match ty {
        Type::Reference(reference) => return name_of(&reference.elem),
        Type::Path(path) => path.path.segments.last()?,
        _ => return None,
    };
    match &last.arguments {
        PathArguments::AngleBracketed(of) if last.ident == "Arc" => match of.args.first()? {
            GenericArgument::Type(inner) => name_of(inner),
            _ => None,
        },
        _ => Some(last.ident.to_string()),
    }
}

/// The types that a function takes by reference.
fn borrowed(signature: &Signature) -> Vec<String> {
    let names = signature.inputs.iter().filter_map(|input| match input {
        FnArg::Typed(input) if matches!(*input.ty, Type::Reference(_)) => name_of(&input.ty),
        _ => None,
    });
    let mut names: Vec<_> = names.collect();
    names.sort();
    names.dedup();
    names
}

/// The lines of each type, by crate and name: those of its `impl` blocks, and those of functions that take a reference
/// to it in its own module or below. Such a function is a method in everything but name. Functions elsewhere only use
/// the type's interface.
fn type_sizes(files: &[SourceFile]) -> BTreeMap<(String, String), usize> {
    let parse =
        |file: &SourceFile| syn::parse_file(production(&file.text)).expect("a source file that parses");
    let parsed: Vec<_> = files.iter().map(parse).collect();
    let items = || {
        let all = files.iter().zip(&parsed);
        all.flat_map(|(file, parsed)| parsed.items.iter().map(move |item| (file, item)))
    };
    let mut modules: BTreeMap<_, Vec<&[String]>> = BTreeMap::new();
    for (file, item) in items() {
        if let Item::Struct(defined) = item {
            let key = (file.krate.clone(), defined.ident.to_string());
            modules.entry(key).or_default().push(&file.module);
        }
    }
    let mut sizes = BTreeMap::new();
    for (file, item) in items() {
        let (own, functions) = match item {
            Item::Fn(function) => (None, vec![(&function.sig, lines(function))]),
            Item::Impl(block) => {
                let methods = block.items.iter().filter_map(|item| match item {
                    ImplItem::Fn(method) => Some((&method.sig, lines(method))),
                    _ => None,
                });
                (name_of(&block.self_ty), methods.collect())
            }
            _ => continue,
        };
        if let Some(own) = &own {
            *sizes.entry((file.krate.clone(), own.clone())).or_default() += lines(item);
        }
        for (signature, lines) in functions {
            for name in borrowed(signature)
                .into_iter()
                .filter(|name| Some(name) != own.as_ref())
            {
                let key = (file.krate.clone(), name);
                let mut homes = modules.get(&key).into_iter().flatten();
                if homes.any(|home| file.module.starts_with(home)) {
                    *sizes.entry(key).or_default() += lines;
                }
            }
        }
    }
    sizes
}

#[test]
fn types_are_small() {
    let mut sizes = type_sizes(&sources());
    sizes.retain(|_, lines| *lines > TYPE_LINES_MAX);
    assert!(
        sizes.is_empty(),
        "more than {TYPE_LINES_MAX} lines; extract a type that owns a part of the state: {sizes:#?}"
    );
}

#[test]
fn a_function_counts_towards_the_type_whose_fields_it_can_reach() {
    let file = |module: &str, text: &str| SourceFile {
        krate: "log".to_owned(),
        module: module.split('/').map(str::to_owned).collect(),
        path: module.into(),
        text: text.to_owned(),
    };
    let sizes = type_sizes(&[
        file(
            "log",
            "struct Log;\nimpl Log {\nfn same(&self, other: &Log) {}\n}",
        ),
        file("log/read", "fn read(log: &Log, other: &Log) {\n}"),
        file("log/scrub", "impl Scrub {\nfn next(log: &Arc<Log>) {}\n}"),
        file("dir", "fn write(log: &Log) {}"),
    ]);
    assert_eq!(sizes[&("log".to_owned(), "Log".to_owned())], 3 + 2 + 1);
}
