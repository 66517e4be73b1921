// The heading and data that all pages of a topic share.

import { path } from "../api.js";
import { bytes, count, plural, rate } from "../format.js";
import { actionLink, actionMenu, heading, NOT_LOADED } from "../heading.js";
import { allowed } from "../session.js";
import { name } from "../text.js";
import { topicServices } from "../topic-services.js";
import { trendLine } from "../trend.js";

export const topicPath = (page) => path`topics/${page.parameters.topic}`;
export const fetchTopic = (page, fetch) => fetch(topicPath(page));

const TABS = [
  ["Messages", []],
  ["Partitions", ["partitions"]],
  ["Groups", ["groups"]],
  ["Settings", ["settings"]],
  ["Produce", ["produce"]],
];

/** The heading of a topic's pages, with their tabs. */
export function topicHeading(page) {
  const { topic } = page.parameters;
  const known = page.data.topic;
  const actions = actionMenu("Actions", [
    actionLink("Delete records …", ["topics", topic, "delete-records"], {
      permitted: allowed(known?.rights, "delete"),
    }),
    actionLink("Delete topic …", ["topics", topic, "delete"], { permitted: allowed(known?.rights, "delete") }),
  ]);
  const tabs = TABS.map(([text, more]) => [text, ["topics", topic, ...more]]);
  return heading(
    {
      up: ["Topics", ["topics"]],
      title: name(topic),
      about: known ? [aboutTopic(known), topicServices(page), trendLine(known.trend, rate)] : NOT_LOADED,
      tabs,
      actions,
    },
    page,
  );
}

const aboutTopic = (topic) => [
  `${plural(topic.partitions, "partition")}, replication factor ${topic.replicas}, ${bytes(topic.bytes)}`,
  topic.records === null ? "" : `, ${plural(topic.records, "record")}`,
  topic.records_per_second > 0 ? `, ${rate(topic.records_per_second)} written` : "",
  topic.offline > 0 ? `, ${count(topic.offline)} offline` : "",
  topic.under_replicated > 0 ? `, ${count(topic.under_replicated)} under-replicated` : "",
];
