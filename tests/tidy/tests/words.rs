//! Words that a reader stumbles over, in comments, docs and the names of types.

use std::fs;
use std::path::Path;

use syn::visit::{self, Visit};

use crate::sources::{files, project_files};

/// Phrases that must not appear in prose, and what to write.
const PHRASES: &[(&str, &str)] = &[
    ("whoever", "name the client, process or caller"),
    ("those who", "name the clients, processes or callers"),
    ("who asks", "name the client or caller"),
    ("who_", "name the client or caller"),
    ("tells", "reports, returns, exposes, logs, shows"),
    ("told", "reported, returned, informed"),
    ("tell of", "report"),
    ("anew", "again"),
    ("for ever", "forever, or until what happens"),
    ("go on with", "continue, resume"),
    ("goes on with", "continues, resumes"),
    ("gone on with", "continued, resumed"),
    ("hung up on", "disconnected"),
    ("mend", "repair"),
    ("mended", "repaired"),
    ("stranger", "unknown or unauthenticated client"),
    ("strangers", "unknown or unauthenticated clients"),
];

/// One-word names of types that do not say what the type is.
const TYPE_NAMES: &[&str] = &[
    "Asking",
    "Becomes",
    "Catch",
    "Changer",
    "Current",
    "Deaf",
    "Done",
    "Found",
    "Held",
    "Incoming",
    "Kept",
    "Known",
    "Leap",
    "Leaving",
    "Life",
    "Look",
    "Make",
    "Material",
    "Matter",
    "Meaning",
    "Moving",
    "New",
    "Newest",
    "Nobody",
    "Nothing",
    "Only",
    "Others",
    "Overtaken",
    "Part",
    "Parts",
    "Piece",
    "Place",
    "Reach",
    "Room",
    "Seen",
    "Sees",
    "Sent",
    "Sharers",
    "Shown",
    "Since",
    "Stuck",
    "Survivor",
    "Theme",
    "To",
    "Told",
    "Unsent",
    "Unwritten",
    "Use",
    "Visitor",
    "Wanting",
    "Welcome",
    "What",
    "Who",
    "Words",
    "Written",
];
/// Past participles that do say it.
const PARTICIPLES_ALLOWED: &[&str] = &["Cached", "Shared"];

fn has_ending(path: &Path, endings: &[&str]) -> bool {
    path.extension()
        .is_some_and(|own| endings.iter().any(|ending| own == *ending))
}

/// What people read of a line: the comment and the texts of source code, all of a document.
fn prose<'a>(path: &Path, line: &'a str) -> &'a str {
    let is_code = has_ending(path, &["rs"]);
    let begins = [line.find("//"), line.find('"'), line.find("fn ")];
    match begins.into_iter().flatten().min() {
        Some(begin) => &line[begin..],
        None if is_code => "",
        None => line,
    }
}

fn contains_phrase(line: &str, phrase: &str) -> bool {
    let line = line.to_lowercase();
    let is_letter = |c: Option<char>| c.is_some_and(char::is_alphanumeric);
    line.match_indices(phrase).any(|(at, _)| {
        let (before, rest) = line.split_at(at);
        let after = &rest[phrase.len()..];
        !is_letter(before.chars().next_back()) && (phrase.ends_with('_') || !is_letter(after.chars().next()))
    })
}

#[test]
fn prose_uses_plain_words() {
    let mut paths = project_files();
    paths.retain(|path| has_ending(path, &["rs", "md", "tsv", "proto", "yaml", "txt"]));
    paths.retain(|path| !path.ends_with(file!()));
    let mut wrong = Vec::new();
    for path in paths {
        let text = fs::read_to_string(&path).expect("a text file");
        for (number, line) in text.lines().enumerate() {
            for (phrase, instead) in PHRASES {
                if contains_phrase(prose(&path, line), phrase) {
                    wrong.push(format!(
                        "{}:{}: \"{phrase}\": write {instead}",
                        path.display(),
                        number + 1
                    ));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[derive(Default)]
struct VagueTypes(Vec<String>);

impl VagueTypes {
    fn check(&mut self, name: &syn::Ident) {
        let name = name.to_string();
        let is_one_word = name.chars().skip(1).all(char::is_lowercase);
        let is_participle = name.ends_with("ed") && !PARTICIPLES_ALLOWED.contains(&name.as_str());
        if is_one_word && (is_participle || TYPE_NAMES.contains(&name.as_str())) {
            self.0.push(name);
        }
    }
}

impl<'a> Visit<'a> for VagueTypes {
    fn visit_item_struct(&mut self, item: &'a syn::ItemStruct) {
        self.check(&item.ident);
        visit::visit_item_struct(self, item);
    }

    fn visit_item_enum(&mut self, item: &'a syn::ItemEnum) {
        self.check(&item.ident);
        visit::visit_item_enum(self, item);
    }

    fn visit_item_trait(&mut self, item: &'a syn::ItemTrait) {
        self.check(&item.ident);
        visit::visit_item_trait(self, item);
    }

    fn visit_item_type(&mut self, item: &'a syn::ItemType) {
        self.check(&item.ident);
        visit::visit_item_type(self, item);
    }
}

#[test]
fn types_are_named_for_what_they_are() {
    let mut paths = files("crates");
    paths.retain(|path| has_ending(path, &["rs"]));
    let mut wrong = Vec::new();
    for path in paths {
        let text = fs::read_to_string(&path).expect("a source file");
        let mut vague = VagueTypes::default();
        vague.visit_file(&syn::parse_file(&text).expect("a source file that parses"));
        wrong.extend(vague.0.iter().map(|name| format!("{}: {name}", path.display())));
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}
