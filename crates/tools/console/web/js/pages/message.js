// Shows a single message, with links to the previous and next one.

import { selectedFormats } from "../format-field.js";
import { heading } from "../heading.js";
import { messageDetails, messagePath } from "../message.js";
import { part } from "../notice.js";
import { address } from "../route.js";
import { name } from "../text.js";
import { h } from "../view.js";

const pathOf = ({ parameters: { topic, partition, offset } }) => messagePath(topic, partition, offset);

export const messagePage = {
  title: ({ parameters }) => `Message ${parameters.offset} of ${parameters.topic} ${parameters.partition}`,
  load: (page, fetch) => ({
    message: fetch(pathOf(page), selectedFormats(page)),
  }),
  view: (page) => {
    const { topic, partition, offset } = page.parameters;
    const neighbour = (distance, rel, text) =>
      h(
        "a",
        {
          class: "button",
          rel,
          href: address(["topics", topic, "messages", partition, String(Number(offset) + distance)], page.query),
        },
        text,
      );
    return [
      heading(
        {
          up: [name(topic), ["topics", topic]],
          title: `Partition ${partition}, offset ${offset}`,
          actions: [Number(offset) > 0 && neighbour(-1, "prev", "Previous"), neighbour(1, "next", "Next")],
        },
        page,
      ),
      part(page, "message", (message) => messageDetails(page, topic, message)),
    ];
  },
};
