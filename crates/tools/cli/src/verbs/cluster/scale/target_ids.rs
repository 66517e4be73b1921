//! The ids of the brokers or controllers that the cluster should have.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use crate::exit::Error;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TargetIds {
    first: i32,
    last: i32,
}

impl TargetIds {
    /// The `count` ids from `first`, or from the lowest present id. At least one of them must be present, because a
    /// wrong `first` would remove all nodes. `kind` is for the error.
    pub(super) fn new(
        count: i32,
        first: Option<i32>,
        present: &BTreeSet<i32>,
        kind: &str,
    ) -> Result<Self, Error> {
        let first = first.or_else(|| present.first().copied()).unwrap_or(0);
        let wanted = Self {
            first,
            last: first.saturating_add(count.saturating_sub(1)),
        };
        if present.is_empty() || present.range(wanted.ids()).next().is_some() {
            return Ok(wanted);
        }
        let ids: Vec<String> = present.iter().map(i32::to_string).collect();
        Err(Error::failed(
            format!(
                "none of the {kind}s {} to {} exists, only {}",
                wanted.first,
                wanted.last,
                ids.join(", ")
            ),
            format!("set the lowest id with --first-{kind}"),
        ))
    }

    pub(super) fn ids(self) -> RangeInclusive<i32> {
        self.first..=self.last
    }

    pub(super) fn stays(self, id: i32) -> bool {
        self.ids().contains(&id)
    }

    /// Ids below the first one belong to nodes that this command ignores.
    pub(super) fn is_removed(self, id: i32) -> bool {
        id > self.last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_ids_stay() {
        let present = BTreeSet::from([1, 2, 3, 4]);
        let wanted = TargetIds::new(3, None, &present, "broker").unwrap();
        assert_eq!(wanted.ids(), 1..=3);
        assert!(wanted.is_removed(4) && !wanted.is_removed(0) && !wanted.stays(0));
        assert_eq!(
            TargetIds::new(2, Some(0), &BTreeSet::new(), "broker")
                .unwrap()
                .ids(),
            0..=1
        );
        let error = TargetIds::new(3, Some(9000), &present, "controller").unwrap_err();
        assert_eq!(
            error.to_string(),
            "none of the controllers 9000 to 9002 exists, only 1, 2, 3, 4"
        );
    }
}
