//! Addresses and credentials of a service, in the properties that Confluent's clients use.

use http::Uri;
use percent_encoding::percent_decode_str;
use rustls::ClientConfig;
use strom_certificates::without_authorities;
use strom_kafka_client::Properties;

use crate::client::{RestClient, direct};
use crate::login::{Login, basic, bearer};

const TOKEN: &str = "bearer.auth.token";

impl RestClient {
    /// `urls` are the comma-separated URLs of the servers. `user` is NAME:PASSWORD, unless the URLs contain it. The
    /// properties can contain a `bearer.auth.token` instead, and `tls` contains the `ssl.` keys.
    ///
    /// Returns `None` if there is no URL.
    pub fn of(
        urls: &str,
        user: Option<&str>,
        properties: &Properties,
        tls: &Properties,
    ) -> Result<Option<Self>, String> {
        let mut servers = Vec::new();
        let mut user = user.map(str::to_owned);
        for url in urls.split(',').map(str::trim).filter(|url| !url.is_empty()) {
            let (server, user_of_url) = server(url)?;
            servers.push(server);
            user = user.or(user_of_url);
        }
        if servers.is_empty() {
            return Ok(None);
        }
        let needs_tls = servers.iter().any(|server| server.starts_with("https:"));
        let config = match needs_tls {
            true => ClientConfig::clone(tls.tls()?.config()),
            false => without_authorities()?,
        };
        let http = direct(config).build().map_err(|error| error.to_string())?;
        let invalid = || format!("{TOKEN}: the token contains invalid characters");
        let header = match (user, properties.get(TOKEN)) {
            (Some(user), _) => basic(&user),
            (None, Some(token)) => Some(bearer(token).ok_or_else(invalid)?),
            (None, None) => None,
        };
        Ok(Some(RestClient::new(http, servers, Login::Configured(header))))
    }
}

/// Returns the URL without a trailing slash, and the name and password that it contains.
fn server(url: &str) -> Result<(String, Option<String>), String> {
    let expected = || format!("{}: expected http://HOST:PORT", without_user(url));
    let parsed: Uri = url.parse().map_err(|_| expected())?;
    let scheme = parsed
        .scheme_str()
        .filter(|scheme| ["http", "https"].contains(scheme));
    let (scheme, authority) = scheme.zip(parsed.authority()).ok_or_else(expected)?;
    if authority.host().is_empty() {
        return Err(expected());
    }
    let (user, host) = match authority.as_str().rsplit_once('@') {
        Some((user, host)) => (
            Some(percent_decode_str(user).decode_utf8_lossy().into_owned()),
            host,
        ),
        None => (None, authority.as_str()),
    };
    let prefix = parsed.path().trim_end_matches('/');
    Ok((format!("{scheme}://{host}{prefix}"), user))
}

/// Errors must not contain the password.
fn without_user(url: &str) -> &str {
    url.rsplit_once('@').map_or(url, |(_, rest)| rest)
}
