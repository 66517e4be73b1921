//! The routes of one cluster: the API, and the files of the pages.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::from_fn_with_state;
use axum::response::Response;

use crate::api;
use crate::app::App;
use crate::guard::guard;

pub(crate) fn routes(app: &Arc<App>) -> Router {
    api::routes()
        .fallback(file)
        .layer(from_fn_with_state(Arc::clone(app), guard))
        .with_state(Arc::clone(app))
}

async fn file(State(app): State<Arc<App>>, request: Request) -> Response {
    app.files.serve(request.uri().path(), request.headers())
}
