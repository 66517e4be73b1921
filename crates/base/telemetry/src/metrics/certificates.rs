//! The metric with the expiry times of this process's certificates.

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use strom_locks::Mutex;

use super::series::SeriesWriter;

/// Returns seconds since the Unix epoch, or `None` while there is no readable certificate.
type Expiry = Box<dyn Fn() -> Option<i64> + Send + Sync>;

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct CertificateExpiries(Arc<Mutex<Vec<(String, Expiry)>>>);

impl CertificateExpiries {
    /// Adds a certificate. `expiry` is called at each scrape, since certificates are renewed.
    pub fn watch(&self, name: &str, expiry: impl Fn() -> Option<i64> + Send + Sync + 'static) {
        self.0.lock().push((name.to_owned(), Box::new(expiry)));
    }

    /// The name of each certificate, and when it expires, in seconds since the Unix epoch.
    pub fn all(&self) -> Vec<(String, i64)> {
        let watched = self.0.lock();
        watched
            .iter()
            .filter_map(|(name, expiry)| Some((name.clone(), expiry()?)))
            .collect()
    }
}

impl fmt::Debug for CertificateExpiries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CertificateExpiries")
    }
}

impl Collector for CertificateExpiries {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let all = self.all();
        let known = all
            .iter()
            .map(|(name, expiry)| ([("certificate", name.as_str())], *expiry));
        SeriesWriter::new(encoder).gauges(
            "strom_tls_certificate_expiry_timestamp_seconds",
            "End of a certificate's validity since the Unix epoch, by listener; grpc = between services",
            known,
        )
    }
}
