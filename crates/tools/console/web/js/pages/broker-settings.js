// Shows the settings of a broker.

import { heading } from "../heading.js";
import { part } from "../notice.js";
import { settings } from "../settings.js";
import { brokerTabs } from "./broker.js";

const configsPath = (page) => `brokers/${encodeURIComponent(page.parameters.id)}/configs`;

export const brokerSettingsPage = {
  title: (page) => `Settings of broker ${page.parameters.id}`,
  load: (page, fetch) => ({ configs: fetch(configsPath(page)) }),
  view: (page) => [
    heading({ up: ["Cluster", []], title: `Broker ${page.parameters.id}`, tabs: brokerTabs(page.parameters.id) }, page),
    part(page, "configs", ({ configs }) => settings(page, configsPath(page), configs, true)),
  ],
};
