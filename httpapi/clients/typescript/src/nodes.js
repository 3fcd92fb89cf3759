/**
 * A node of the cluster.
 *
 * @typedef {object} Node
 * @property {string} url its base URL, without a slash at the end
 * @property {number} fails how many times in a row it didn't respond
 * @property {number} avoidUntil a time of performance.now()
 */

// A node that doesn't respond is avoided for a time that doubles with each failure, in milliseconds.
const firstPause = 200;
const maxPause = 5000;

/** The nodes, and which one leads. */
export class Nodes {
  /** @type {Node[]} */
  #list = [];
  /** @type {Node | undefined} */
  #leader;
  #next = 0;

  /** @param {readonly string[]} endpoints */
  constructor(endpoints) {
    for (const endpoint of endpoints) {
      const url = normal(endpoint);
      if (!url) {
        throw new TypeError(`snipdb: endpoint ${JSON.stringify(endpoint)} is not a base URL like http://10.0.0.1:8001`);
      }
      if (!this.#list.some((node) => node.url === url)) this.#list.push({ url, fails: 0, avoidUntil: 0 });
    }
    if (this.#list.length === 0) throw new TypeError("snipdb: there are no endpoints; give the URLs of the nodes");
    this.#next = Math.floor(Math.random() * this.#list.length); // so that clients don't all begin with the same node
  }

  /**
   * Chooses the node for an attempt: for a write the leader if it is known, otherwise the next one that responds.
   *
   * @param {boolean} write
   * @param {ReadonlySet<Node>} tried nodes that have just refused the call
   * @returns {Node}
   */
  pick(write, tried) {
    const now = performance.now();
    if (write && this.#leader && !tried.has(this.#leader)) return this.#leader;
    this.#next++;
    const order = this.#list.map((_, i) => /** @type {Node} */ (this.#list[(this.#next + i) % this.#list.length]));
    const fresh = order.filter((node) => !tried.has(node));
    const node = fresh.find(({ avoidUntil }) => avoidUntil <= now) ?? soonest(fresh.length > 0 ? fresh : order);
    if (node.fails > 0) node.avoidUntil = now + pause(node); // this call finds out whether it is back
    return node;
  }

  /**
   * Reports whether a node is left that responds and isn't among those tried.
   *
   * @param {ReadonlySet<Node>} tried
   */
  hasOther(tried) {
    const now = performance.now();
    return this.#list.some((node) => !tried.has(node) && node.avoidUntil <= now);
  }

  get size() {
    return this.#list.length;
  }

  /** @param {Node} node it responded */
  up(node) {
    node.fails = 0;
    node.avoidUntil = 0;
  }

  /** @param {Node} node it didn't respond */
  down(node) {
    node.fails++;
    node.avoidUntil = performance.now() + pause(node);
    this.follows(node);
  }

  /** @param {Node} node it doesn't lead */
  follows(node) {
    if (this.#leader === node) this.#leader = undefined;
  }

  /**
   * Notes the leader.
   *
   * @param {Node | string | null | undefined} leader the node, or its URL as another node knows it
   * @returns {Node | undefined} the node, if it is one of the endpoints
   */
  leads(leader) {
    const node = typeof leader === "string" ? this.#list.find(({ url }) => url === normal(leader)) : leader;
    if (node) this.#leader = node;
    return node ?? undefined;
  }
}

/** @param {Node} node */
const pause = (node) => Math.min(firstPause * 2 ** (node.fails - 1), maxPause);

/** @param {Node[]} nodes */
const soonest = (nodes) => nodes.reduce((best, node) => (node.avoidUntil < best.avoidUntil ? node : best));

/**
 * Returns a base URL as the client writes it, or "" if it is none.
 *
 * @param {string} text
 */
function normal(text) {
  let url;
  try {
    url = new URL(text.includes("://") ? text : `http://${text}`);
  } catch {
    return "";
  }
  if (!/^https?:$/.test(url.protocol) || url.search || url.hash || url.username) return "";
  return url.href.replace(/\/+$/, "");
}
