//! Parses `.proto` text (<https://protobuf.dev/reference/protobuf/>).

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use prost_reflect::prost_types::field_descriptor_proto::Label;

use super::cursor::{TokenCursor, is_identifier};
use super::syntax::{
    Constant, Definitions, EDITIONS, ENUM_NUMBERS, Enum, EnumValue, ExtensionRanges, FIELD_NUMBERS, Field,
    IMPORT_KINDS, Import, ImportKind, LABELS, Message, Method, MethodMessage, Oneof, ProtoFile, ProtoOption,
    Reservation, Service, Syntax, UNKNOWN_EDITION, VISIBILITIES, is_enabled, is_map_key, meaning,
};
use crate::strictness::Strictness;

pub(super) fn parse(text: &str, strictness: Strictness) -> Result<ProtoFile, String> {
    let mut cursor = TokenCursor::new(text);
    let syntax = syntax(&mut cursor, strictness)?;
    ProtoParser {
        cursor,
        syntax,
        strictness,
        depth: 0,
    }
    .file()
}

fn syntax(cursor: &mut TokenCursor<'_>, strictness: Strictness) -> Result<Syntax, String> {
    let (line, keyword) = (cursor.line, cursor.token);
    if !cursor.accept("syntax") && !cursor.accept("edition") {
        return Ok(Syntax::Unspecified);
    }
    cursor.require("=")?;
    let name = cursor.string()?;
    cursor.require(";")?;
    let syntax = match keyword {
        "edition" => {
            let unknown = (strictness == Strictness::Lenient).then_some(UNKNOWN_EDITION);
            meaning(&EDITIONS, &name).or(unknown).map(Syntax::Edition)
        }
        _ => meaning(&[("proto2", Syntax::Proto2), ("proto3", Syntax::Proto3)], &name),
    };
    syntax.ok_or_else(|| line.error(format_args!("the {keyword} \"{name:.40}\" is not supported")))
}

struct ProtoParser<'a> {
    cursor: TokenCursor<'a>,
    syntax: Syntax,
    strictness: Strictness,
    /// The number of messages around the cursor.
    depth: usize,
}

