//! Offers for command lines that end with the word being typed.

use clap::Parser;

use super::*;

/// A part of the command line of `strom`.
#[derive(Parser)]
#[command(name = "strom")]
struct Cli {
    #[command(subcommand)]
    verb: crate::Verb,
}

fn offer(line: &str) -> Offer {
    let mut command = <Cli as clap::CommandFactory>::command();
    command.build();
    let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
    Line::read(&command, &words).offer()
}

fn offered(line: &str) -> Vec<String> {
    let typed = line.rsplit(' ').next().unwrap();
    match offer(line) {
        Offer::Words(words) => words
            .into_iter()
            .map(|candidate| candidate.word)
            .filter(|word| word.starts_with(typed))
            .collect(),
        other => panic!("{line}: {other:?}"),
    }
}

#[test]
fn commands_options_and_values_are_offered() {
    for (line, expected) in [
        ("strom top", &["topic", "top"][..]),
        ("strom topic del", &["delete", "delete-records"]),
        ("strom consume --from-b", &["--from-beginning"]),
        ("strom topic list --output j", &["json"]),
        ("strom topic list --output=j", &["--output=json"]),
        ("strom topic -qo y", &["yaml"]),
        ("strom topic create or", &[]),
    ] {
        assert_eq!(offered(line), expected, "{line}");
    }
    assert!(matches!(
        offer("strom topic list --command-config x"),
        Offer::Path
    ));
}

#[test]
fn names_come_from_the_cluster_that_the_line_selects() {
    for (line, expected, before, options) in [
        ("strom topic delete or", Names::Topics, "", &[][..]),
        ("strom topic delete a b", Names::Topics, "", &[]),
        ("strom topic delete --topic a,b", Names::Topics, "a,", &[]),
        (
            "strom consume -b k:1 or",
            Names::Topics,
            "",
            &["--bootstrap-server=k:1"],
        ),
        (
            "strom --x topic rm --profile=prod ",
            Names::Topics,
            "",
            &["--profile=prod"],
        ),
        ("strom group reset b", Names::Groups, "", &[]),
        ("strom group reset --group=b", Names::Groups, "--group=", &[]),
        ("strom user remove ", Names::Users, "", &[]),
        ("strom topic list --profile ", Names::Profiles, "", &[]),
    ] {
        let Offer::Names {
            names,
            connection,
            prefix,
        } = offer(line)
        else {
            panic!("{line}: {:?}", offer(line));
        };
        assert_eq!((names, prefix.as_str()), (expected, before), "{line}");
        assert_eq!(connection, options, "{line}");
    }
}

#[test]
fn words_that_bash_has_split_are_joined() {
    let join = |line: &str| {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let (joined, kept) = join_split_words(&words);
        (joined.join(" "), kept)
    };
    for (split, joined, kept) in [
        ("strom -b k : 9092 topic li", "strom -b k:9092 topic li", ""),
        ("strom --output = j", "strom --output=j", "--output="),
        ("strom --output =", "strom --output=", "--output="),
        ("strom group rm a : b", "strom group rm a:b", "a:"),
    ] {
        assert_eq!(join(split), (joined.to_owned(), kept.to_owned()), "{split}");
    }
}
