//! `api/uploaded-schemas`: schemas for messages that were written without a registry.

use std::sync::Arc;

use axum::extract::State;
use serde::{Deserialize, Serialize};
use strom_schema_formats::SchemaKind;

use crate::app::App;
use crate::error::{ApiError, Json};
use crate::input::Input;
use crate::schemas::UploadedFile;
use crate::user::User;

const BODY_MAX: usize = 2 << 20;

#[derive(Deserialize)]
pub(super) struct UploadRequest {
    #[serde(rename = "type")]
    kind: SchemaKind,
    files: Vec<UploadedFile>,
}

#[derive(Serialize)]
pub(super) struct UploadResult {
    id: String,
    /// The message types of a Protobuf schema.
    message_types: Vec<String>,
}

/// This changes nothing in the cluster, so it also works on a read-only console.
pub(super) async fn upload(
    State(app): State<Arc<App>>,
    _: User,
    Input(request): Input<UploadRequest, BODY_MAX>,
) -> Result<Json<UploadResult>, ApiError> {
    if request.kind == SchemaKind::Json {
        return Err(ApiError::bad_request("JSON needs no schema"));
    }
    let uploaded = app.uploaded_schemas.add(request.kind, request.files).await;
    let (id, schema) =
        uploaded.map_err(|error| ApiError::bad_request(error.to_string()).in_field("schema"))?;
    Ok(Json(UploadResult {
        id,
        message_types: schema.message_types().to_vec(),
    }))
}
