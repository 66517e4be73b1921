//! Prints a syntax tree in the layout that Confluent's registry returns.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::protobuf::cursor::is_identifier;
use crate::protobuf::literals::escape;
use crate::protobuf::syntax::{
    Constant, Definitions, EDITIONS, ENUM_NUMBERS, Enum, FIELD_NUMBERS, Field, IMPORT_KINDS, LABELS, Message,
    MethodMessage, Oneof, ProtoFile, ProtoOption, Reservation, Service, Syntax, VISIBILITIES, extension_name,
    keyword,
};

/// Indentation and full names can make a text many times longer than its source.
const TEXT_LEN_MAX: usize = 8 << 20;

pub(super) fn print(file: &ProtoFile) -> Result<String, String> {
    let mut printer = Printer {
        text: String::new(),
        depth: 0,
        syntax: file.syntax,
    };
    printer.file(file);
    match printer.text.len() <= TEXT_LEN_MAX {
        true => Ok(printer.text),
        false => Err(format!(
            "the formatted schema is larger than {} MiB",
            TEXT_LEN_MAX >> 20
        )),
    }
}

struct Printer {
    text: String,
    depth: usize,
    syntax: Syntax,
}

/// The messages of one scope by their names, to find the bodies of groups.
type Bodies<'a> = BTreeMap<&'a str, &'a Message>;

impl Printer {
    /// Only the end of `text` may be a line break. Empty lines are indented too.
    fn write(&mut self, text: &str) {
        if self.text.len() > TEXT_LEN_MAX {
            return;
        }
        if self.text.ends_with('\n') {
            self.text.extend(std::iter::repeat_n("  ", self.depth));
        }
        self.text.push_str(text);
    }

    fn indented(&mut self, print: impl FnOnce(&mut Self)) {
        self.depth += 1;
        print(self);
        self.depth -= 1;
    }

    /// Prints a line break and the indented items, if there are any.
    fn section<T>(&mut self, items: impl IntoIterator<Item = T>, mut print: impl FnMut(&mut Self, T)) {
        let mut items = items.into_iter().peekable();
        self.separate(items.peek().is_some());
        self.indented(|printer| items.for_each(|item| print(printer, item)));
    }

    fn separate(&mut self, has_items: bool) {
        if has_items {
            self.write("\n");
        }
    }

    /// Prints each item on its own line, with commas between them.
    fn list<T>(&mut self, [open, close]: [&str; 2], items: &[T], print: impl Fn(&mut Self, &T)) {
        self.write(&format!("{open}\n"));
        self.indented(|printer| {
            for (count, item) in (1..).zip(items) {
                print(printer, item);
                printer.write(if count < items.len() { ",\n" } else { "\n" });
            }
        });
        self.write(close);
    }

    fn file(&mut self, file: &ProtoFile) {
        match file.syntax {
            Syntax::Unspecified => {}
            Syntax::Proto2 => self.write("syntax = \"proto2\";\n"),
            Syntax::Proto3 => self.write("syntax = \"proto3\";\n"),
            Syntax::Edition(edition) => {
                self.write(&format!(
                    "edition = \"{}\";\n",
                    keyword(&EDITIONS, &edition).unwrap_or_default()
                ));
            }
        }
        if !file.package.is_empty() {
            self.write(&format!("package {};\n", file.package));
        }
        let mut imports: Vec<_> = file.imports.iter().collect();
        imports.sort_by_key(|import| import.kind);
        self.separate(!imports.is_empty());
        for import in imports {
            let kind = prefix(&IMPORT_KINDS, Some(import.kind));
            self.write(&format!("import {kind}\"{}\";\n", escape(import.path.as_bytes())));
        }
        self.separate(!file.options.is_empty());
        file.options
            .iter()
            .for_each(|option| self.option_statement(option));
        self.separate(has_types(&file.definitions));
        self.types(&file.definitions, &[], &[]);
        let extensions = without_groups(&file.definitions.extensions);
        self.separate(!extensions.is_empty());
        for block in extensions.chunk_by(|a, b| a.extendee == b.extendee) {
            self.extend(block, &Bodies::new());
        }
        self.separate(!file.services.is_empty());
        file.services.iter().for_each(|service| self.service(service));
    }

