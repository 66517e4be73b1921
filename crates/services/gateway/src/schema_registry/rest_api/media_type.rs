//! The media types of requests and responses. All of them are JSON.

use http::HeaderMap;
use http::header::{ACCEPT, CONTENT_TYPE, ORIGIN};

pub(super) const DEFAULT: &str = "application/vnd.schemaregistry.v1+json";
const JSON_TYPES: [&str; 3] = [DEFAULT, "application/vnd.schemaregistry+json", "application/json"];

/// The type that the client prefers. `None` if it accepts none of ours.
pub(super) fn of_response(headers: &HeaderMap) -> Option<&'static str> {
    let lists = headers
        .get_all(ACCEPT)
        .into_iter()
        .filter_map(|list| list.to_str().ok());
    let mut ranges = lists
        .flat_map(|list| list.split(','))
        .filter(|range| !range.trim().is_empty())
        .peekable();
    if ranges.peek().is_none() {
        return Some(DEFAULT);
    }
    let accepted = ranges.filter_map(|range| {
        let mut parts = range.split(';').map(str::trim);
        let name = parts.next()?;
        let weight = parts.find_map(|part| part.strip_prefix("q=")?.parse::<f32>().ok());
        let is_wildcard = name.starts_with('*') || name.eq_ignore_ascii_case("application/*");
        let known = JSON_TYPES
            .into_iter()
            .find(|known| name.eq_ignore_ascii_case(known));
        Some((known.or(is_wildcard.then_some(DEFAULT))?, weight.unwrap_or(1.0)))
    });
    let best = accepted
        .filter(|(_, weight)| *weight > 0.0)
        .min_by(|one, other| other.1.total_cmp(&one.1));
    best.map(|(name, _)| name)
}

/// Refuses the types that any web page can make a browser send.
pub(super) fn is_readable(headers: &HeaderMap) -> bool {
    let Some(value) = headers.get(CONTENT_TYPE) else {
        return !headers.contains_key(ORIGIN);
    };
    let name = value
        .to_str()
        .unwrap_or_default()
        .split(';')
        .next()
        .unwrap_or_default();
    let mut known = JSON_TYPES.into_iter().chain(["application/octet-stream"]);
    known.any(|known| name.trim().eq_ignore_ascii_case(known))
}

#[cfg(test)]
mod tests {
    use http::HeaderName;

    use super::*;

    fn headers(name: HeaderName, value: &str) -> HeaderMap {
        HeaderMap::from_iter([(name, value.parse().unwrap())])
    }

    #[test]
    fn the_response_has_the_type_that_the_client_prefers() {
        let chosen = |accepted| of_response(&headers(ACCEPT, accepted));
        assert_eq!(of_response(&HeaderMap::new()), Some(DEFAULT));
        assert_eq!(chosen("Application/JSON, */*"), Some("application/json"));
        assert_eq!(chosen("application/json; q=0.5, application/*"), Some(DEFAULT));
        assert_eq!(chosen("text/html, *; q=.2"), Some(DEFAULT));
        assert_eq!(chosen("text/*, application/json;q=0"), None);
    }

    #[test]
    fn a_web_page_cannot_send_a_body() {
        assert!(is_readable(&HeaderMap::new()));
        assert!(is_readable(&headers(
            CONTENT_TYPE,
            "application/json; charset=utf-8"
        )));
        assert!(!is_readable(&headers(CONTENT_TYPE, "text/plain")));
        assert!(!is_readable(&headers(ORIGIN, "https://example.com")));
    }
}