impl ProtoParser<'_> {
    fn file(&mut self) -> Result<ProtoFile, String> {
        let mut file = ProtoFile {
            syntax: self.syntax,
            ..ProtoFile::default()
        };
        loop {
            let token = self.cursor.token;
            match token {
                "" => return Ok(file),
                ";" => self.cursor.require(";")?,
                "package" if file.package.is_empty() => {
                    self.cursor.advance();
                    file.package = self.cursor.dotted_name()?;
                    self.cursor.require(";")?;
                }
                "import" => file.imports.push(self.import()?),
                "option" => file.options.push(self.cursor.option_statement(0)?),
                "service" => file.services.push(self.service()?),
                _ if self.accept_definition(&mut file.definitions)? => {}
                _ => return Err(self.cursor.expected("a message, enum, service, import or option")),
            }
        }
    }

    fn import(&mut self) -> Result<Import, String> {
        self.cursor.advance();
        let import = Import {
            line: self.cursor.line,
            kind: self
                .cursor
                .accept_keyword(&IMPORT_KINDS)
                .unwrap_or(ImportKind::Plain),
            path: self.cursor.string()?,
        };
        self.cursor.require(";").map(|()| import)
    }

    /// Calls `statement` for each statement in braces.
    fn block(&mut self, mut statement: impl FnMut(&mut Self) -> Result<(), String>) -> Result<(), String> {
        self.cursor.require("{")?;
        while !self.cursor.token.is_empty() && self.cursor.token != "}" {
            if !self.cursor.accept(";") {
                statement(self)?;
            }
        }
        self.cursor.require("}")
    }

    /// Reads a message, an enum or an `extend` block, if one is next.
    fn accept_definition(&mut self, definitions: &mut Definitions) -> Result<bool, String> {
        let line = self.cursor.line;
        let has_visibility = matches!(self.syntax, Syntax::Edition(_))
            && matches!(self.cursor.lookahead(), "message" | "enum");
        let visibility = has_visibility
            .then(|| self.cursor.accept_keyword(&VISIBILITIES))
            .flatten();
        if self.cursor.accept("message") {
            let mut message = Message {
                name: self.cursor.identifier()?,
                line,
                visibility,
                ..Message::default()
            };
            self.message_body(&mut message)?;
            definitions.messages.push(message);
        } else if self.cursor.accept("enum") {
            definitions.enums.push(self.enumeration(visibility)?);
        } else if self.cursor.accept("extend") {
            self.extend(definitions)?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn extend(&mut self, definitions: &mut Definitions) -> Result<(), String> {
        let extendee = self.cursor.type_name()?;
        self.block(|parser| {
            let mut field = parser.field(&mut definitions.messages, false)?;
            if field.map_key.is_some() {
                return Err(field.line.error("an extension cannot be a map"));
            }
            field.extendee = Some(extendee.clone());
            definitions.extensions.push(field);
            Ok(())
        })
    }

    fn message_body(&mut self, message: &mut Message) -> Result<(), String> {
        self.depth += 1;
        self.cursor.line.check_nesting(self.depth)?;
        self.block(|parser| {
            let token = parser.cursor.token;
            match token {
                "option" => message
                    .options
                    .push(parser.cursor.option_statement(parser.depth)?),
                "reserved" => message.reserved.push(parser.reserved(&FIELD_NUMBERS)?),
                "extensions" => message.extension_ranges.push(parser.extension_ranges()?),
                "oneof" => message.oneofs.push(parser.oneof(&mut message.nested.messages)?),
                _ if parser.accept_definition(&mut message.nested)? => {}
                _ => message
                    .fields
                    .push(parser.field(&mut message.nested.messages, false)?),
            }
            Ok(())
        })?;
        self.depth -= 1;
        Ok(())
    }

    /// The body of a group is added to `messages`.
    fn field(&mut self, messages: &mut Vec<Message>, is_in_oneof: bool) -> Result<Field, String> {
        let mut field = Field {
            line: self.cursor.line,
            label: self.cursor.accept_keyword(&LABELS),
            ..Field::default()
        };
        field.is_group = self.syntax.is_proto2() && self.cursor.accept("group");
        if self.cursor.token == "map" && self.cursor.lookahead() == "<" && !field.is_group {
            self.map_types(&mut field)?;
        } else if !field.is_group {
            field.type_name = self.cursor.type_name()?;
        }
        check_label(&field, self.syntax, self.strictness, is_in_oneof)
            .map_err(|reason| field.line.error(reason))?;
        field.name = self.cursor.identifier()?;
        self.cursor.require("=")?;
        field.number = self.cursor.integer(&FIELD_NUMBERS)?;
        field.options = self.cursor.option_list(self.depth)?;
        // Confluent's registry prints these two last.
        field
            .options
            .sort_by_key(|option| (option.name == "json_name", option.name == "default"));
        if !field.is_group {
            return self.cursor.require(";").map(|()| field);
        }
        let mut body = Message {
            name: field.name.clone(),
            line: field.line,
            ..Message::default()
        };
        self.message_body(&mut body)?;
        messages.push(body);
        field.type_name = field.name.clone();
        field.name.make_ascii_lowercase();
        Ok(field)
    }

    fn map_types(&mut self, field: &mut Field) -> Result<(), String> {
        self.cursor.advance();
        self.cursor.require("<")?;
        if !is_map_key(self.cursor.token) {
            return Err(self
                .cursor
                .expected("an integer type, bool or string as the key of a map"));
        }
        field.map_key = Some(self.cursor.advance().to_owned());
        self.cursor.require(",")?;
        field.type_name = self.cursor.type_name()?;
        self.cursor.require(">")
    }

    fn oneof(&mut self, messages: &mut Vec<Message>) -> Result<Oneof, String> {
        self.cursor.advance();
        let mut oneof = Oneof {
            line: self.cursor.line,
            name: self.cursor.identifier()?,
            ..Oneof::default()
        };
        self.block(|parser| {
            match parser.cursor.token {
                "option" => oneof.options.push(parser.cursor.option_statement(parser.depth)?),
                _ => oneof.fields.push(parser.field(messages, true)?),
            }
            Ok(())
        })?;
        Ok(oneof)
    }

    fn reserved(&mut self, allowed: &RangeInclusive<i64>) -> Result<Vec<Reservation>, String> {
        self.cursor.advance();
        let is_edition = matches!(self.syntax, Syntax::Edition(_));
        let reserved = self.cursor.separated(",", |cursor| {
            if cursor.is_at_string() {
                cursor.string().map(Reservation::Name)
            } else if is_edition && is_identifier(cursor.token) {
                cursor.identifier().map(Reservation::Name)
            } else {
                cursor
                    .range(allowed)
                    .map(|(first, last)| Reservation::Range(first, last))
            }
        })?;
        self.cursor.require(";").map(|()| reserved)
    }

    fn extension_ranges(&mut self) -> Result<ExtensionRanges, String> {
        self.cursor.advance();
        let ranges = self
            .cursor
            .separated(",", |cursor| cursor.range(&FIELD_NUMBERS))?;
        let options = self.cursor.option_list(self.depth)?;
        self.cursor
            .require(";")
            .map(|()| ExtensionRanges { ranges, options })
    }

    fn enumeration(&mut self, visibility: Option<i64>) -> Result<Enum, String> {
        let mut enumeration = Enum {
            line: self.cursor.line,
            name: self.cursor.identifier()?,
            visibility,
            ..Enum::default()
        };
        self.block(|parser| {
            match (parser.cursor.token, parser.cursor.lookahead()) {
                (_, "=") => enumeration.values.push(parser.enum_value()?),
                ("option", _) => enumeration
                    .options
                    .push(parser.cursor.option_statement(parser.depth)?),
                ("reserved", _) => enumeration.reserved.push(parser.reserved(&ENUM_NUMBERS)?),
                _ => enumeration.values.push(parser.enum_value()?),
            }
            Ok(())
        })?;
        // Other registries accept aliases without the option.
        let numbers: BTreeSet<i64> = enumeration.values.iter().map(|value| value.number).collect();
        if self.strictness == Strictness::Lenient
            && numbers.len() < enumeration.values.len()
            && !is_enabled(&enumeration.options, "allow_alias")
        {
            let enabled = Constant::Word("true".to_owned());
            enumeration.options.retain(|option| option.name != "allow_alias");
            enumeration.options.push(ProtoOption::new("allow_alias", enabled));
        }
        Ok(enumeration)
    }

    fn enum_value(&mut self) -> Result<EnumValue, String> {
        let (line, name) = (self.cursor.line, self.cursor.identifier()?);
        self.cursor.require("=")?;
        let value = EnumValue {
            name,
            line,
            number: self.cursor.integer(&ENUM_NUMBERS)?,
            options: self.cursor.option_list(self.depth)?,
        };
        self.cursor.require(";").map(|()| value)
    }

    fn service(&mut self) -> Result<Service, String> {
        self.cursor.advance();
        let mut service = Service {
            line: self.cursor.line,
            name: self.cursor.identifier()?,
            ..Service::default()
        };
        self.block(|parser| {
            match parser.cursor.token {
                "option" => service.options.push(parser.cursor.option_statement(0)?),
                _ => service.methods.push(parser.method()?),
            }
            Ok(())
        })?;
        Ok(service)
    }

    fn method(&mut self) -> Result<Method, String> {
        self.cursor.require("rpc")?;
        let mut method = Method {
            line: self.cursor.line,
            name: self.cursor.identifier()?,
            request: self.method_message()?,
            response: self
                .cursor
                .require("returns")
                .and_then(|()| self.method_message())?,
            options: Vec::new(),
        };
        if !self.cursor.accept(";") {
            self.block(|parser| {
                parser
                    .cursor
                    .option_statement(0)
                    .map(|option| method.options.push(option))
            })?;
        }
        Ok(method)
    }

    fn method_message(&mut self) -> Result<MethodMessage, String> {
        self.cursor.require("(")?;
        let is_stream = self.cursor.lookahead() != ")" && self.cursor.accept("stream");
        let type_name = self.cursor.type_name()?;
        self.cursor
            .require(")")
            .map(|()| MethodMessage { type_name, is_stream })
    }
}

fn check_label(
    field: &Field,
    syntax: Syntax,
    strictness: Strictness,
    is_in_oneof: bool,
) -> Result<(), &'static str> {
    let is_map = field.map_key.is_some();
    match (field.label, syntax) {
        _ if is_map && is_in_oneof => Err("a oneof cannot contain a map"),
        (Some(_), _) if is_map || is_in_oneof => Err("maps and the fields of a oneof cannot have a label"),
        (None, Syntax::Proto2) if !is_map && !is_in_oneof => {
            Err("a field in proto2 must be optional, required or repeated")
        }
        (Some(Label::Required), Syntax::Proto3) => Err("proto3 has no required fields"),
        (Some(Label::Optional | Label::Required), Syntax::Edition(_)) if strictness == Strictness::Strict => {
            Err("editions use features.field_presence instead of the labels optional and required")
        }
        _ => Ok(()),
    }
}
