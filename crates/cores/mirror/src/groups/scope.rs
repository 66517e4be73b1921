//! Decides which topics of a mirror a group depends on.

/// What a topic is to a mirror. A later variant demands more of the groups that read the topic.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TopicRole {
    /// The mirror does not copy it.
    Outside,
    /// An operator has given up the source.
    FailedOver,
    Promoted,
    Following,
    /// The mirror has not created it yet.
    Missing,
}

/// The largest role among each kind of topics. `None` if there is no such topic.
#[derive(Clone, Copy, Debug)]
pub struct GroupTopics {
    /// Topics in which the group has offsets here.
    pub here: Option<TopicRole>,
    /// Topics in which it has offsets, subscriptions or assignments at the source.
    pub source: Option<TopicRole>,
    /// All topics of the mirror.
    pub mirror: TopicRole,
}

/// The role that decides about a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GroupScope {
    pub role: TopicRole,
    /// Otherwise the group may use any topic of the mirror, as a Connect cluster does.
    pub is_known: bool,
    /// Otherwise its members here do not work on the source's records, or an operator has given up the source.
    pub is_mirrored_here: bool,
}

impl GroupTopics {
    /// `are_assigned` means that the assignments of the members at the source show all topics that they read.
    pub fn scope(self, members: usize, are_assigned: bool) -> GroupScope {
        let known = match self.here.max(self.source) {
            _ if are_assigned && self.source == Some(TopicRole::Outside) => self.source,
            Some(TopicRole::Outside) if members > 0 => None,
            role => role,
        };
        GroupScope {
            role: known.unwrap_or(self.mirror),
            is_known: known.is_some(),
            is_mirrored_here: self.here.unwrap_or(self.mirror).min(self.mirror) > TopicRole::FailedOver,
        }
    }
}
