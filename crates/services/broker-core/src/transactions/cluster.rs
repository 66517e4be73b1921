//! The metadata as transaction coordinators use it: to find partition leaders, and to make sure that a missing
//! partition has been deleted.

use std::sync::Arc;
use std::time::Duration;

use strom_metadata::Image;
use strom_types::{MetadataOffset, TopicId};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::broker_context::{BrokerContext, Images};

/// How long to wait for the metadata of new topics. This is longer than the metadata needs to arrive, and shorter than
/// the timeout of a producer's request.
const TOPICS_MAX: Duration = Duration::from_secs(2);
/// How long to wait for up-to-date metadata. This is long enough for several heartbeats.
const UP_TO_DATE_MAX: Duration = Duration::from_secs(10);

/// Cheap to clone.
#[derive(Clone)]
pub struct Cluster {
    images: Images,
    /// The index up to which the images are complete.
    applied: watch::Receiver<MetadataOffset>,
    broker: Arc<BrokerContext>,
}

impl Cluster {
    pub fn new(images: Images, applied: watch::Receiver<MetadataOffset>, broker: Arc<BrokerContext>) -> Self {
        Cluster {
            images,
            applied,
            broker,
        }
    }

    pub(super) fn images(&self) -> Images {
        self.images.clone()
    }

    pub(super) fn image(&self) -> Arc<Image> {
        (self.images)()
    }

    /// Waits briefly until the metadata has these topics. Also returns `false` if they were deleted.
    pub(super) async fn has_topics(&self, ids: &[TopicId]) -> bool {
        let mut applied = self.applied.clone();
        let wait = async {
            while !ids.iter().all(|id| self.image().topic(*id).is_some()) {
                applied.changed().await.ok()?;
            }
            Some(())
        };
        timeout(TOPICS_MAX, wait).await.is_ok_and(|known| known.is_some())
    }

    /// Returns metadata with everything that was committed before this call. It waits for the reply to the next
    /// heartbeat. `None` if there is none in time.
    pub(super) async fn up_to_date_image(&self) -> Option<Arc<Image>> {
        let now = self.broker.clock().mono();
        let (mut committed, mut applied) = (self.broker.committed_metadata(), self.applied.clone());
        let wait = async {
            let index = committed.wait_for(|known| known.as_of >= now).await.ok()?.index;
            applied.wait_for(|applied| *applied >= index).await.ok()?;
            Some(self.image())
        };
        timeout(UP_TO_DATE_MAX, wait).await.ok()?
    }
}
