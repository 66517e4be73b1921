//! Connects to an OpenTelemetry collector by gRPC, configured by OpenTelemetry's standard environment variables.

use std::time::Duration;

use opentelemetry_otlp::{SpanExporter, WithTonicConfig};
use percent_encoding::percent_decode_str;
use rustls::RootCertStore;
use strom_settings::{Settings, read_text};
use thiserror::Error;
use tonic::metadata::{AsciiMetadataKey, AsciiMetadataValue, MetadataMap};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

use crate::metrics_exporter::MetricsExporter;

const PREFIX: &str = "OTEL_EXPORTER_OTLP_";
const EXPORT_MAX: Duration = Duration::from_secs(10);
const GRPC: &str = "grpc";

/// What is sent to a collector. Each signal can have its own variables.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Signal {
    Traces,
    Metrics,
}

/// The collector that traces or metrics are sent to. See `OTEL_EXPORTER_OTLP_…` in OpenTelemetry's specification.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Collector {
    pub endpoint: String,
    /// Whether an endpoint without a scheme uses plain text.
    insecure: bool,
    protocol: Option<String>,
    headers: Option<String>,
    /// Files with the certificate authorities to trust instead of the system's, and with the client certificate and its
    /// key.
    authorities: Option<String>,
    certificate: Option<String>,
    key: Option<String>,
}

#[derive(Debug, Error)]
pub(crate) enum CollectorError {
    #[error("{0:?} is not a valid collector address")]
    Endpoint(String),
    #[error("{path}: {source}")]
    File { path: String, source: std::io::Error },
    #[error("the system has no trusted certificate authorities: set {PREFIX}CERTIFICATE")]
    NoAuthorities,
    #[error("{0}")]
    Unusable(String),
}

impl Collector {
    /// The settings override the variables, but the metrics' own variable overrides the collector for traces. `None` if
    /// no collector is configured.
    pub(crate) fn new(
        signal: Signal,
        settings: &Settings,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Option<Self> {
        let endpoint = settings.text("strom.otlp.endpoint");
        let (signal, endpoint) = match signal {
            Signal::Traces => ("TRACES", endpoint),
            Signal::Metrics => {
                let own = settings.text("strom.otlp.metrics.endpoint");
                let own = own.or_else(|| variable(&format!("{PREFIX}METRICS_ENDPOINT")));
                ("METRICS", own.or(endpoint))
            }
        };
        let standard = |name: &str| {
            let of_signal = variable(&format!("{PREFIX}{signal}_{name}"));
            of_signal.or_else(|| variable(&format!("{PREFIX}{name}")))
        };
        Some(Collector {
            endpoint: endpoint.or_else(|| standard("ENDPOINT"))?,
            insecure: standard("INSECURE").is_some_and(|value| value.eq_ignore_ascii_case("true")),
            protocol: standard("PROTOCOL"),
            headers: standard("HEADERS"),
            authorities: standard("CERTIFICATE"),
            certificate: standard("CLIENT_CERTIFICATE"),
            key: standard("CLIENT_KEY"),
        })
    }

    /// Returns warnings about variables that are ignored or probably wrong.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if let Some(other) = self
            .protocol
            .as_ref()
            .filter(|name| !name.eq_ignore_ascii_case(GRPC))
        {
            warnings.push(format!(
                "{PREFIX}PROTOCOL is {other:?}, but Strom sends by {GRPC} only"
            ));
        }
        if !self.endpoint.contains("://") && !self.insecure {
            warnings.push(format!(
                "the endpoint {:?} has no scheme, which means https; write http:// for plain text",
                self.endpoint
            ));
        }
        let headers = self
            .headers
            .iter()
            .flat_map(|headers| headers.split_terminator(','));
        let wrong = headers.filter(|header| !is_header(header)).count();
        if wrong > 0 {
            // The message leaves out the headers, which may contain secrets.
            warnings.push(format!(
                "{wrong} of {PREFIX}HEADERS are not of the form NAME=VALUE and are not sent"
            ));
        }
        warnings
    }

    /// Must be called within a tokio runtime. Connects only when the first trace is sent.
    pub(crate) fn exporter(&self) -> Result<SpanExporter, CollectorError> {
        let exporter = SpanExporter::builder().with_tonic().with_channel(self.channel()?);
        let unusable = |error: &dyn std::fmt::Display| CollectorError::Unusable(error.to_string());
        exporter.build().map_err(|error| unusable(&error))
    }

    /// Like [`exporter`](Self::exporter), for metrics that are already encoded.
    pub(crate) fn metrics_exporter(&self) -> Result<MetricsExporter, CollectorError> {
        Ok(MetricsExporter::new(self.channel()?, self.metadata()))
    }

    /// The valid headers. Their values are percent-encoded in the variable.
    fn metadata(&self) -> MetadataMap {
        let mut metadata = MetadataMap::new();
        let headers = self.headers.iter().flat_map(|headers| headers.split(','));
        for (name, value) in headers.filter_map(|header| header.split_once('=')) {
            let value = percent_decode_str(value.trim()).decode_utf8_lossy();
            let name = name.trim().to_ascii_lowercase();
            if let Ok(name) = AsciiMetadataKey::from_bytes(name.as_bytes())
                && let Ok(value) = AsciiMetadataValue::try_from(&*value)
            {
                metadata.insert(name, value);
            }
        }
        metadata
    }

    fn channel(&self) -> Result<Channel, CollectorError> {
        let address = match (self.endpoint.contains("://"), self.insecure) {
            (true, _) => self.endpoint.clone(),
            (false, true) => format!("http://{}", self.endpoint),
            (false, false) => format!("https://{}", self.endpoint),
        };
        let wrong = || CollectorError::Endpoint(self.endpoint.clone());
        let endpoint = Endpoint::from_shared(address).map_err(|_| wrong())?;
        let endpoint = match endpoint.uri().scheme_str() {
            Some("https") => {
                let secured = endpoint.tls_config(self.tls()?);
                secured.map_err(|error| CollectorError::Unusable(chain(&error)))?
            }
            Some("http") => endpoint,
            _ => return Err(wrong()),
        };
        Ok(endpoint
            .timeout(EXPORT_MAX)
            .connect_timeout(EXPORT_MAX)
            .connect_lazy())
    }

    fn tls(&self) -> Result<ClientTlsConfig, CollectorError> {
        let tls = ClientTlsConfig::new();
        let tls = match &self.authorities {
            Some(path) => tls.ca_certificate(Certificate::from_pem(read(path)?)),
            None => {
                let mut roots = RootCertStore::empty();
                roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
                if roots.is_empty() {
                    return Err(CollectorError::NoAuthorities);
                }
                tls.trust_anchors(roots.roots)
            }
        };
        Ok(match (&self.certificate, &self.key) {
            (Some(certificate), Some(key)) => {
                tls.identity(Identity::from_pem(read(certificate)?, read(key)?))
            }
            _ => tls,
        })
    }
}

fn is_header(text: &str) -> bool {
    text.split_once('=').is_some_and(|(name, value)| {
        http::HeaderName::try_from(name.trim()).is_ok() && http::HeaderValue::try_from(value.trim()).is_ok()
    })
}

fn read(path: &str) -> Result<String, CollectorError> {
    read_text(path).map_err(|source| CollectorError::File {
        path: path.to_owned(),
        source,
    })
}

/// Returns the error with its causes, because tonic's own message says hardly anything.
fn chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}
