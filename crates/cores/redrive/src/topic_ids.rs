//! Recognizes a topic that a mirror has copied, although the copy has another id.

use strom_config::split_topic_ids;
use uuid::Uuid;

/// The id of a topic, and those that its records had in other clusters (`strom.former.topic.ids`).
///
/// A mirror's source does not know the id of its copy. So letters and checkpoints also store the former ids, by which
/// the source recognizes them when they are copied back.
#[derive(Clone, Debug, Default)]
pub struct TopicIds {
    pub current: Uuid,
    pub former: Vec<Uuid>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TopicRelation {
    Same,
    /// The topics have the same records at the same offsets. After a failover, that holds only up to some offset.
    Mirrored,
    Unrelated,
}

impl TopicIds {
    /// `former` is a list with commas. Invalid entries are left out.
    pub fn new(current: Uuid, former: &str) -> Self {
        let former = split_topic_ids(former);
        TopicIds {
            current,
            former: former.filter_map(|id| Uuid::try_parse(id).ok()).collect(),
        }
    }

    /// `None` if `current` is not an id.
    pub fn parse(current: &str, former: &str) -> Option<Self> {
        Some(TopicIds::new(Uuid::try_parse(current).ok()?, former))
    }

    /// The former ids as a list with commas.
    pub fn former_list(&self) -> String {
        Vec::from_iter(self.former.iter().map(Uuid::to_string)).join(",")
    }

    pub(crate) fn relation(&self, other: &TopicIds) -> TopicRelation {
        if self.current == other.current {
            TopicRelation::Same
        } else if self.all().any(|own| other.all().any(|id| id == own)) {
            TopicRelation::Mirrored
        } else {
            TopicRelation::Unrelated
        }
    }

    fn all(&self) -> impl Iterator<Item = &Uuid> {
        self.former.iter().chain([&self.current])
    }

    #[cfg(test)]
    pub(crate) fn of(current: u128, former: &[u128]) -> Self {
        TopicIds {
            current: Uuid::from_u128(current),
            former: former.iter().copied().map(Uuid::from_u128).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_are_mirrored_if_they_share_any_id() {
        let copy = TopicIds::of(2, &[1, 7]);
        let copy = TopicIds::new(copy.current, &format!("{},nonsense", copy.former_list()));
        for (other, expected) in [
            (TopicIds::of(2, &[]), TopicRelation::Same),
            (TopicIds::of(1, &[]), TopicRelation::Mirrored),
            (TopicIds::of(3, &[7]), TopicRelation::Mirrored),
            (TopicIds::of(3, &[4]), TopicRelation::Unrelated),
        ] {
            assert_eq!(
                (copy.relation(&other), other.relation(&copy)),
                (expected, expected)
            );
        }
    }
}
