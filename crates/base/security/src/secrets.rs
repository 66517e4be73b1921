//! Compares secrets in constant time.

use ring::hmac;

/// Whether both are equal. The time does not depend on where they differ.
pub(crate) fn equal(a: &[u8], b: &[u8]) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA256, b"equal");
    hmac::verify(&key, a, hmac::sign(&key, b).as_ref()).is_ok()
}
