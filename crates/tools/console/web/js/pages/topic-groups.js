// Lists the groups that read a topic.

import { count } from "../format.js";
import { empty, part } from "../notice.js";
import { address } from "../route.js";
import { table } from "../table.js";
import { name } from "../text.js";
import { h } from "../view.js";
import { groupState } from "./groups.js";
import { fetchTopic, topicHeading, topicPath } from "./topic.js";

export const topicGroupsPage = {
  title: (page) => `Groups of ${page.parameters.topic}`,
  refreshEvery: 5000,
  load: (page, fetch) => ({ topic: fetchTopic(page, fetch), groups: fetch(`${topicPath(page)}/groups`) }),
  view: (page) => [topicHeading(page), part(page, "groups", ({ groups }) => readers(groups))],
};

function readers(groups) {
  if (groups.length === 0) return empty("No group reads this topic", "Groups appear here when they commit an offset.");
  const columns = [
    {
      title: "Group",
      class: "main",
      cell: (group) => h("a", { class: "row", href: address(["groups", group.group]) }, name(group.group)),
    },
    { title: "State", cell: groupState },
    { title: "Lag in this topic", number: true, cell: (group) => count(group.lag) },
  ];
  return table({ label: "Groups", columns, rows: groups, key: (group) => group.group });
}
