//! Delays the first broker of a cluster, so that intact brokers have time to show that the controllers were emptied.
//! Otherwise, clients would see a cluster without their topics, ACLs and schemas.

use std::sync::OnceLock;
use std::time::Duration;

use strom_metadata::Image;
use strom_proto::convert::service_error;
use strom_proto::v1;
use strom_types::ErrorCode;
use tokio::time::{Instant, sleep_until};

pub(crate) struct FirstBrokerDelay {
    delay: Duration,
    end: OnceLock<Instant>,
}

impl FirstBrokerDelay {
    pub(crate) fn new(delay: Duration) -> Self {
        let end = OnceLock::new();
        FirstBrokerDelay { delay, end }
    }

    /// Brokers that have seen metadata do not wait. The delay begins once the cluster is founded, because no controller
    /// answers them before.
    pub(super) async fn wait(
        &self,
        image: Image,
        request: &v1::RegisterBrokerRequest,
    ) -> Result<(), v1::ServiceError> {
        if self.delay.is_zero() || !request.directory_positions.is_empty() || image.brokers().next().is_some()
        {
            return Ok(());
        }
        if image.cluster_id().is_empty() {
            return Err(service_error(
                ErrorCode::NotController,
                "the cluster is not founded yet",
            ));
        }
        sleep_until(*self.end.get_or_init(|| Instant::now() + self.delay)).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use strom_proto::v1::metadata_record::Record;
    use strom_types::MetadataOffset;

    use super::*;

    fn founded() -> Image {
        let record = Some(Record::Cluster(v1::ClusterRecord {
            cluster_id: "c1".to_owned(),
            ..Default::default()
        }));
        Image::from_records(MetadataOffset(1), vec![v1::MetadataRecord { record }]).unwrap()
    }

    #[tokio::test]
    async fn only_a_broker_without_metadata_waits() {
        let delay = FirstBrokerDelay::new(Duration::from_secs(3_600));
        let empty = v1::RegisterBrokerRequest::default();
        let intact = v1::RegisterBrokerRequest {
            directory_positions: vec![v1::DirectoryPosition::default()],
            ..Default::default()
        };
        let passes = |image, request| delay.wait(image, request).now_or_never().map(|it| it.is_ok());
        assert_eq!(passes(Image::empty(), &empty), Some(false));
        assert_eq!(passes(founded(), &empty), None);
        assert_eq!(passes(founded(), &intact), Some(true));
    }
}
