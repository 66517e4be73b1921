// Shows and edits the settings of a topic.

import { part } from "../notice.js";
import { allowed } from "../session.js";
import { settings } from "../settings.js";
import { fetchTopic, topicHeading, topicPath } from "./topic.js";

export const topicSettingsPage = {
  title: (page) => `Settings of ${page.parameters.topic}`,
  load: (page, fetch) => ({ topic: fetchTopic(page, fetch), configs: fetch(`${topicPath(page)}/configs`) }),
  view: (page) => [
    topicHeading(page),
    part(page, "configs", ({ configs }) =>
      settings(page, `${topicPath(page)}/configs`, configs, allowed(page.data.topic?.rights, "alter_configs")),
    ),
  ],
};
