//! Reads the users that the start scripts of Kafka's images take from environment variables.

use strom_config::Verdict;

use super::Assignment;
use super::env::secret_in;

const USERS: &str = "KAFKA_CLIENT_USERS";
const PASSWORDS: &str = "KAFKA_CLIENT_PASSWORDS";
const JVM_OPTIONS: &str = "KAFKA_OPTS";
/// The suffix of a variable whose value is in a file.
const IN_FILE: &str = "_FILE";
/// The JVM option with the name of the JAAS file.
const JAAS_FILE: &str = "-Djava.security.auth.login.config=";

pub(super) fn is_user_variable(variable: &str) -> bool {
    let name = variable.strip_suffix(IN_FILE).unwrap_or(variable);
    [USERS, PASSWORDS, JVM_OPTIONS].contains(&name)
}

/// Returns the equivalent configuration keys.
pub(super) fn assignments(env: &[(String, String)]) -> Vec<Assignment> {
    let assignment = |key: &str, value: String, variable: &str| {
        Assignment::of_strom(key.to_owned(), value, format!("environment variable {variable}"))
    };
    let file = given(env, JVM_OPTIONS).and_then(|options| match options {
        Ok(options) => jaas_file(&options).map(|path| assignment("strom.jaas.file", path, JVM_OPTIONS)),
        Err(mistake) => Some(mistake),
    });
    let users = given(env, USERS).zip(given(env, PASSWORDS));
    let users = users.map(|(users, passwords)| match (users, passwords) {
        (Ok(users), Ok(passwords)) => assignment("sasl.jaas.config", jaas(&users, &passwords), USERS),
        (Err(mistake), _) | (_, Err(mistake)) => mistake,
    });
    file.into_iter().chain(users).collect()
}

/// Returns the value of a variable or of the file that it names. The error contains the mistake.
fn given(env: &[(String, String)], name: &str) -> Option<Result<String, Assignment>> {
    let mut set = env.iter().filter(|(_, value)| !value.is_empty());
    set.find_map(|(variable, value)| {
        if variable == name {
            return Some(Ok(value.clone()));
        }
        let in_file = variable.strip_suffix(IN_FILE) == Some(name);
        in_file.then(|| {
            secret_in(value).map_err(|problem| Assignment {
                key: name.to_owned(),
                value: value.clone(),
                place: format!("environment variable {variable}"),
                verdict: Verdict::Wrong(problem),
            })
        })
    })
}

fn jaas_file(options: &str) -> Option<String> {
    let mut options = options.split_whitespace();
    let path = options.find_map(|option| option.strip_prefix(JAAS_FILE))?;
    Some(path.trim_matches(['"', '\'']).to_owned())
}

/// Both are lists of the same length, separated by commas or semicolons. The users can log in with every enabled
/// mechanism.
fn jaas(users: &str, passwords: &str) -> String {
    let items = |list: &str| -> Vec<String> {
        let items = list.split([',', ';']).map(str::trim);
        items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
    };
    let quoted = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"");
    let users = items(users).into_iter().zip(items(passwords));
    let options: String = users
        .map(|(user, password)| format!(" \"user_{}\"=\"{}\"", quoted(&user), quoted(&password)))
        .collect();
    let modules = ["plain.PlainLoginModule", "scram.ScramLoginModule"];
    let modules = modules.map(|class| format!("org.apache.kafka.common.security.{class} required{options};"));
    modules.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_read_from_variables_of_the_images() {
        let env = [
            (USERS, "alice, bob"),
            (PASSWORDS, "a\"b,c"),
            (
                JVM_OPTIONS,
                "-Xmx1g -Djava.security.auth.login.config=/etc/kafka/jaas.conf",
            ),
        ];
        let env = env.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let found = assignments(&env);
        let found: Vec<_> = found
            .iter()
            .map(|one| (one.key.as_str(), one.value.as_str()))
            .collect();
        assert_eq!(
            found,
            [
                ("strom.jaas.file", "/etc/kafka/jaas.conf"),
                (
                    "sasl.jaas.config",
                    "org.apache.kafka.common.security.plain.PlainLoginModule required \"user_alice\"=\"a\\\"b\" \
                     \"user_bob\"=\"c\"; \
                     org.apache.kafka.common.security.scram.ScramLoginModule required \"user_alice\"=\"a\\\"b\" \
                     \"user_bob\"=\"c\";"
                ),
            ]
        );
        assert!(assignments(&[]).is_empty());
    }
}
