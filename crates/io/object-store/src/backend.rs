//! The clients of the `object_store` crate, one for each kind of address.

use std::str::FromStr;
use std::sync::Arc;

use async_trait::async_trait;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::azure::{MicrosoftAzure, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorage, GoogleCloudStorageBuilder};
use object_store::list::PaginatedListStore;
use object_store::multipart::MultipartStore;
use object_store::{ClientOptions, RetryConfig};
use strom_config::ObjectStoreService;

use crate::answers::CheckedConnector;
use crate::failure::Failure;
use crate::folder::Folder;
use crate::network::CONNECT_TIMEOUT;

/// A service over HTTP.
#[async_trait]
pub(crate) trait Service: object_store::ObjectStore + MultipartStore + PaginatedListStore {
    /// Fetches credentials, unless they are known and still valid.
    async fn authenticate(&self) -> object_store::Result<()>;
}

macro_rules! services {
    ($($service:ty),*) => {$(
        #[async_trait]
        impl Service for $service {
            async fn authenticate(&self) -> object_store::Result<()> {
                self.credentials().get_credential().await.map(drop)
            }
        }
    )*};
}
services!(AmazonS3, GoogleCloudStorage, MicrosoftAzure);

pub(crate) enum Backend {
    Service(Arc<dyn Service>),
    Folder(Folder),
    #[cfg(feature = "fault-store")]
    Memory(Arc<object_store::memory::InMemory>),
}

impl Backend {
    /// Sends nothing yet.
    pub(crate) fn service(
        service: ObjectStoreService,
        bucket: &str,
        settings: &[(String, String)],
        connector: CheckedConnector,
    ) -> object_store::Result<Backend> {
        // Requests are retried and timed out by this crate.
        let retries = RetryConfig {
            max_retries: 0,
            ..RetryConfig::default()
        };
        // An http:// address is used only if somebody has written one.
        let is_endpoint = |name: &str| name.contains("endpoint") || name == "google_base_url";
        let allow_http = settings
            .iter()
            .any(|(name, value)| is_endpoint(name) && value.starts_with("http://"));
        let client = ClientOptions::new()
            .with_timeout_disabled()
            .with_connect_timeout(CONNECT_TIMEOUT)
            .with_allow_http(allow_http);
        Ok(Backend::Service(match service {
            ObjectStoreService::S3 => {
                let builder = AmazonS3Builder::new().with_client_options(client);
                let builder = configure(settings, builder, AmazonS3Builder::with_config);
                let builder = builder.with_bucket_name(bucket).with_retry(retries);
                // Deletions in bulk would save requests, which cost nothing. But some services do not have them, and
                // `object_store` panics on some invalid answers.
                let builder = builder.with_disable_bulk_delete(true).with_skip_signature(false);
                Arc::new(builder.with_http_connector(connector).build()?)
            }
            ObjectStoreService::GoogleCloudStorage => {
                let builder = GoogleCloudStorageBuilder::new().with_client_options(client);
                let builder = configure(settings, builder, GoogleCloudStorageBuilder::with_config);
                let builder = builder.with_bucket_name(bucket).with_retry(retries);
                // The answer to a deletion in bulk has JSON instead of the error codes that `failure.rs` knows.
                let builder = builder.with_disable_bulk_delete(true).with_skip_signature(false);
                Arc::new(builder.with_http_connector(connector).build()?)
            }
            ObjectStoreService::AzureBlobStorage => {
                let builder = MicrosoftAzureBuilder::new().with_client_options(client);
                let builder = configure(settings, builder, MicrosoftAzureBuilder::with_config);
                let builder = builder.with_container_name(bucket).with_retry(retries);
                let builder = builder.with_skip_signature(false);
                Arc::new(builder.with_http_connector(connector).build()?)
            }
        }))
    }

    /// The client of a service that has credentials, or of a folder that exists.
    pub(crate) async fn connect(&self) -> Result<Arc<dyn object_store::ObjectStore>, Failure> {
        match self {
            Backend::Service(service) => {
                service.authenticate().await.map_err(Failure::Credentials)?;
                let service: Arc<dyn Service> = Arc::clone(service);
                Ok(service)
            }
            Backend::Folder(folder) => Ok(Arc::new(folder.open().await?)),
            #[cfg(feature = "fault-store")]
            Backend::Memory(store) => Ok(Arc::<object_store::memory::InMemory>::clone(store)),
        }
    }

    /// Call this after a request. Its answer means nothing if the folder was replaced meanwhile.
    pub(crate) async fn check_answer(&self) -> Result<(), Failure> {
        match self {
            Backend::Folder(folder) => folder.check_marker().await,
            _ => Ok(()),
        }
    }
}

/// Passes the settings to a builder. It does not know all variables of the environment.
fn configure<B, K: FromStr>(
    settings: &[(String, String)],
    builder: B,
    with_config: impl Fn(B, K, String) -> B,
) -> B {
    let known = settings
        .iter()
        .filter_map(|(name, value)| Some((name.parse::<K>().ok()?, value)));
    known.fold(builder, |builder, (key, value)| {
        with_config(builder, key, value.clone())
    })
}
