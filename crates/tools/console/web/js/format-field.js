// Selects the format in which keys and values are shown. For Avro and Protobuf without a registry, users upload a schema.

import { post } from "./api.js";
import { refine, selectField } from "./filter.js";
import { form, perform, select, submitButton, textField, valueOf } from "./form.js";
import { FORMAT_NAMES, FORMATS } from "./formats.js";
import { visible } from "./text.js";
import { h } from "./view.js";

/** The parameters of the API for the selected formats. */
export const selectedFormats = ({ query }) => ({ key_format: query.key_format, value_format: query.value_format });

const SCHEMAS = [
  ["avro", "Avro …"],
  ["protobuf", "Protobuf …"],
];

/** `which` is "key" or "value". */
export function formatField(page, which, content) {
  const parameter = `${which}_format`;
  const selected = page.query[parameter] ?? "";
  const upload = page.state.upload?.which === which ? page.state.upload : null;
  // Uploaded schemas are not in the list, so the selected one is added.
  const isUploaded = selected.includes(":");
  const options = [
    ["", selected === "" ? `Automatic: ${FORMAT_NAMES[content.format] ?? content.format}` : "Automatic"],
    ...FORMATS,
    isUploaded && [selected, `${FORMAT_NAMES[selected.split(":")[0]] ?? "Other"} with this schema`],
    ...SCHEMAS,
  ].filter(Boolean);
  const choose = (format) => {
    const type = SCHEMAS.some(([name]) => name === format) ? format : null;
    page.state.upload = type && { which, type };
    page.redraw();
    if (!type) useFormat(page, parameter, format || null);
  };
  return [
    selectField(`Format of the ${which}`, upload?.type ?? selected, options, choose),
    upload && uploadForm(page, parameter, upload),
  ];
}

/** The selected message stays the same. */
function useFormat(page, parameter, format) {
  page.state.upload = null;
  refine(page, { [parameter]: format, message: page.query.message });
}

function uploadForm(page, parameter, upload) {
  const { type, uploaded } = upload;
  const send = () =>
    perform(page, "upload", async () => {
      const files = upload.files ?? [{ name: "", text: valueOf(page, "schema") }];
      upload.uploaded = await post("uploaded-schemas", { type, files });
      const { id, message_types: types } = upload.uploaded;
      if (types.length <= 1) useFormat(page, parameter, `${type}:${id}`);
    });
  const readFiles = async (event) => {
    const chosen = [...event.target.files];
    upload.files = await Promise.all(chosen.map(async (file) => ({ name: file.name, text: await file.text() })));
    send();
  };
  const types = uploaded?.message_types ?? [];
  if (types.length > 1) {
    const use = () => useFormat(page, parameter, `${type}:${uploaded.id}:${valueOf(page, "message-type", types.at(-1))}`);
    return form(
      { class: "upload" },
      use,
      select(
        page,
        "message-type",
        "Message type",
        types.map((name) => [name, name]),
        { initial: types.at(-1) },
      ),
      h("div", { class: "buttons" }, submitButton(page, "use", "Use")),
    );
  }
  const refused = valueOf(page, "schema").trim() === "" ? "Enter a schema, or choose files" : null;
  return form(
    { class: "upload" },
    () => {
      upload.files = null;
      send();
    },
    textField(page, "schema", type === "avro" ? "Avro schema (.avsc)" : "Protobuf schema (.proto)", {
      rows: 6,
      class: "code",
      wrong: page.state.failed && visible(page.state.failed.error.message),
    }),
    h(
      "label",
      { class: "field" },
      h("span", { class: "label" }, "Or files, with those that they import"),
      h("input", { type: "file", multiple: true, accept: ".avsc,.proto,.json,.txt", onchange: readFiles }),
    ),
    h("div", { class: "buttons" }, submitButton(page, "upload", "Use", { refused })),
  );
}
