//! Single sign-on with OpenID Connect: an identity provider authenticates the users of the console.
//!
//! The console uses the authorization code flow with PKCE. The cluster gets the user's token, and decides what the user
//! may do.

mod account;
mod http;
mod identity_provider;
mod settings;
mod single_sign_on;

pub(crate) use account::Account;
pub use settings::OidcConfig;
pub(crate) use single_sign_on::{AuthorizationResponse, SingleSignOn};
