// The compatibility levels of schemas in plain words.

import { visible } from "./text.js";

/** What a level requires of a new version. */
const MEANINGS = {
  BACKWARD: "Consumers with a new version can read messages of the previous version.",
  BACKWARD_TRANSITIVE: "Consumers with a new version can read messages of all older versions.",
  FORWARD: "Consumers with the previous version can read messages of a new version.",
  FORWARD_TRANSITIVE: "Consumers with any older version can read messages of a new version.",
  FULL: "A new version and the previous one can read each other's messages.",
  FULL_TRANSITIVE: "A new version and all older ones can read each other's messages.",
  NONE: "New versions are not checked.",
};

export const levelMeaning = (level) => MEANINGS[level] ?? "";

/** BACKWARD_TRANSITIVE as "backward transitive". */
export const levelName = (level) => visible(level).replaceAll("_", " ").toLowerCase();

export const LEVELS = Object.keys(MEANINGS).map((level) => [level, levelName(level)]);

export const TYPES = { avro: "Avro", protobuf: "Protobuf", json: "JSON Schema" };
