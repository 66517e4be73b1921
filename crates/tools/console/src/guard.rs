//! Rejects requests from pages of other sites, and adds security headers to all responses.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::app::App;
use crate::error::{ApiError, ErrorKind};
use crate::tls::Https;

const HEADERS: [(HeaderName, &str); 6] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
         trusted-types 'none'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::X_FRAME_OPTIONS, "DENY"),
    (header::REFERRER_POLICY, "no-referrer"),
    (
        HeaderName::from_static("cross-origin-opener-policy"),
        "same-origin",
    ),
    (
        HeaderName::from_static("cross-origin-resource-policy"),
        "same-origin",
    ),
];

pub(crate) async fn guard(State(app): State<Arc<App>>, request: Request, next: Next) -> Response {
    let is_api = request.uri().path().starts_with("/api/");
    let mut response = match is_api {
        true => call_api(&app, request, next).await.into_response(),
        false => next.run(request).await,
    };
    let headers = response.headers_mut();
    for (name, value) in HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    if is_api {
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    }
    response
}

async fn call_api(app: &App, request: Request, next: Next) -> Result<Response, ApiError> {
    let is_https = request.extensions().get::<Https>().is_some();
    check_site(request.method(), request.headers(), is_https)?;
    // If users log in, a page with another host name has no session cookie, so the name needs no check.
    if !app.needs_login() {
        check_name(request.headers(), &app.host_names)?;
    }
    let _permit = app.request_permit().await?;
    Ok(next.run(request).await)
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Browsers send `Sec-Fetch-Site` with TLS and on localhost. Otherwise, they send `Origin` with requests that change
/// things.
fn check_site(method: &Method, headers: &HeaderMap, is_https: bool) -> Result<(), ApiError> {
    let is_own = match (text(headers, "sec-fetch-site"), text(headers, "origin")) {
        (Some(site), _) => ["same-origin", "none"].contains(&site),
        (None, Some(origin)) if !method.is_safe() => {
            let origin = origin
                .split_once("://")
                .filter(|(scheme, _)| !is_https || *scheme == "https");
            let host = origin.map(|(_, host)| host);
            // A proxy may forward the name under which the browser reached it.
            host.is_some()
                && ["host", "x-forwarded-host"]
                    .iter()
                    .any(|name| text(headers, name) == host)
        }
        _ => true,
    };
    if is_own {
        return Ok(());
    }
    Err(ApiError::new(
        ErrorKind::ForeignSite,
        "requests from pages of other sites are not allowed",
    ))
}

/// Prevents DNS rebinding: another site can let its own name resolve to the console's address, and browsers then treat
/// its pages as the console's. Only names that no other site can have are accepted.
fn check_name(headers: &HeaderMap, known: &[String]) -> Result<(), ApiError> {
    let Some(host) = text(headers, "host") else {
        return Ok(());
    };
    let name = without_port(host);
    let is_known = name.parse::<IpAddr>().is_ok()
        || name.eq_ignore_ascii_case("localhost")
        || known.iter().any(|known| known.eq_ignore_ascii_case(name));
    if is_known {
        return Ok(());
    }
    let message = format!("unknown host name {name}: to allow it, start the console with --host-name {name}");
    Err(ApiError::new(ErrorKind::ForeignSite, message))
}

fn without_port(host: &str) -> &str {
    match host.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((address, _)) => address,
        None => host.split_once(':').map_or(host, |(name, _)| name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        let pairs = pairs.iter();
        pairs
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)))
            .collect()
    }

    #[test]
    fn requests_from_other_sites_are_refused() {
        let post = |pairs: &[_]| check_site(&Method::POST, &headers(pairs), false).is_ok();
        assert!(post(&[("sec-fetch-site", "same-origin")]));
        assert!(!post(&[("sec-fetch-site", "cross-site")]));
        assert!(!post(&[
            ("sec-fetch-site", "same-site"),
            ("origin", "http://kafka:8080"),
            ("host", "kafka:8080")
        ]));
        assert!(post(&[("origin", "http://kafka:8080"), ("host", "kafka:8080")]));
        assert!(!post(&[
            ("origin", "http://evil.example"),
            ("host", "kafka:8080")
        ]));
        assert!(!post(&[("origin", "null"), ("host", "kafka:8080")]));
        assert!(post(&[
            ("origin", "http://console"),
            ("host", "inner:1"),
            ("x-forwarded-host", "console")
        ]));
        // Clients other than browsers send neither header.
        assert!(post(&[("host", "kafka:8080")]));
        assert!(check_site(&Method::GET, &headers(&[("sec-fetch-site", "cross-site")]), false).is_err());
    }

    #[test]
    fn unknown_host_names_are_refused() {
        let known = ["kafka1.example".to_owned()];
        let reached = |host: &'static str| check_name(&headers(&[("host", host)]), &known).is_ok();
        for good in [
            "localhost:8080",
            "127.0.0.1:8080",
            "[::1]:8080",
            "192.0.2.1",
            "Kafka1.example:80",
        ] {
            assert!(reached(good), "{good}");
        }
        for bad in ["evil.example", "evil.example:8080", "localhost.evil.example", ""] {
            assert!(!reached(bad), "{bad}");
        }
    }
}
