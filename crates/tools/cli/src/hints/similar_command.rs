//! Suggests a command from another level of the command line, or one that other tools call by another name.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ContextValue};
use strom_config::nearest;

const SUGGESTIONS_MAX: usize = 3;

/// Commands that people try, most of them from rpk, and the commands that do this.
const SYNONYMS: [(&str, &str); 14] = [
    ("lag", "group list"),
    ("status", "cluster health"),
    ("registry", "schema"),
    ("cluster info", "broker list"),
    ("cluster metadata", "broker list"),
    ("cluster status", "cluster health"),
    ("group lag", "group describe"),
    ("group offset-delete", "group delete-offsets"),
    ("group reset-offsets", "group reset"),
    ("group seek", "group reset"),
    ("topic add-partitions", "topic alter"),
    ("topic alter-config", "topic alter"),
    ("topic trim-prefix", "topic delete-records"),
    ("broker decommission", "broker drain"),
];

/// Improves the suggestions in an error about an unknown subcommand. `words` is the command line that `root` has
/// rejected, with the name of the program.
pub fn with_similar_command(mut error: clap::Error, root: &Command, words: &[OsString]) -> clap::Error {
    let Some(ContextValue::String(wrong)) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };
    let mut before = words.iter().skip(1).take_while(|word| *word != wrong.as_str());
    let parent = before.find_map(|word| root.find_subcommand(word));
    let typed = parent.map_or_else(
        || wrong.clone(),
        |parent| format!("{} {wrong}", parent.get_name()),
    );
    let similar = match SYNONYMS.iter().find(|(synonym, _)| *synonym == typed) {
        Some((_, command)) => vec![(*command).to_owned()],
        None => on_other_level(root, parent, wrong),
    };
    if !similar.is_empty() {
        let lines = similar
            .iter()
            .map(|command| format!("{} {command}", root.get_name()));
        let lines = lines.take(SUGGESTIONS_MAX).collect();
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(lines));
    }
    error
}

/// Top-level commands if `wrong` follows a `parent`, and otherwise subcommands. There are none if a command on the level
/// of `wrong` is more similar, since clap suggests that one.
fn on_other_level(root: &Command, parent: Option<&Command>, wrong: &str) -> Vec<String> {
    let mut others: Vec<(&str, String)> = Vec::new();
    for top in visible_subcommands(root) {
        match parent {
            Some(_) => others.push((top, top.to_owned())),
            None => {
                let below = root
                    .find_subcommand(top)
                    .into_iter()
                    .flat_map(visible_subcommands);
                others.extend(below.map(|name| (name, format!("{top} {name}"))));
            }
        }
    }
    let own: Vec<&str> = visible_subcommands(parent.unwrap_or(root)).collect();
    let names = others.iter().map(|(name, _)| *name).chain(own.iter().copied());
    let similar = nearest(wrong, names).filter(|name| !own.contains(name));
    let matching = others.into_iter().filter(|(name, _)| Some(*name) == similar);
    matching.map(|(_, command)| command).collect()
}

fn visible_subcommands(command: &Command) -> impl Iterator<Item = &str> {
    let visible = command.get_subcommands().filter(|command| !command.is_hide_set());
    visible.map(Command::get_name)
}

#[cfg(test)]
mod tests {
    use clap::error::ErrorKind;

    use super::*;
    use crate::tests::parse_words;

    #[test]
    fn synonyms_are_no_commands_and_lead_to_commands() {
        let kind = |line: &str| parse_words(&format!("{line} --help")).unwrap_err().kind();
        for (synonym, command) in SYNONYMS {
            assert_eq!(kind(synonym), ErrorKind::InvalidSubcommand, "{synonym}");
            assert_eq!(kind(command), ErrorKind::DisplayHelp, "{command}");
        }
    }
}
