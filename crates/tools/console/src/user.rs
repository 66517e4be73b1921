//! The user that a request comes from, as a parameter of the API's handlers.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;

use crate::app::App;
use crate::error::{ApiError, ErrorKind};
use crate::sessions::Session;

/// A user who may read.
pub(crate) struct User {
    pub(crate) session: Arc<Session>,
    may_change: bool,
}

impl User {
    /// For changes that can be tried first: refuses them if `execute` is set and this console is read-only.
    pub(crate) fn check_change(&self, execute: bool) -> Result<(), ApiError> {
        if execute && !self.may_change {
            return Err(ApiError::new(ErrorKind::ReadOnly, "this console is read-only"));
        }
        Ok(())
    }

    /// For data that does not come from the user's own requests to the cluster: refuses it unless the user's ACLs allow
    /// to describe the cluster.
    pub(crate) async fn check_describe_cluster(&self, now_ms: i64) -> Result<(), ApiError> {
        match self.session.overview_soon(now_ms, false).await?.may_describe() {
            true => Ok(()),
            false => Err(ApiError::new(
                ErrorKind::Forbidden,
                "this needs the operation describe on the cluster",
            )),
        }
    }
}

impl FromRequestParts<Arc<App>> for User {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Self, ApiError> {
        let session = app.session(&parts.headers);
        let session = session.ok_or_else(|| ApiError::new(ErrorKind::LoginRequired, "log in first"))?;
        // A cached answer must not hide that the cluster is gone.
        session.check().await?;
        Ok(User {
            session,
            may_change: app.config.may_change(),
        })
    }
}

/// A user who may also change things.
pub(crate) struct Editor(pub(crate) Arc<Session>);

impl FromRequestParts<Arc<App>> for Editor {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Self, ApiError> {
        let user = User::from_request_parts(parts, app).await?;
        user.check_change(true)?;
        Ok(Editor(user.session))
    }
}
