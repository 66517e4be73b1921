//! Emits the methods that visit a response's error codes.

use std::fmt::Write;

use crate::names;
use crate::schema::{Condition, Field, Message, Struct, Type};

/// Kafka's names of the fields that contain error codes.
const ERROR_FIELDS: [&str; 2] = ["ErrorCode", "PartitionErrorCode"];

/// The `Response::error_codes` method of a message.
pub(crate) fn response_method(message: &Message) -> Result<String, String> {
    let head = message.structs.first().ok_or("a message without a struct")?;
    Ok(method(message, head, "", "Whole"))
}

/// The same method for nested structs that contain error codes.
pub(crate) fn nested_methods(message: &Message) -> Result<String, String> {
    let mut out = String::new();
    for each in message.structs.iter().skip(1).filter(|each| holds(message, each)) {
        let body = method(message, each, "pub(crate) ", "Part");
        writeln!(out, "impl {} {{\n{body}}}", each.name).map_err(|e| e.to_string())?;
    }
    Ok(out)
}

fn method(message: &Message, each: &Struct, visibility: &str, scope: &str) -> String {
    let visit = "visit: &mut dyn FnMut(crate::ErrorScope, &mut i16)";
    let mut out = format!("{visibility}fn error_codes(&mut self, v: i16, {visit}) {{\n");
    for field in &each.fields {
        let name = format!("self.{}", names::field(&field.name));
        let visited = if is_error(field) {
            format!("visit(crate::ErrorScope::{scope}, &mut {name});\n")
        } else if nested(message, field) {
            let optional = each.optional(field);
            let many = matches!(field.ty, Type::Array(_));
            let items = match (many, optional) {
                (true, true) => format!("{name}.iter_mut().flatten()"),
                (true, false) | (false, true) => format!("{name}.iter_mut()"),
                (false, false) => format!("std::iter::once(&mut {name})"),
            };
            format!("{items}.for_each(|part| part.error_codes(v, visit));\n")
        } else {
            continue;
        };
        out += &match each.present(field).condition(each.versions) {
            Condition::Always => visited,
            Condition::Never => String::new(),
            Condition::When(test) => format!("if {test} {{\n{visited}}}\n"),
        };
    }
    out + "}\n"
}

fn is_error(field: &Field) -> bool {
    field.ty == Type::Int16 && ERROR_FIELDS.contains(&field.name.as_str())
}

/// Whether the field's structs contain error codes.
fn nested(message: &Message, field: &Field) -> bool {
    let ty = match &field.ty {
        Type::Array(of) => of,
        other => other,
    };
    match ty {
        Type::Struct(name) => message.struct_named(name).is_ok_and(|each| holds(message, each)),
        _ => false,
    }
}

fn holds(message: &Message, each: &Struct) -> bool {
    each.fields
        .iter()
        .any(|field| is_error(field) || nested(message, field))
}
