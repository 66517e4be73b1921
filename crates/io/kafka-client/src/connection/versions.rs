//! Chooses the version of each API to use with a server.

use std::collections::BTreeMap;

use strom_kafka_codec::messages::ApiVersionsResponse;
use strom_kafka_codec::{ApiKey, VersionRange};

/// The feature that gates changes in Strom's own formats and protocols.
pub const STROM_VERSION: &str = "strom.version";

/// The versions that this client supports. Leaves out versions that identify topics by id, which would need a lookup
/// for each reply, and versions for several groups at once.
pub fn supported_versions(key: ApiKey) -> VersionRange {
    let known = key.versions();
    let newest = match key {
        ApiKey::Produce | ApiKey::Fetch => 12,
        ApiKey::OffsetCommit => 9,
        ApiKey::OffsetFetch => 7,
        ApiKey::DeleteTopics | ApiKey::TxnOffsetCommit => 5,
        ApiKey::FindCoordinator => 3,
        _ => key.latest_stable(),
    };
    VersionRange {
        min: known.min,
        max: known.max.min(newest),
    }
}

/// The versions that a server supports, by API key.
#[derive(Clone, Debug, Default)]
pub struct ServedVersions(BTreeMap<i16, VersionRange>);

impl ServedVersions {
    pub fn of(response: &ApiVersionsResponse) -> Self {
        let ranges = response.api_keys.iter();
        Self(
            ranges
                .map(|api| {
                    (
                        api.api_key,
                        VersionRange {
                            min: api.min_version,
                            max: api.max_version,
                        },
                    )
                })
                .collect(),
        )
    }

    pub fn get(&self, key: i16) -> Option<VersionRange> {
        self.0.get(&key).copied()
    }

    pub fn iter(&self) -> impl Iterator<Item = (i16, VersionRange)> + '_ {
        self.0.iter().map(|(key, range)| (*key, *range))
    }

    /// The newest version that both sides support.
    pub fn choose(&self, key: ApiKey) -> Option<i16> {
        if key.is_own() {
            return Some(key.latest_stable());
        }
        let (ours, theirs) = (supported_versions(key), self.get(key.as_i16())?);
        let newest = ours.max.min(theirs.max);
        (newest >= ours.min && newest >= theirs.min).then_some(newest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_common_version_is_chosen() {
        let served = |min, max| {
            ServedVersions(BTreeMap::from([(
                ApiKey::Fetch.as_i16(),
                VersionRange { min, max },
            )]))
        };
        assert_eq!(served(4, 18).choose(ApiKey::Fetch), Some(12));
        assert_eq!(served(0, 6).choose(ApiKey::Fetch), Some(6));
        assert_eq!(served(13, 18).choose(ApiKey::Fetch), None);
        assert_eq!(served(0, 3).choose(ApiKey::Fetch), None);
        assert_eq!(served(0, 3).choose(ApiKey::Produce), None);
    }

    #[test]
    fn transactional_commits_identify_topics_by_name() {
        assert_eq!(supported_versions(ApiKey::TxnOffsetCommit).max, 5);
    }
}
