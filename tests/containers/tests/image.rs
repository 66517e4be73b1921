//! The image under test.

use testcontainers::GenericImage;
use testcontainers::core::WaitFor;

pub(crate) fn image() -> GenericImage {
    GenericImage::new("strom-test", "latest")
}

pub(crate) fn is_ready() -> WaitFor {
    WaitFor::message_on_stderr("node is ready")
}
