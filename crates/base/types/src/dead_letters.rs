//! How gateways report to tools that a share group cannot write to its dead-letter topic.

/// Kafka's protocol has no field for this. So DescribeShareGroupOffsets returns a partition without an error code,
/// whose error message is this text and the reason. Kafka's clients ignore such a message.
pub const DEAD_LETTER_FAILURE_PREFIX: &str = "Records wait for the dead-letter topic ";
