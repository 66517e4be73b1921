//! The parameters in the query of a request.

use super::decode;
use crate::error::RegistryError;

#[derive(Clone, Debug)]
pub(crate) struct Query(Vec<(String, String)>);

impl Query {
    pub(super) fn parse(text: &str) -> Result<Self, RegistryError> {
        let text = text.replace('+', " ");
        let parse = |pair: &str| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            Ok((decode(name)?, decode(value)?))
        };
        text.split('&').map(parse).collect::<Result<_, _>>().map(Query)
    }

    pub(crate) fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        let pairs = self.0.iter().filter(move |(of, _)| of == name);
        pairs.map(|(_, value)| value.as_str())
    }

    pub(crate) fn get(&self, name: &'static str) -> Option<&str> {
        self.all(name).next()
    }

    pub(crate) fn flag(&self, name: &'static str) -> bool {
        self.get(name)
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Applies `offset` and `limit`.
    pub(crate) fn page<T>(&self, items: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
        let number = |name| self.get(name)?.parse::<usize>().ok().filter(|number| *number > 0);
        let following = items.into_iter().skip(number("offset").unwrap_or(0));
        following.take(number("limit").unwrap_or(usize::MAX))
    }
}