    /// A group has a message index. So it is printed among the messages, with the `oneof` or `extend` around it.
    fn types(&mut self, definitions: &Definitions, fields: &[Field], oneofs: &[Oneof]) {
        let bodies: Bodies<'_> = definitions
            .messages
            .iter()
            .map(|body| (body.name.as_str(), body))
            .collect();
        let mut groups = BTreeMap::new();
        for group in fields
            .iter()
            .chain(&definitions.extensions)
            .filter(|field| field.is_group)
        {
            groups.insert(group.short_type_name(), GroupPlace::Alone(group));
        }
        for oneof in oneofs {
            let places = std::iter::once(GroupPlace::FirstOf(oneof))
                .chain(std::iter::repeat(GroupPlace::LaterInOneof));
            let names = oneof
                .fields
                .iter()
                .filter(|field| field.is_group)
                .map(Field::short_type_name);
            groups.extend(names.zip(places));
        }
        for message in &definitions.messages {
            match groups.get(message.name.as_str()) {
                Some(GroupPlace::Alone(group)) if group.extendee.is_some() => self.extend(&[group], &bodies),
                Some(GroupPlace::Alone(group)) => self.field(group, &bodies),
                Some(GroupPlace::FirstOf(oneof)) => self.oneof(oneof, &bodies),
                Some(GroupPlace::LaterInOneof) => {}
                None => {
                    self.write(&format!(
                        "{}message {}",
                        prefix(&VISIBILITIES, message.visibility),
                        message.name
                    ));
                    self.message_body(message);
                }
            }
        }
        definitions.enums.iter().for_each(|of| self.enumeration(of));
    }

    fn message_body(&mut self, message: &Message) {
        let no_bodies = &Bodies::new();
        self.write(" {");
        self.section(&message.reserved, |printer, items| {
            printer.reserved(items, &FIELD_NUMBERS);
        });
        self.section(&message.options, Self::option_statement);
        self.section(without_groups(&message.fields), |printer, field| {
            printer.field(field, no_bodies);
        });
        let has_no_group = |oneof: &&Oneof| oneof.fields.iter().all(|field| !field.is_group);
        let oneofs = message.oneofs.iter().filter(has_no_group);
        self.section(oneofs, |printer, oneof| printer.oneof(oneof, no_bodies));
        self.section(&message.extension_ranges, |printer, statement| {
            let ranges = statement.ranges.iter();
            let ranges: Vec<_> = ranges
                .map(|(first, last)| range(*first, *last, &FIELD_NUMBERS))
                .collect();
            printer.write(&format!("extensions {}", ranges.join(", ")));
            printer.option_list(&statement.options);
            printer.write(";\n");
        });
        let extensions = without_groups(&message.nested.extensions);
        let blocks = extensions.chunk_by(|a, b| a.extendee == b.extendee);
        self.section(blocks, |printer, block| printer.extend(block, no_bodies));
        self.separate(has_types(&message.nested));
        self.indented(|printer| printer.types(&message.nested, &message.fields, &message.oneofs));
        self.write("}\n");
    }

    fn field(&mut self, field: &Field, bodies: &Bodies<'_>) {
        let Field {
            name,
            type_name,
            number,
            ..
        } = field;
        let label = prefix(&LABELS, field.label);
        let body = bodies.get(field.short_type_name()).filter(|_| field.is_group);
        self.write(&match (&field.map_key, body) {
            (Some(key), _) => format!("map<{key}, {type_name}> {name} = {number}"),
            (_, Some(body)) => format!("{label}group {} = {number}", body.name),
            _ => format!("{label}{type_name} {name} = {number}"),
        });
        self.option_list(&field.options);
        match body {
            Some(body) => self.message_body(body),
            None => self.write(";\n"),
        }
    }

    fn oneof(&mut self, oneof: &Oneof, bodies: &Bodies<'_>) {
        self.write(&format!("oneof {} {{", oneof.name));
        self.section(&oneof.options, Self::option_statement);
        self.section(&oneof.fields, |printer, field| printer.field(field, bodies));
        self.write("}\n");
    }

