// Addresses of the clusters of this console. Each cluster has its own folder, such as clusters/test/#/topics. The root
// shows the list of all clusters, or the only one.

import { session } from "./session.js";

const isInFolder = () => /\/clusters\/[^/]+\/$/.test(location.pathname);

export const hasSeveral = () => session.clusters.length > 1;

/** Whether this address shows the list of all clusters. */
export const isOverview = () => hasSeveral() && !isInFolder();

/** The address of the list of all clusters. */
export const overviewAddress = () => (isInFolder() ? "../../#/" : "#/");

/** The folder of a cluster, relative to this page. */
export const clusterAddress = (name) => `${isInFolder() ? "../" : "clusters/"}${encodeURIComponent(name)}/`;

/** The current page, for openPlace(). */
export const currentPlace = () => ({ cluster: isInFolder() ? session.cluster : null, hash: location.hash });

/** Opens a page of this console. `hash` is a URL fragment. */
export const openPlace = ({ cluster = null, hash = "" }) =>
  location.replace(`${cluster === null ? "./" : clusterAddress(cluster)}#${String(hash).replace(/^#/, "")}`);
