//! Cookies, which only the console's server can read, and which browsers only send from its own pages.

use axum::http::{HeaderMap, header};

/// The value of a `Set-Cookie` header. `attributes` begins with `; ` or is empty.
pub(crate) fn cookie(name: &str, value: &str, attributes: &str) -> String {
    format!("{name}={value}; HttpOnly; SameSite=Strict{attributes}")
}

/// The value of a `Set-Cookie` header that deletes a cookie.
pub(crate) fn expired_cookie(name: &str, attributes: &str) -> String {
    cookie(name, "", &format!("{attributes}; Max-Age=0"))
}

/// All values of a cookie. A browser sends several if they have been set for different paths.
pub(crate) fn cookie_values<'a>(headers: &'a HeaderMap, name: &'a str) -> impl Iterator<Item = &'a str> {
    let cookies = headers.get_all(header::COOKIE).iter();
    let pairs = cookies
        .filter_map(|cookies| cookies.to_str().ok())
        .flat_map(|cookies| cookies.split(';'));
    pairs.filter_map(move |pair| pair.trim().strip_prefix(name)?.strip_prefix('='))
}
