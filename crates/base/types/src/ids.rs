//! Ids of nodes, brokers, topics, partitions and producers.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use uuid::Uuid;

/// Formats an id as Kafka does (`org.apache.kafka.common.Uuid`): 22 characters in URL-safe base64.
pub fn kafka_uuid(id: Uuid) -> String {
    URL_SAFE_NO_PAD.encode(id)
}

/// Declares a transparent integer newtype with the usual derives, `get`, and `Display`.
macro_rules! integer_id {
    ($(#[$doc:meta])* $name:ident($int:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub struct $name(pub $int);

        impl $name {
            pub const fn get(self) -> $int {
                self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}
pub(crate) use integer_id;

integer_id! {
    /// The `node.id` of a process with any role.
    NodeId(i32)
}
integer_id! {
    /// The broker id that Kafka clients see. Ids of real brokers are not negative.
    BrokerId(i32)
}
integer_id! {
    /// Id of an idempotent or transactional producer; `-1` on the wire means "none".
    ProducerId(i64)
}
integer_id! {
    /// Epoch of a [`ProducerId`]; `-1` on the wire means "none".
    ProducerEpoch(i16)
}

integer_id! {
    /// The index of a log directory within its broker. Most brokers have only directory 0.
    DirectoryIndex(u16)
}

impl DirectoryIndex {
    pub const FIRST: DirectoryIndex = DirectoryIndex(0);
    /// The directory of a new replica is not chosen yet. This value is never stored.
    pub const UNPLACED: DirectoryIndex = DirectoryIndex(u16::MAX);
}

/// The id of a topic (KIP-516). A topic that is deleted and created again gets a new id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicId(pub Uuid);

impl TopicId {
    /// Kafka's "no topic id" on the wire.
    pub const ZERO: TopicId = TopicId(Uuid::nil());

    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        TopicId(Uuid::from_bytes(bytes))
    }

    pub const fn as_bytes(&self) -> &[u8; 16] {
        self.0.as_bytes()
    }

    /// Reads an id from an internal message. Returns `None` unless there are exactly 16 bytes.
    pub fn from_slice(bytes: &[u8]) -> Option<Self> {
        Uuid::from_slice(bytes).ok().map(TopicId)
    }

    pub const fn is_zero(&self) -> bool {
        self.0.is_nil()
    }
}

impl fmt::Display for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A partition by topic id, like Kafka's class of the same name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TopicIdPartition {
    pub topic_id: TopicId,
    pub partition: i32,
}

impl TopicIdPartition {
    pub const fn new(topic_id: TopicId, partition: i32) -> Self {
        TopicIdPartition { topic_id, partition }
    }
}

/// `<topic id>-<partition>`, which is also the name of the partition's directory on disk.
impl fmt::Display for TopicIdPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic_id, self.partition)
    }
}

impl FromStr for TopicIdPartition {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (id, partition) = text.rsplit_once('-').ok_or(())?;
        let topic_id = TopicId(Uuid::try_parse(id).map_err(|_| ())?);
        let partition: i32 = partition.parse().map_err(|_| ())?;
        if partition < 0 {
            return Err(());
        }
        Ok(TopicIdPartition { topic_id, partition })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_formatted_as_in_kafka() {
        assert_eq!(kafka_uuid(Uuid::nil()), "AAAAAAAAAAAAAAAAAAAAAA");
        assert_eq!(kafka_uuid(Uuid::from_bytes([0xff; 16])), "_____________________w");
    }

    #[test]
    fn a_directory_name_reads_back() {
        let key = TopicIdPartition::new(TopicId(Uuid::from_u128(7)), 12);
        assert_eq!(key.to_string().parse(), Ok(key));
        for bad in [
            "",
            "x-1",
            "00000000-0000-0000-0000-000000000007",
            "00000000-0000-0000-0000-000000000007--1",
        ] {
            assert_eq!(bad.parse::<TopicIdPartition>(), Err(()), "{bad}");
        }
    }
}
