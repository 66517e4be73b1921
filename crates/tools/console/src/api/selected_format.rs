//! The names of formats in requests: `long`, `avro:ID` and `protobuf:ID:MESSAGE_TYPE`.

use crate::app::App;
use crate::error::{ApiError, ErrorKind};
use crate::messages::{Format, SelectedFormat};

/// An empty name stands for the automatic format.
pub(super) fn selected_format(app: &App, name: &str) -> Result<SelectedFormat, ApiError> {
    if name.is_empty() {
        return Ok(SelectedFormat::Automatic);
    }
    if let Some(format) = Format::from_name(name) {
        return Ok(SelectedFormat::Fixed(format));
    }
    let mut parts = name.splitn(3, ':');
    let (Some("avro" | "protobuf"), Some(id)) = (parts.next(), parts.next()) else {
        return Err(ApiError::bad_request(format!("unknown format {name}")));
    };
    let schema = app.uploaded_schemas.find(id).ok_or_else(|| {
        let message = "this schema is no longer available: upload it again";
        ApiError::new(ErrorKind::NotFound, message)
    })?;
    Ok(SelectedFormat::Schema(schema, parts.next().map(str::to_owned)))
}
