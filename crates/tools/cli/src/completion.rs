//! Completes the last word of a command line for a shell: commands, options, values, and names in the cluster.

mod line;

use std::time::Duration;

use clap::{ArgMatches, Args, Command, FromArgMatches};

use self::line::{Candidate, Line, Names, Offer, join_split_words};
use crate::args::ConnectionArgs;
use crate::exit::{Error, ExitCode};
use crate::hints::similar_name::{group_names, topic_names, user_names};
use crate::kafka::Client;
use crate::output::Output;
use crate::profiles::Profiles;

/// A person waits for the names.
const CLUSTER_TIMEOUT: Duration = Duration::from_millis(1000);

/// Prints the words that can replace the last one of `words`, each with a tab and an explanation. `command` describes
/// the whole command line. The exit code is 1 if the last word is a path, which the shell completes better.
pub(crate) async fn complete(mut command: Command, words: &[String], output: &mut Output) -> ExitCode {
    command.build();
    // Bash splits words at these characters, and replaces only the last piece.
    let (words, kept) = join_split_words(words);
    let candidates = match Line::read(&command, &words).offer() {
        Offer::Words(words) => words,
        Offer::Path => return ExitCode::Failed,
        Offer::Names {
            names,
            connection,
            prefix,
        } => {
            let names = names_of(names, &connection).await.unwrap_or_default();
            let candidate = |name| Candidate::new(format!("{prefix}{name}"), None);
            names.into_iter().map(candidate).collect()
        }
    };
    let typed = words.last().map_or("", String::as_str);
    let result = print(&candidates, typed, &kept, output);
    result.map_or(ExitCode::Failed, |()| ExitCode::Ok)
}

fn print(candidates: &[Candidate], typed: &str, kept: &str, output: &mut Output) -> Result<(), Error> {
    for candidate in candidates
        .iter()
        .filter(|candidate| candidate.word.starts_with(typed))
    {
        let word = candidate.word.strip_prefix(kept).unwrap_or(&candidate.word);
        output.raw(format!("{word}\t{}\n", candidate.about).as_bytes())?;
    }
    output.flush()
}

/// Asks the cluster, or `None` if it does not answer in time.
async fn names_of(names: Names, connection: &[String]) -> Option<Vec<String>> {
    if names == Names::Profiles {
        return Profiles::of_user()?.names().ok();
    }
    let client = client(connection)?;
    let asked = async {
        match names {
            Names::Topics => topic_names(&client).await,
            Names::Groups => group_names(&client).await,
            Names::Users => user_names(&client).await,
            Names::Profiles => None,
        }
    };
    let mut found = tokio::time::timeout(CLUSTER_TIMEOUT, asked).await.ok()??;
    // A line break would end the name. Such names cannot be completed.
    found.retain(|name| !name.contains(char::is_control));
    found.sort();
    Some(found)
}

/// A client for the cluster that the command line selects.
fn client(connection: &[String]) -> Option<Client> {
    let words = std::iter::once("strom").chain(connection.iter().map(String::as_str));
    let matches: ArgMatches = ConnectionArgs::augment_args(Command::new("strom"))
        .try_get_matches_from(words)
        .ok()?;
    let connect = ConnectionArgs::from_arg_matches(&matches).ok()?;
    Some(connect.client_within(CLUSTER_TIMEOUT))
}
