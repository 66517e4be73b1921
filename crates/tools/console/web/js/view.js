// Draws pages from descriptions. Only changes what differs from the current DOM, so that focus, selection and scroll
// position stay. Text always becomes text nodes, so it cannot inject markup.

const PROPERTIES = new Set(["value", "checked", "indeterminate"]);

/** Describes an element: h("a", { href: "#/topics" }, "Topics"). Children can be nested lists. Skips null and false. */
export function h(tag, attributes, ...children) {
  const shown = children.flat(Infinity).filter((child) => child !== null && child !== undefined && child !== false);
  return { tag, attributes: attributes ?? {}, children: shown };
}

/** Updates the children of `parent` to match `children`. Elements with a `key` are reused when they move. */
export function draw(parent, children) {
  const keyed = new Map();
  for (const node of parent.childNodes) if (node.drawnKey !== undefined) keyed.set(node.drawnKey, node);
  const wanted = new Set(children.map((child) => child.attributes?.key));
  let next = parent.firstChild;
  for (const child of children) {
    while (next?.drawnKey !== undefined && !wanted.has(next.drawnKey)) next = removeAndAdvance(next);
    const key = child.attributes?.key;
    const candidate = key === undefined ? next : keyed.get(key);
    const node = candidate && fits(candidate, child) ? candidate : create(child, parent);
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
    update(node, child);
  }
  while (next) next = removeAndAdvance(next);
}

function removeAndAdvance(node) {
  const after = node.nextSibling;
  node.remove();
  return after;
}

function fits(node, child) {
  if (child.tag === undefined) return node.nodeType === Node.TEXT_NODE;
  return node.drawnTag === child.tag && node.drawnKey === child.attributes.key;
}

function create(child, parent) {
  if (child.tag === undefined) return document.createTextNode("");
  const inSvg = child.tag === "svg" || parent.namespaceURI === "http://www.w3.org/2000/svg";
  const element = inSvg
    ? document.createElementNS("http://www.w3.org/2000/svg", child.tag)
    : document.createElement(child.tag);
  element.drawnTag = child.tag;
  element.drawnKey = child.attributes.key;
  element.drawn = {};
  if (child.attributes.created) queueMicrotask(() => child.attributes.created(element));
  return element;
}

function update(node, child) {
  if (child.tag === undefined) {
    const text = String(child);
    if (node.data !== text) node.data = text;
    return;
  }
  const before = node.drawn;
  const after = child.attributes;
  for (const name in before) if (!(name in after)) setAttribute(node, name, undefined);
  for (const name in after)
    if (!PROPERTIES.has(name) && before[name] !== after[name]) setAttribute(node, name, after[name]);
  draw(node, child.children);
  // The value of a select can only be set after its options exist.
  for (const name in after) if (PROPERTIES.has(name) && node[name] !== after[name]) node[name] = after[name];
  node.drawn = after;
}

function setAttribute(element, name, value) {
  if (name === "key" || name === "created") return;
  if (name.startsWith("on")) element[name] = value ?? null;
  else if (name.startsWith("--")) element.style.setProperty(name, value ?? "");
  else if (value === undefined || value === null || value === false) element.removeAttribute(name);
  else element.setAttribute(name, value === true ? "" : value);
}
