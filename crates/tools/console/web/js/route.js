// Addresses of pages, such as #/topics/orders/messages?search=refund. They are in the URL fragment, because browsers
// and proxies rewrite names such as ".." or "a/b" in paths.

/** Parses a URL fragment: { path: ["topics", "orders"], query: { search: "refund" } }. */
export function parse(hash) {
  const [path, query = ""] = hash.replace(/^#?\/?/, "").split(/\?(.*)/s);
  return {
    path: path === "" ? [] : path.split("/").map(decode),
    query: Object.fromEntries(new URLSearchParams(query)),
  };
}

function decode(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

/** The address of a page. Empty or null query parameters are left out. */
export function address(path, query = {}) {
  return `#/${path.map(encodeURIComponent).join("/")}${queryString(query)}`;
}

/** "?a=1&b=2", or an empty string. */
export function queryString(query) {
  const set = Object.entries(query).filter(([, value]) => value !== undefined && value !== null && value !== "");
  return set.length === 0 ? "" : `?${new URLSearchParams(set)}`;
}

/**
 * Finds `path` in a table of [pattern, page]. Returns { page, parameters }, with the values of `:name` in the pattern.
 */
export function find(table, path) {
  for (const [pattern, page] of table) {
    const parts = pattern.split("/").filter(Boolean);
    if (parts.length !== path.length) continue;
    if (!parts.every((part, i) => part.startsWith(":") || part === path[i])) continue;
    const named = parts.map((part, i) => [part.slice(1), path[i]]).filter((_, i) => parts[i].startsWith(":"));
    return { page, parameters: Object.fromEntries(named) };
  }
  return null;
}
