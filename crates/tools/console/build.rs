//! Generates a list of the files in `web/`, which the console embeds. It joins the JavaScript modules into one script,
//! because a browser needs several times as long to load them one by one.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};
use std::{env, fs, io};

const MAIN: &str = "js/main.js";

fn main() -> io::Result<()> {
    let web = Path::new(env!("CARGO_MANIFEST_DIR")).join("web");
    println!("cargo:rerun-if-changed={}", web.display());
    let out = env::var_os("OUT_DIR").map(PathBuf::from);
    let out = out.ok_or(io::ErrorKind::NotFound)?;
    let mut files = Vec::new();
    collect(&web, &mut files)?;
    files.retain(|path| path.extension().is_none_or(|extension| extension != "js"));
    files.sort();
    let mut rows: Vec<(String, PathBuf)> = files
        .into_iter()
        .map(|path| {
            let name = path.strip_prefix(&web).unwrap_or(&path).display().to_string();
            (name, path)
        })
        .collect();
    let mut script = Script {
        web: &web,
        added: BTreeSet::new(),
        text: "const $modules = {};\n".to_owned(),
    };
    script.add(Path::new(MAIN))?;
    fs::write(out.join("main.js"), script.text)?;
    rows.push((MAIN.to_owned(), out.join("main.js")));
    let rows = rows.iter();
    let rows = rows.map(|(name, path)| format!("    ({name:?}, include_bytes!({path:?})),\n"));
    let list = format!("&[\n{}]\n", rows.collect::<String>());
    fs::write(out.join("files.rs"), list)
}

fn collect(folder: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let hidden = path
            .file_name()
            .is_some_and(|name| name.to_string_lossy().starts_with('.'));
        if hidden {
            continue;
        }
        if path.is_dir() {
            collect(&path, files)?;
        } else {
            files.push(path);
        }
    }
    Ok(())
}

/// A script that contains several modules. Each one is a function, which returns its exports.
struct Script<'a> {
    web: &'a Path,
    added: BTreeSet<PathBuf>,
    text: String,
}

impl Script<'_> {
    /// Adds a module after those that it imports.
    fn add(&mut self, module: &Path) -> io::Result<()> {
        let begin = format!("$modules[{module:?}] = ");
        if !self.added.insert(module.to_owned()) {
            return match self.text.contains(&begin) {
                true => Ok(()),
                false => Err(io::Error::other(format!("{} imports itself", module.display()))),
            };
        }
        let source = fs::read_to_string(self.web.join(module))?;
        let unsupported = |line: &str| io::Error::other(format!("{}: unsupported: {line}", module.display()));
        let (mut body, mut exports) = (String::new(), Vec::new());
        let mut lines = source.lines();
        while let Some(line) = lines.next() {
            if line.starts_with("import ") {
                let mut statement = line.to_owned();
                while !statement.ends_with(';') {
                    statement.push_str(lines.next().ok_or_else(|| unsupported(line))?);
                }
                let (names, path) = import(&statement).ok_or_else(|| unsupported(line))?;
                let imported = resolve(module, path);
                self.add(&imported)?;
                body.push_str(&format!("const {{ {names} }} = $modules[{imported:?}];\n"));
            } else if let Some(declaration) = line.strip_prefix("export ") {
                exports.push(declared(declaration).ok_or_else(|| unsupported(line))?);
                body.push_str(&format!("{declaration}\n"));
            } else {
                body.push_str(&format!("{line}\n"));
            }
        }
        let exports = exports.join(", ");
        self.text.push_str(&format!(
            "{begin}(() => {{\n{body}return {{ {exports} }};\n}})();\n"
        ));
        Ok(())
    }
}

/// The names and the path of `import { a, b as c } from "./path.js";`, with the names in the syntax of a declaration.
fn import(statement: &str) -> Option<(String, &str)> {
    let (names, from) = statement.strip_prefix("import {")?.split_once('}')?;
    let path = from.strip_prefix(" from \"")?.strip_suffix("\";")?;
    Some((names.trim().replace(" as ", ": "), path))
}

/// The name in a declaration. Variables are not supported, because other modules would not see their changes.
fn declared(declaration: &str) -> Option<&str> {
    let kinds = ["const ", "function ", "async function ", "class "];
    let rest = kinds.iter().find_map(|kind| declaration.strip_prefix(kind))?;
    rest.split(|letter: char| !letter.is_alphanumeric() && letter != '_')
        .next()
        .filter(|name| !name.is_empty())
}

/// The path of an imported module, relative to `web/`.
fn resolve(importer: &Path, path: &str) -> PathBuf {
    let mut resolved = importer.parent().unwrap_or(Path::new("")).to_owned();
    for component in Path::new(path).components() {
        match component {
            Component::ParentDir => drop(resolved.pop()),
            Component::Normal(name) => resolved.push(name),
            _ => {}
        }
    }
    resolved
}