    fn extend(&mut self, fields: &[&Field], bodies: &Bodies<'_>) {
        let extendee = fields.first().and_then(|field| field.extendee.as_deref());
        self.write(&format!("extend {} {{", extendee.unwrap_or_default()));
        self.section(fields, |printer, field| printer.field(field, bodies));
        self.write("}\n");
    }

    fn reserved(&mut self, items: &[Reservation], allowed: &RangeInclusive<i64>) {
        let items = items.iter().map(|item| match item {
            Reservation::Range(first, last) => range(*first, *last, allowed),
            Reservation::Name(name) if matches!(self.syntax, Syntax::Edition(_)) && is_identifier(name) => {
                name.clone()
            }
            Reservation::Name(name) => format!("\"{}\"", escape(name.as_bytes())),
        });
        self.write(&format!("reserved {};\n", items.collect::<Vec<_>>().join(", ")));
    }

    fn enumeration(&mut self, of: &Enum) {
        self.write(&format!(
            "{}enum {} {{",
            prefix(&VISIBILITIES, of.visibility),
            of.name
        ));
        self.separate(!(of.reserved.is_empty() && of.options.is_empty() && of.values.is_empty()));
        self.indented(|printer| {
            of.reserved
                .iter()
                .for_each(|items| printer.reserved(items, &ENUM_NUMBERS));
            of.options
                .iter()
                .for_each(|option| printer.option_statement(option));
            for value in &of.values {
                printer.write(&format!("{} = {}", value.name, value.number));
                printer.option_list(&value.options);
                printer.write(";\n");
            }
        });
        self.write("}\n");
    }

    fn service(&mut self, service: &Service) {
        let message =
            |of: &MethodMessage| format!("({}{})", if of.is_stream { "stream " } else { "" }, of.type_name);
        self.write(&format!("service {} {{", service.name));
        self.section(&service.options, Self::option_statement);
        self.section(&service.methods, |printer, method| {
            let (request, response) = (message(&method.request), message(&method.response));
            printer.write(&format!("rpc {} {request} returns {response}", method.name));
            if !method.options.is_empty() {
                printer.write(" {");
                printer.section(&method.options, Self::option_statement);
                printer.write("}");
            }
            printer.write(";\n");
        });
        self.write("}\n");
    }

    fn option_statement(&mut self, option: &ProtoOption) {
        self.write("option ");
        self.option(option);
        self.write(";\n");
    }

    fn option_list(&mut self, options: &[ProtoOption]) {
        match options {
            [] => {}
            [option] => {
                self.write(" [");
                self.option(option);
                self.write("]");
            }
            _ => self.list([" [", "]"], options, Self::option),
        }
    }

    fn option(&mut self, option: &ProtoOption) {
        let parts = std::iter::once(&option.name).chain(&option.path);
        let parts =
            parts.map(|part| extension_name(part).map_or_else(|| part.clone(), |name| format!("({name})")));
        self.write(&format!("{} = ", parts.collect::<Vec<_>>().join(".")));
        self.constant(&option.value);
    }

    fn constant(&mut self, constant: &Constant) {
        match constant {
            Constant::Word(word) => self.write(word),
            Constant::Text(bytes) => self.write(&format!("\"{}\"", escape(bytes))),
            Constant::List(items) => self.list(["[", "]"], items, Self::constant),
            Constant::Message(entries) => self.list(["{", "}"], entries, |printer, (name, value)| {
                printer.write(&format!("{name}: "));
                printer.constant(value);
            }),
        }
    }
}

#[derive(Clone, Copy)]
enum GroupPlace<'a> {
    Alone(&'a Field),
    FirstOf(&'a Oneof),
    LaterInOneof,
}

fn without_groups(fields: &[Field]) -> Vec<&Field> {
    fields.iter().filter(|field| !field.is_group).collect()
}

fn has_types(definitions: &Definitions) -> bool {
    !definitions.messages.is_empty() || !definitions.enums.is_empty()
}

/// The keyword and a space, or nothing.
fn prefix<T: PartialEq>(table: &[(&'static str, T)], meaning: Option<T>) -> String {
    let keyword = meaning.and_then(|meaning| keyword(table, &meaning));
    keyword.map(|keyword| format!("{keyword} ")).unwrap_or_default()
}

fn range(first: i64, last: i64, allowed: &RangeInclusive<i64>) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last == *allowed.end() => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}
