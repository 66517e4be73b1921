// Links from a topic to its schemas and to the failed connectors that use it.

import { get, path } from "./api.js";
import { connectorPath } from "./connector-state.js";
import { address } from "./route.js";
import { session } from "./session.js";
import { name } from "./text.js";
import { h } from "./view.js";

const SHOWN_MAX = 4;

/** The links appear when the services have responded. A service that does not respond does not delay the page. */
export function topicServices(page) {
  const { topic } = page.parameters;
  const load = (service, address, query, read) => {
    if (!session.services.includes(service)) return [];
    const known = (page.state.services ??= {});
    if (known[service] === undefined) {
      known[service] = [];
      get(address, query, page.left.signal)
        .then((found) => {
          known[service] = read(found);
          page.redraw();
        })
        .catch(() => {});
    }
    return known[service];
  };
  const subjects = load("schemas", path`topics/${topic}/subjects`, {}, ({ subjects }) => subjects);
  const failures = load("connect", "connect", { topic }, ({ clusters }) =>
    clusters.flatMap(({ failures }) => failures),
  );
  return [
    links(subjects.length === 1 ? ", schema " : ", schemas ", subjects, ({ subject }) => [
      subject,
      ["schemas", subject],
    ]),
    links(
      failures.length === 1 ? ", failed connector " : ", failed connectors ",
      failures,
      (failure) => [failure.connector, connectorPath(failure)],
      "bad",
    ),
  ];
}

const links = (title, items, linkOf, level = null) =>
  items.length > 0 && [
    h("span", { class: level }, title),
    items.slice(0, SHOWN_MAX).map((item, i) => {
      const [text, to] = linkOf(item);
      return [i > 0 ? ", " : "", h("a", { href: address(to) }, name(text))];
    }),
    items.length > SHOWN_MAX && ` and ${items.length - SHOWN_MAX} more`,
  ];
