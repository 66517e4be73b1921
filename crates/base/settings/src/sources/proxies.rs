//! Reads the HTTP proxies from the JVM options in `KAFKA_OPTS`, or from `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.

use super::Assignment;

const JVM_OPTIONS: &str = "KAFKA_OPTS";
const EXCEPTIONS: &str = "strom.no.proxy";
/// The key, the scheme in the JVM's options, and the default port.
const PROXIES: [(&str, &str, &str); 2] = [
    ("strom.http.proxy", "http", "80"),
    ("strom.https.proxy", "https", "443"),
];
/// Connections to this machine never use a proxy, whatever `NO_PROXY` contains.
const THIS_MACHINE: &str = "localhost,127.*,::1";

/// Returns the equivalent configuration keys.
pub(super) fn assignments(env: &[(String, String)]) -> Vec<Assignment> {
    let of_jvm = of_jvm(env);
    if of_jvm.is_empty() {
        of_programs(env)
    } else {
        of_jvm
    }
}

fn assignment(key: &str, value: String, variable: &str) -> Assignment {
    Assignment::of_strom(key.to_owned(), value, format!("environment variable {variable}"))
}

fn of_jvm(env: &[(String, String)]) -> Vec<Assignment> {
    let options = env.iter().find(|(name, _)| name == JVM_OPTIONS);
    let options = options.map_or("", |(_, value)| value.as_str());
    let option = |name: &str| {
        let options = options
            .split_whitespace()
            .map(|option| option.trim_matches(['"', '\'']));
        let mut values =
            options.filter_map(|option| option.strip_prefix("-D")?.strip_prefix(name)?.strip_prefix('='));
        values.next_back().map(|value| value.trim_matches(['"', '\'']))
    };
    let proxies = PROXIES.iter().filter_map(|(key, scheme, port)| {
        let host = option(&format!("{scheme}.proxyHost")).filter(|host| !host.is_empty())?;
        let port = option(&format!("{scheme}.proxyPort")).unwrap_or(port);
        Some(assignment(key, format!("http://{host}:{port}"), JVM_OPTIONS))
    });
    let mut found: Vec<Assignment> = proxies.collect();
    // This JVM option applies to both schemes.
    let exceptions = option("http.nonProxyHosts").filter(|_| !found.is_empty());
    found.extend(exceptions.map(|hosts| assignment(EXCEPTIONS, hosts.replace('|', ","), JVM_OPTIONS)));
    found
}

fn of_programs(env: &[(String, String)]) -> Vec<Assignment> {
    // The lower-case names take precedence, like in curl.
    let variable = |name: &str| {
        let named = |name: String| {
            env.iter()
                .find(move |(known, value)| *known == name && !value.is_empty())
        };
        named(name.to_ascii_lowercase()).or_else(|| named(name.to_owned()))
    };
    let proxies = PROXIES.iter().filter_map(|(key, scheme, _)| {
        let (name, value) = variable(&format!("{}_PROXY", scheme.to_ascii_uppercase()))?;
        Some(assignment(key, value.clone(), name))
    });
    let mut found: Vec<Assignment> = proxies.collect();
    let exceptions = variable("NO_PROXY").filter(|_| !found.is_empty());
    found.extend(
        exceptions.map(|(name, hosts)| assignment(EXCEPTIONS, format!("{hosts},{THIS_MACHINE}"), name)),
    );
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(env: &[(&str, &str)]) -> Vec<(String, String)> {
        let env: Vec<_> = env
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        let found = assignments(&env).into_iter();
        found.map(|one| (one.key, one.value)).collect()
    }

    fn pairs(expected: &[(&str, &str)]) -> Vec<(String, String)> {
        expected
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect()
    }

    #[test]
    fn proxies_come_from_jvm_options_or_standard_variables() {
        let of_all = [
            ("HTTP_PROXY", "http://other:1"),
            ("https_proxy", "proxy:3128"),
            ("NO_PROXY", ".corp"),
        ];
        let options =
            "-Xmx1g -Dhttps.proxyHost=proxy \"-Dhttps.proxyPort=8080\" -Dhttp.nonProxyHosts=localhost|*.corp";
        let of_jvm = [
            ("strom.https.proxy", "http://proxy:8080"),
            ("strom.no.proxy", "localhost,*.corp"),
        ];
        assert_eq!(
            found(&[("KAFKA_OPTS", options), of_all[0], of_all[1]]),
            pairs(&of_jvm)
        );
        assert_eq!(
            found(&[("KAFKA_OPTS", "-Dhttp.proxyHost=proxy -Dhttp.nonProxyHosts=")]),
            pairs(&[("strom.http.proxy", "http://proxy:80"), ("strom.no.proxy", "")])
        );
        assert_eq!(
            found(&of_all),
            pairs(&[
                ("strom.http.proxy", "http://other:1"),
                ("strom.https.proxy", "proxy:3128"),
                ("strom.no.proxy", ".corp,localhost,127.*,::1"),
            ])
        );
        assert!(found(&[("NO_PROXY", "*"), ("KAFKA_OPTS", "-Xmx1g")]).is_empty());
    }
}
