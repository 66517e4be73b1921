//! The texts and names that servers and tools share for the dead letters of share groups.

/// Kafka's protocol has no field for this. So DescribeShareGroupOffsets returns a partition without an error code,
/// whose error message is this text and the reason. Kafka's clients ignore such a message.
pub const DEAD_LETTER_FAILURE_PREFIX: &str = "Records wait for the dead-letter topic ";
/// The error message of such a partition if records wait, and no failure is known.
pub const DEAD_LETTERS_WAITING: &str = "Records wait for their dead letters";
/// Follows the name of a dead-letter topic in the name of the topic that stores which letters were sent back.
pub const REDRIVE_TOPIC_SUFFIX: &str = ".strom-redrive";
