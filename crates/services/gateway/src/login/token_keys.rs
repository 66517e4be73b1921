//! The keys that sign bearer tokens. They are read from a file or URL when the listener opens, and refreshed later.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use http::Uri;
use strom_config::decode_text;
use strom_security::oauth_bearer::KeySet;
use strom_tasks::Shutdown;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::SaslError;
use super::http::HttpClient;
use super::proxies::Proxies;
use crate::listener_settings::ListenerSettings;

pub(super) const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
/// How long a listener waits for its keys before it opens.
const FIRST_KEYS_TIMEOUT: Duration = Duration::from_secs(30);
/// Minimum time between two refreshes that tokens with unknown keys cause.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(10);

enum Source {
    File(PathBuf),
    Address(Uri, Box<HttpClient>),
}

pub(super) struct TokenKeys {
    url: String,
    source: Source,
    refresh: Duration,
    first_pause: Duration,
    longest_pause: Duration,
    current: ArcSwapOption<KeySet>,
    unknown_key: Notify,
}

impl TokenKeys {
    /// `tls` = Kafka's client settings `ssl.*` for reaching the URL.
    pub(super) fn from_settings(
        settings: &ListenerSettings<'_>,
        tls: BTreeMap<String, String>,
    ) -> Result<Self, SaslError> {
        let url = settings.text(URL).ok_or_else(|| SaslError::NoTokenKeys {
            listener: settings.listener().to_owned(),
        })?;
        let millis = |key: &str| Duration::from_millis(u64::try_from(settings.int(key)).unwrap_or(0).max(1));
        Ok(TokenKeys {
            source: source(&url, tls, Proxies::from_settings(settings)).map_err(|problem| {
                let url = url.clone();
                SaslError::TokenKeys { url, problem }
            })?,
            url,
            refresh: millis("sasl.oauthbearer.jwks.endpoint.refresh.ms"),
            first_pause: millis("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms"),
            longest_pause: millis("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms"),
            current: ArcSwapOption::empty(),
            unknown_key: Notify::new(),
        })
    }

    pub(super) fn current(&self) -> Option<Arc<KeySet>> {
        self.current.load_full()
    }

    /// Refreshes the keys soon, because a token names an unknown one.
    pub(super) fn refresh_soon(&self) {
        self.unknown_key.notify_one();
    }

    pub(super) async fn fetch_first(&self) -> Result<(), SaslError> {
        let end = Instant::now() + FIRST_KEYS_TIMEOUT;
        let mut pause = self.first_pause;
        loop {
            let Err(problem) = self.fetch().await else {
                return Ok(());
            };
            if Instant::now() + pause >= end || matches!(self.source, Source::File(_)) {
                let url = self.url.clone();
                return Err(SaslError::TokenKeys { url, problem });
            }
            sleep(pause).await;
            pause = (pause * 2).min(self.longest_pause);
        }
    }

    /// Refreshes the keys until shutdown. If that fails, the last valid ones stay in use.
    pub(super) async fn watch(&self, shutdown: Shutdown) {
        let mut pause = self.refresh;
        loop {
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = sleep(pause) => {}
                () = self.unknown_key.notified() => {}
            }
            pause = match self.fetch().await {
                Ok(()) => self.refresh,
                Err(problem) => {
                    warn!(
                        url = self.url,
                        problem, "cannot refresh the keys of bearer tokens; keeping the current ones"
                    );
                    self.longest_pause
                }
            };
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = sleep(REFRESH_INTERVAL_MIN) => {}
            }
        }
    }

    async fn fetch(&self) -> Result<(), String> {
        let text = match &self.source {
            Source::File(path) => tokio::fs::read(path).await.map_err(|error| error.to_string())?,
            Source::Address(address, client) => client.get(address).await?,
        };
        let keys = KeySet::parse(&decode_text(&text)).map_err(|error| error.to_string())?;
        if self.current.swap(Some(Arc::new(keys))).is_none() {
            info!(url = self.url, "read the keys of bearer tokens");
        }
        Ok(())
    }
}

fn source(url: &str, tls: BTreeMap<String, String>, proxies: Proxies) -> Result<Source, String> {
    if let Some(path) = url.strip_prefix("file:") {
        // `file:///path`, `file:/path` and `file://localhost/path`.
        let path = match path.strip_prefix("//") {
            Some(rest) => rest.strip_prefix("localhost").unwrap_or(rest),
            None => path,
        };
        return Ok(Source::File(path.into()));
    }
    let address: Uri = url.parse().map_err(|_| "it is not a URL".to_owned())?;
    match (address.scheme_str(), address.host()) {
        (Some("http" | "https"), Some(_)) => {
            let client = HttpClient::new(&address, tls, proxies)?;
            Ok(Source::Address(address, Box::new(client)))
        }
        _ => Err("it must start with https://, http:// or file://".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_come_from_files_and_urls() {
        let source = |url| source(url, BTreeMap::new(), Proxies::default());
        for url in [
            "file:///etc/keys.json",
            "file:/etc/keys.json",
            "file://localhost/etc/keys.json",
        ] {
            assert!(matches!(source(url), Ok(Source::File(path)) if path.as_os_str() == "/etc/keys.json"));
        }
        assert!(matches!(
            source("https://issuer.example/keys"),
            Ok(Source::Address(..))
        ));
        for url in ["/etc/keys.json", "ftp://issuer.example/keys", "not a url"] {
            assert!(source(url).is_err(), "{url}");
        }
    }
}
