//! The pages, which are embedded in the binary.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Write};

use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;

use crate::error::{ApiError, ErrorKind};

const WEB: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));

struct File {
    kind: &'static str,
    plain: &'static [u8],
    compressed: Bytes,
    tag: String,
}

/// Files by path, without the leading slash.
pub(crate) struct Files(BTreeMap<&'static str, File>);

impl Files {
    pub(crate) fn new() -> io::Result<Self> {
        let files = WEB.iter().map(|(name, plain)| {
            let mut hasher = DefaultHasher::new();
            plain.hash(&mut hasher);
            let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
            encoder.write_all(plain)?;
            let file = File {
                kind: kind_of(name),
                plain,
                compressed: encoder.finish()?.into(),
                tag: format!("\"{:016x}\"", hasher.finish()),
            };
            Ok((*name, file))
        });
        files.collect::<io::Result<_>>().map(Files)
    }

    pub(crate) fn serve(&self, path: &str, headers: &HeaderMap) -> Response {
        let name = match path.trim_start_matches('/') {
            "" => "index.html",
            name => name,
        };
        let Some(file) = self.0.get(name) else {
            return ApiError::new(ErrorKind::NotFound, format!("{path} does not exist")).into_response();
        };
        let has = |name, part: &str| {
            let value = headers
                .get(name)
                .and_then(|value: &HeaderValue| value.to_str().ok());
            value.is_some_and(|value| value.contains(part))
        };
        let headers = [
            // The browser revalidates the file each time, and only downloads it again if it has changed.
            (header::CACHE_CONTROL, "no-cache"),
            (header::ETAG, file.tag.as_str()),
            (header::VARY, "accept-encoding"),
            (header::CONTENT_TYPE, file.kind),
        ];
        if has(header::IF_NONE_MATCH, &file.tag) {
            return (StatusCode::NOT_MODIFIED, headers).into_response();
        }
        match has(header::ACCEPT_ENCODING, "gzip") {
            true => (
                headers,
                [(header::CONTENT_ENCODING, "gzip")],
                file.compressed.clone(),
            )
                .into_response(),
            false => (headers, file.plain).into_response(),
        }
    }
}

fn kind_of(name: &str) -> &'static str {
    match name.rsplit_once('.').map(|(_, ending)| ending) {
        Some("html") => "text/html; charset=utf-8",
        Some("js" | "mjs") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some("png") => "image/png",
        Some("ico") => "image/x-icon",
        Some("json" | "webmanifest") => "application/json",
        Some("woff2") => "font/woff2",
        _ => "application/octet-stream",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A browser loads all files before it shows anything.
    #[test]
    fn the_pages_are_small() {
        let files = Files::new().unwrap();
        let bytes: usize = files.0.values().map(|file| file.compressed.len()).sum();
        assert!(files.0.contains_key("index.html"));
        assert!(bytes < 300_000, "{bytes} bytes");
        let scripts = files.0.iter().filter(|(name, _)| name.ends_with(".js"));
        let [(&"js/main.js", script)] = scripts.collect::<Vec<_>>()[..] else {
            panic!("the modules are joined");
        };
        let script = std::str::from_utf8(script.plain).unwrap();
        let is_joined = |line: &str| !line.starts_with("import ") && !line.starts_with("export ");
        assert!(script.lines().all(is_joined));
    }
}
