// A minimal virtual DOM. A view is a function that returns elements made by h. draw compares them with the page and
// changes only what differs, which preserves the focus, the selection and typed input.

/** @typedef {{ tag: string, key: string | undefined, props: Props, children: Child[] }} Element */
/** @typedef {Element | string | number | false | null | undefined} Leaf */
/** @typedef {Leaf | Children} Child */
/** @typedef {{ [index: number]: Child, map: unknown }} Children a list, also of lists */

/**
 * Attributes, and properties of the element: functions, `value`, `checked` and the like. `style` has custom
 * properties. `made` is called once, when the element is on the page, and `gone` just before it is taken away.
 * @typedef {{
 *   key?: string, style?: Record<string, string | number>, made?: (element: any) => void, gone?: (element: any) => void,
 *   value?: string, checked?: boolean, open?: boolean, disabled?: boolean, hidden?: boolean,
 *   onclick?: (event: MouseEvent) => void, onkeydown?: (event: KeyboardEvent) => void,
 *   onsubmit?: (event: SubmitEvent) => void, oninput?: (event: Input) => void, onchange?: (event: Input) => void,
 *   oncancel?: (event: Event) => void, onclose?: (event: Event) => void, ontoggle?: (event: Event) => void,
 *   [attribute: string]: unknown,
 * }} Props
 */
/** @typedef {Event & { currentTarget: HTMLInputElement }} Input */

/**
 * Describes an element. `tag` may name classes: "p.note".
 * @param {string} tag
 * @param {Props | null} [props]
 * @param {Child[]} children
 * @returns {Element}
 */
export function h(tag, props, ...children) {
  const [name = "div", ...classes] = tag.split(".");
  const all = { ...props };
  if (classes.length > 0) all.class = classes.join(" ") + (all.class ? ` ${all.class}` : "");
  const key = all.key;
  delete all.key;
  return { tag: name, key, props: all, children };
}

const svg = "http://www.w3.org/2000/svg";
const svgTags = new Set(["svg", "path", "g", "circle", "line", "rect"]);

/**
 * What an element on the page was drawn with.
 * @type {WeakMap<Node, { key: string | undefined, props: Props }>}
 */
const drawn = new WeakMap();

/**
 * Makes the children of `parent` what `children` describe. A child without a key takes the place of the one at
 * its position, so an absent one (`false`) keeps a place. Lists that change need keys.
 * @param {Node} parent
 * @param {Child[]} children
 */
export function draw(parent, children) {
  const wanted = /** @type {(Element | string)[]} */ ([]);
  flatten(children, wanted);
  const keys = new Set(wanted.map((child) => (typeof child === "string" ? undefined : child.key)));
  /** @type {Map<string, Node>} */
  const byKey = new Map();
  for (const node of [...parent.childNodes]) {
    const key = keyOf(node);
    if (key === undefined) continue;
    if (keys.has(key)) byKey.set(key, node);
    else remove(node);
  }
  let next = parent.firstChild;
  /** @param {Node} node */
  const place = (node) => {
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  };
  for (const child of wanted) {
    const key = typeof child === "string" ? undefined : child.key;
    if (key === undefined && next && keyOf(next) === undefined) {
      const old = next;
      next = next.nextSibling;
      if (!reuse(old, child)) parent.replaceChild(create(child), old);
      continue;
    }
    const old = key === undefined ? undefined : byKey.get(key);
    place(old && reuse(old, child) ? old : create(child));
  }
  while (next) {
    const rest = next.nextSibling;
    remove(next);
    next = rest;
  }
}

/** @param {Child} child @param {(Element | string)[]} out */
function flatten(child, out) {
  if (Array.isArray(child)) for (const each of child) flatten(each, out);
  else if (typeof child === "object" && child) out.push(/** @type {Element} */ (child));
  else out.push(child === 0 || child ? String(child) : "");
}

/** @param {ChildNode} node */
function remove(node) {
  drawn.get(node)?.props.gone?.(node);
  node.remove();
}

/** @param {Node} node */
const keyOf = (node) => drawn.get(node)?.key;

/**
 * Patches a node to match the child. It returns false if the node has to be replaced.
 * @param {Node} node
 * @param {Element | string} child
 */
function reuse(node, child) {
  if (typeof child === "string") {
    if (node.nodeType !== Node.TEXT_NODE) return false;
    if (node.nodeValue !== child) node.nodeValue = child;
    return true;
  }
  if (node.nodeName.toLowerCase() !== child.tag || !drawn.has(node)) return false;
  update(/** @type {HTMLElement} */ (node), child);
  return true;
}

/** @param {Element | string} child @returns {Node} */
function create(child) {
  if (typeof child === "string") return document.createTextNode(child);
  const element = svgTags.has(child.tag)
    ? /** @type {any} */ (document.createElementNS(svg, child.tag))
    : document.createElement(child.tag);
  drawn.set(element, { key: child.key, props: {} });
  update(element, child);
  if (child.props.made) queueMicrotask(() => child.props.made?.(element));
  return element;
}

/** @param {HTMLElement} element @param {Element} child */
function update(element, child) {
  const old = drawn.get(element)?.props ?? {};
  for (const name of Object.keys(old)) {
    if (!(name in child.props)) set(element, name, undefined, old[name]);
  }
  for (const [name, value] of Object.entries(child.props)) set(element, name, value, old[name]);
  drawn.set(element, { key: child.key, props: child.props });
  draw(element, child.children);
  // The options must be there before one is chosen.
  if (element instanceof HTMLSelectElement && typeof child.props.value === "string")
    element.value = child.props.value;
}

const properties = new Set(["value", "checked", "disabled", "hidden", "indeterminate"]);

/** @param {any} element @param {string} name @param {any} value @param {any} old */
function set(element, name, value, old) {
  if (name === "made" || name === "gone") return;
  if (name === "style") {
    for (const [property, each] of Object.entries(value ?? {}))
      element.style.setProperty(property, String(each));
  } else if (name.startsWith("on")) {
    element[name] = value ?? null;
  } else if (properties.has(name)) {
    // What somebody typed stays, unless the program wants another value than before.
    if (value !== old && element[name] !== value) element[name] = value ?? (name === "value" ? "" : false);
  } else if (value === old) {
    return;
  } else if (value === undefined || value === null || value === false) {
    element.removeAttribute(name);
  } else {
    element.setAttribute(name, value === true && !name.startsWith("aria-") ? "" : String(value));
  }
}
