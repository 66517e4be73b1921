//! Ids of brokers and controllers on the command line: `3`, `3-5`, or `3-` for all ids from 3.

use std::collections::BTreeSet;
use std::str::FromStr;

use crate::exit::Error;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NodeIds {
    first: i32,
    /// `None` if the range is open.
    last: Option<i32>,
}

impl FromStr for NodeIds {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let id = |text: &str| text.parse().ok().filter(|id| *id >= 0);
        let read = || match text.split_once('-') {
            None => id(text).map(|id| (id, Some(id))),
            Some((first, "")) => Some((id(first)?, None)),
            Some((first, last)) => Some((id(first)?, Some(id(last)?))),
        };
        read()
            .filter(|(first, last)| last.is_none_or(|last| *first <= last))
            .map(|(first, last)| Self { first, last })
            .ok_or_else(|| format!("{text:?}: expected an id, or a range such as 3-5 or 3-"))
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Nodes {
    Brokers,
    Controllers,
}

/// The known nodes that the ids and ranges select. A single id must exist.
pub(crate) fn resolve(
    named: &[NodeIds],
    known: &BTreeSet<i32>,
    nodes: Nodes,
) -> Result<BTreeSet<i32>, Error> {
    let mut found = BTreeSet::new();
    for ids in named {
        if ids.last == Some(ids.first) && !known.contains(&ids.first) {
            let (error, hint) = match nodes {
                Nodes::Brokers => (
                    format!("the cluster has no broker {}", ids.first),
                    "`strom broker list` shows the brokers",
                ),
                Nodes::Controllers => (
                    format!("the quorum has no controller {}", ids.first),
                    "`strom quorum status` shows the controllers",
                ),
            };
            return Err(Error::failed(error, hint));
        }
        found.extend(known.range(ids.first..=ids.last.unwrap_or(i32::MAX)));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_and_ranges_are_read() {
        let known = BTreeSet::from([0, 1, 2, 5, 7]);
        let find = |text: &str| {
            let named: Vec<NodeIds> = text.split(',').map(|ids| ids.parse().unwrap()).collect();
            resolve(&named, &known, Nodes::Brokers)
                .map(|found| found.into_iter().collect::<Vec<i32>>())
                .ok()
        };
        assert_eq!(find("1"), Some(vec![1]));
        assert_eq!(find("1,5-"), Some(vec![1, 5, 7]));
        assert_eq!(find("2-6"), Some(vec![2, 5]));
        assert_eq!(find("8-"), Some(vec![]));
        assert_eq!(find("3"), None);
        for bad in ["", "-", "-1", "x", "5-3", "1-2-3"] {
            assert!(bad.parse::<NodeIds>().is_err(), "{bad:?}");
        }
    }
}
