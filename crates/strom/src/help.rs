//! The top-level help, which lists the commands under headings.

use clap::Command;

/// Headings and their commands. `broker` both manages brokers and runs one.
const SECTIONS: [(&str, &str); 6] = [
    (
        "Data:",
        "topic, produce, consume, group, txn, schema, connector, trash",
    ),
    (
        "Cluster:",
        "cluster, broker, config, apply, backup, mirror, quorum, features",
    ),
    (
        "Diagnostics:",
        "top, client, trace, log, healthcheck, support-bundle",
    ),
    ("Access:", "user, acl, quota"),
    (
        "Services:",
        "standalone, server, controller, broker, gateway, console, operator",
    ),
    ("Tools:", "profile, completion, bench, api-versions"),
];

const EXAMPLES: &str = "  strom standalone                 runs a node on this machine
  strom topic create orders
  echo hello | strom produce orders
  strom consume orders --from-beginning
  strom group list                 shows the lag of consumer groups
  strom cluster doctor             finds problems, and explains what to do";

const MORE_IN_SHORT_HELP: &str =
    "`strom --help` describes the commands, and `strom COMMAND --help` their options.";
const MORE_IN_LONG_HELP: &str =
    "`strom COMMAND --help` shows the options of a command. `strom --version` prints
the version.";

/// Replaces clap's list of commands, which cannot have headings. The short help has only names, so it fits on a screen.
pub(crate) fn with_headings(root: Command) -> Command {
    let style = *root.get_styles().get_header();
    let (mut short, mut long) = (String::new(), String::new());
    for (heading, names) in SECTIONS {
        // clap miscounts the width of lines if a style ends in the middle of one.
        short += &format!("{heading:13}{names}\n");
        long += &format!("{style}{heading}{style:#}\n{}\n\n", descriptions(&root, names));
    }
    let examples = format!("{style}Examples:{style:#}\n{EXAMPLES}");
    root.help_template("{about-with-newline}\n{usage-heading} {usage}{after-help}")
        .after_help(format!("{short}\n{examples}\n\n{MORE_IN_SHORT_HELP}"))
        .after_long_help(format!("{long}{examples}\n\n{MORE_IN_LONG_HELP}"))
}

/// These commands with their descriptions, which clap aligns and wraps.
fn descriptions(root: &Command, names: &'static str) -> String {
    let commands = names.split(", ").filter_map(|name| {
        let about = root.find_subcommand(name)?.get_about()?;
        Some(Command::new(name).about(about.clone()))
    });
    let mut section = Command::new("section")
        .subcommands(commands)
        .disable_help_subcommand(true)
        .help_template("{subcommands}");
    section.render_help().ansi().to_string().trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::CommandFactory;

    use super::*;
    use crate::args::Arguments;

    #[test]
    fn every_command_is_under_a_heading() {
        let root = Arguments::command();
        let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
        let listed = SECTIONS.iter().flat_map(|(_, names)| names.split(", "));
        assert_eq!(
            listed.collect::<BTreeSet<_>>(),
            visible.map(Command::get_name).collect::<BTreeSet<_>>()
        );
    }
}
