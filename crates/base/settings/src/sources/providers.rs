//! Replaces `${provider:path:key}` in values, like Kafka's configuration providers for environment variables and files.

use std::path::Path;

use strom_config::{Verdict, decode_marked, judge, parse_properties};

use super::Assignment;

const PROVIDERS: &str = "config.providers";

/// Replaces the variables in all values. A variable without a value is a mistake.
pub(super) fn fill_in(all: &mut [Assignment], env: &[(String, String)]) {
    let providers = Providers::new(all, env);
    if providers.classes.is_empty() {
        return;
    }
    for assignment in all.iter_mut().filter(|one| one.value.contains("${")) {
        match providers.expand(&assignment.value) {
            Err(problem) => assignment.verdict = Verdict::Wrong(format!("{}: {problem}", assignment.key)),
            Ok(value) if value == assignment.value => {}
            Ok(value) => {
                // An unknown key keeps its verdict.
                let verdict = judge(&assignment.key, &value);
                if !matches!(verdict, Verdict::Unknown(_)) {
                    assignment.verdict = verdict;
                }
                assignment.value = value;
            }
        }
    }
}

struct Providers<'a> {
    /// The name and class of each enabled provider.
    classes: Vec<(String, String)>,
    env: &'a [(String, String)],
}

impl<'a> Providers<'a> {
    fn new(all: &[Assignment], env: &'a [(String, String)]) -> Self {
        let last = |key: &str| {
            let found = all.iter().rev().find(|one| one.key == key);
            found.map_or("", |one| one.value.as_str())
        };
        let names = last(PROVIDERS).split(',').map(str::trim);
        let named = names.filter(|name| !name.is_empty()).map(|name| {
            let class = last(&format!("{PROVIDERS}.{name}.class"));
            (name.to_owned(), class.to_owned())
        });
        Providers {
            classes: named.collect(),
            env,
        }
    }

    /// Variables of providers that are not enabled are not replaced, like in Kafka.
    fn expand(&self, value: &str) -> Result<String, String> {
        let (mut expanded, mut rest) = (String::new(), value);
        while let Some((before, after)) = rest.split_once("${") {
            expanded.push_str(before);
            let found = after.split_once('}').and_then(|(variable, after)| {
                let (name, what) = variable.split_once(':')?;
                let (_, class) = self.classes.iter().find(|(known, _)| known == name)?;
                Some((class, what, after))
            });
            rest = match found {
                Some((class, what, after)) => {
                    expanded.push_str(&self.fetch(class, what)?);
                    after
                }
                None => {
                    expanded.push_str("${");
                    after
                }
            };
        }
        Ok(expanded + rest)
    }

    fn fetch(&self, class: &str, what: &str) -> Result<String, String> {
        let (path, key) = what.rsplit_once(':').unwrap_or(("", what));
        match class.rsplit('.').next() {
            Some("EnvVarConfigProvider") => {
                let variable = self.env.iter().find(|(name, _)| name == key);
                let value = variable.map(|(_, value)| value.clone());
                value.ok_or_else(|| format!("there is no environment variable {key}"))
            }
            Some("FileConfigProvider") => {
                let entries =
                    parse_properties(&read(Path::new(path))?).map_err(|error| format!("{path}: {error}"))?;
                let found = entries.into_iter().rev().find(|(name, _)| name == key);
                found
                    .map(|(_, value)| value)
                    .ok_or_else(|| format!("{path} has no {key}"))
            }
            Some("DirectoryConfigProvider") => {
                let secret = read(&Path::new(path).join(key))?;
                // A secret can be random bytes. Reading them as ISO-8859-1 would change existing secrets.
                let text = decode_marked(&secret).unwrap_or_else(|| String::from_utf8_lossy(&secret));
                Ok(text.trim_end().to_owned())
            }
            _ => Err(format!(
                "the provider {class:?} is not supported; use EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider"
            )),
        }
    }
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_is_no_part_of_a_secret() {
        let folder = tempfile::tempdir().unwrap();
        let variable = format!("{}:secret", folder.path().display());
        for (bytes, secret) in [
            (&b"\xef\xbb\xbfab\n"[..], "ab"),
            (b"\xff\xfea\0b\0", "ab"),
            (b"a\0\xfc", "a\0\u{fffd}"),
        ] {
            std::fs::write(folder.path().join("secret"), bytes).unwrap();
            let fetched = Providers::new(&[], &[]).fetch("DirectoryConfigProvider", &variable);
            assert_eq!(fetched.unwrap(), secret);
        }
    }
}
