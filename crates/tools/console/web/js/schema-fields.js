// Lists the fields of a schema, to say in words what has changed. Pure functions.

import { parseWithoutRounding } from "./json.js";

/** Numbers become texts that start with a null character, and are written without it. */
const parseSchema = (text) => parseWithoutRounding(text, (digits) => `\0${digits}`);
const asWritten = (value) => JSON.stringify(value).replace(/"\\u0000(-?\d[^"]*)"/g, "$1");

/** The changes between two schemas: [{ kind, field, before, after }], where kind is "added", "removed" or "changed". */
export function changedFields(type, before, after) {
  const [old, young] = [fieldsOf(type, before), fieldsOf(type, after)];
  const changes = [];
  for (const [field, description] of young) {
    const earlier = old.get(field) ?? null;
    if (earlier !== description)
      changes.push({ kind: earlier === null ? "added" : "changed", field, before: earlier, after: description });
  }
  for (const [field, description] of old)
    if (!young.has(field)) changes.push({ kind: "removed", field, before: description, after: null });
  return changes;
}

const READERS = { avro: avroFields, json: jsonFields, protobuf: protobufFields };

/** The type of each field by its path. Empty if the schema cannot be parsed. */
export function fieldsOf(type, text) {
  const found = new Map();
  try {
    READERS[type]?.(type === "protobuf" ? text : parseSchema(text), [], found);
  } catch {
    found.clear();
  }
  return found;
}

function avroFields(schema, path, found) {
  if (Array.isArray(schema)) return schema.forEach((branch) => avroFields(branch, path, found));
  if (schema === null || typeof schema !== "object") return;
  for (const field of schema.fields ?? []) {
    const own = [...path, field.name];
    const initial = "default" in field ? `, default ${asWritten(field.default)}` : "";
    found.set(own.join("."), avroType(field.type) + initial);
    avroFields(field.type, own, found);
  }
  for (const inner of [schema.type, schema.items, schema.values]) avroFields(inner, path, found);
}

function avroType(type) {
  if (Array.isArray(type)) return type.map(avroType).join(" or ");
  if (type === null || typeof type !== "object") return String(type);
  if (type.type === "array") return `array of ${avroType(type.items)}`;
  if (type.type === "map") return `map of ${avroType(type.values)}`;
  if (type.type === "enum") return `enum ${type.name} (${type.symbols.join(", ")})`;
  return type.logicalType ?? type.name ?? avroType(type.type);
}

function jsonFields(schema, path, found) {
  if (schema === null || typeof schema !== "object") return;
  for (const [name, property] of Object.entries(schema.properties ?? {})) {
    const own = [...path, name];
    const type = property.type ?? property.$ref ?? (property.enum ? "enum" : "any type");
    const values = property.enum ? ` (${property.enum.map(asWritten).join(", ")})` : "";
    found.set(
      own.join("."),
      `${[type].flat().join(" or ")}${values}${schema.required?.includes(name) ? ", required" : ""}`,
    );
    jsonFields(property, own, found);
  }
  if (schema.items) jsonFields(schema.items, path, found);
}

/** An unfinished comment ends with the text. */
const COMMENT = /\/\*(?:[^]*?\*\/|[^]*)|\/\/.*/g;
/** Longer statements are no fields. */
const STATEMENT_MAX = 500;

function protobufFields(text, _, found) {
  const open = [];
  const parts = text.replace(COMMENT, "").split(/([{};])/);
  for (let i = 0; i + 1 < parts.length; i += 2) {
    const statement = parts[i].length > STATEMENT_MAX ? "" : parts[i].trim().replace(/\s+/g, " ");
    const end = parts[i + 1];
    if (end === "{") {
      const [, kind, name] = /^(message|enum|oneof) (\S+)/.exec(statement) ?? [];
      open.push({ kind, name: kind === "oneof" ? null : name });
    } else if (end === "}") open.pop();
    else {
      const [, type, name, number] = /^(.*?) ?(\w+) = (-?\d+)/.exec(statement) ?? [];
      const path = [...open.map((block) => block.name).filter(Boolean), name].join(".");
      if (open.at(-1)?.kind && name) found.set(path, `${type ? `${type} ` : ""}= ${number}`);
    }
  }
}
