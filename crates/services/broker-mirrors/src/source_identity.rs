//! Recognizes the source cluster of a mirror. An address can come to lead to another one, for example when a DNS name is
//! moved for the clients.

use std::fmt;
use std::sync::Arc;

use strom_broker_core::broker_context::Images;
use strom_kafka_client::ClusterCheck;
use strom_kafka_codec::messages::MetadataResponse;
use strom_locks::Mutex;
use strom_metadata::Image;
use strom_types::TopicId;

pub(crate) struct SourceIdentity {
    mirror: Arc<str>,
    images: Images,
    /// The id in the metadata. Until there is one, the first that this broker has seen.
    cluster_id: Mutex<Option<Arc<str>>>,
}

impl SourceIdentity {
    pub(crate) fn new(mirror: &Arc<str>, images: Images) -> Self {
        SourceIdentity {
            mirror: Arc::clone(mirror),
            images,
            cluster_id: Mutex::default(),
        }
    }

    pub(crate) fn cluster_id(&self) -> Option<Arc<str>> {
        self.cluster_id.lock().clone()
    }

    /// Takes the id from the metadata. Returns whether this broker has accepted another cluster before.
    pub(crate) fn adopt_stored(&self) -> bool {
        let image = (self.images)();
        let mirror = image.mirrors().get(&self.mirror);
        let Some(stored) = mirror.and_then(|mirror| mirror.source_cluster_id.clone()) else {
            return false;
        };
        let before = self.cluster_id.lock().replace(Arc::clone(&stored));
        before.is_some_and(|before| before != stored)
    }
}

/// Two clusters can be given the same id, but a copy of a topic has its own.
fn is_this_cluster(image: &Image, metadata: &MetadataResponse) -> bool {
    let mut topics = metadata.topics.iter();
    topics.any(|topic| image.topic(TopicId(topic.topic_id)).is_some())
}

impl ClusterCheck for SourceIdentity {
    fn topics(&self) -> Vec<String> {
        let image = (self.images)();
        let mirrored = image.mirrors().topics_of(&self.mirror);
        let topics = mirrored
            .filter_map(|mirrored| image.topic(mirrored.id))
            .chain(image.topics());
        Vec::from_iter(topics.take(1).map(|topic| topic.name.to_string()))
    }

    fn check(&self, metadata: &MetadataResponse) -> Result<(), String> {
        let (image, found) = (
            (self.images)(),
            metadata.cluster_id.as_deref().unwrap_or_default(),
        );
        let has_own_id = found == image.cluster_id();
        if has_own_id && is_this_cluster(&image, metadata) {
            return Err("it belongs to this cluster, not to the source cluster".to_owned());
        }
        match &mut *self.cluster_id.lock() {
            Some(known) if **known != *found => Err(format!(
                "it belongs to the cluster {found:?}, but the mirror's source is {known:?}"
            )),
            Some(_) => Ok(()),
            unknown @ None => {
                *unknown = (!found.is_empty() && !has_own_id).then(|| Arc::from(found));
                Ok(())
            }
        }
    }
}

impl fmt::Debug for SourceIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SourceIdentity")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_cluster_is_accepted() {
        let identity = SourceIdentity::new(&Arc::from("old"), Arc::new(Arc::default));
        let accepts = |id: Option<&'static str>| {
            let metadata = MetadataResponse {
                cluster_id: id.map(Into::into),
                ..Default::default()
            };
            identity.check(&metadata).is_ok()
        };
        let ids = [None, Some("a"), Some("b"), None, Some("a")];
        assert_eq!(ids.map(accepts), [true, true, false, false, true]);
    }
}
