//! The HTTP proxies between a gateway and an identity provider.

use http::Uri;
use http::uri::Scheme;
use tracing::warn;

use crate::listener_settings::ListenerSettings;

/// Hosts that are reached without a proxy by default, as in Java.
const EXCEPTIONS: &str = "localhost,127.*,::1,0.0.0.0,::";

#[derive(Default)]
pub(super) struct Proxies {
    http: Option<Uri>,
    https: Option<Uri>,
    /// Patterns of hosts, in lower case.
    exceptions: Vec<String>,
}

impl Proxies {
    pub(super) fn from_settings(settings: &ListenerSettings<'_>) -> Self {
        let proxy = |key: &'static str| {
            let address = parsed(&settings.text_of_process(key)?);
            if address.is_none() {
                warn!(
                    key,
                    "ignoring the proxy: the value must be the address of an HTTP proxy, such as http://proxy:3128"
                );
            }
            address
        };
        let exceptions = settings.setting_of_process("strom.no.proxy");
        let exceptions = exceptions.unwrap_or_else(|| EXCEPTIONS.to_owned());
        let exceptions = exceptions
            .split(',')
            .map(|pattern| pattern.trim().to_ascii_lowercase());
        Proxies {
            http: proxy("strom.http.proxy"),
            https: proxy("strom.https.proxy"),
            exceptions: exceptions.filter(|pattern| !pattern.is_empty()).collect(),
        }
    }

    /// Returns the proxy for an address.
    pub(super) fn of(&self, address: &Uri) -> Option<&Uri> {
        let host = address.host()?.trim_matches(['[', ']']).to_ascii_lowercase();
        let is_exception = self.exceptions.iter().any(|pattern| matches(pattern, &host));
        let proxy = match address.scheme() == Some(&Scheme::HTTPS) {
            true => &self.https,
            false => &self.http,
        };
        proxy.as_ref().filter(|_| !is_exception)
    }
}

/// Parses the address of a proxy. The scheme is optional.
fn parsed(text: &str) -> Option<Uri> {
    let text = match text.contains("://") {
        true => text.to_owned(),
        false => format!("http://{text}"),
    };
    let address: Uri = text.parse().ok()?;
    (address.scheme() == Some(&Scheme::HTTP) && address.host().is_some()).then_some(address)
}

/// Matches like `NO_PROXY` and `http.nonProxyHosts`: a pattern may start or end with `*`, and a domain includes its
/// subdomains.
fn matches(pattern: &str, host: &str) -> bool {
    let pattern = pattern.trim_matches(['[', ']']);
    if let Some(end) = pattern.strip_prefix('*') {
        return host.ends_with(end);
    }
    if let Some(start) = pattern.strip_suffix('*') {
        return host.starts_with(start);
    }
    let domain = pattern.trim_start_matches('.');
    let parent = host.strip_suffix(domain);
    parent.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_match_like_no_proxy() {
        for (pattern, host, expected) in [
            ("localhost", "localhost", true),
            ("127.*", "127.0.0.1", true),
            ("[::1]", "::1", true),
            ("*.corp.example", "idp.corp.example", true),
            (".corp.example", "idp.corp.example", true),
            ("corp.example", "idp.corp.example", true),
            ("corp.example", "corp.example", true),
            ("corp.example", "mycorp.example", false),
            ("*", "idp.example", true),
            ("idp", "idp.example", false),
        ] {
            assert_eq!(matches(pattern, host), expected, "{pattern} and {host}");
        }
    }

    #[test]
    fn proxies_may_have_no_scheme() {
        let host = |text: &str| parsed(text).and_then(|address| address.authority().map(ToString::to_string));
        assert_eq!(host("proxy:3128").as_deref(), Some("proxy:3128"));
        assert_eq!(
            host("http://ann:secret@proxy:3128/").as_deref(),
            Some("ann:secret@proxy:3128")
        );
        assert_eq!(host("socks5://proxy:1080"), None);
    }
}
