// Chooses nodes by their measured latency. The rule is in the manual's NETWORK.md. Times are milliseconds.

/**
 * A node of the cluster.
 *
 * @typedef {object} Node
 * @property {string} url its base URL, without a slash at the end
 * @property {number} latency the duration of the last probe, or of a later request if that was quicker
 * @property {boolean} suspect set after a slow read. Only a probe can tell whether the node or the query was slow
 * @property {number} failingUntil until this performance.now(), the node counts as failing even if it passes a probe
 * @property {number} probeResult
 * @property {number} probedAt
 * @property {number} nextProbe
 */

// A node is slow if its latency exceeds slowFactor times that of the quickest node, plus slowMargin.
const slowFactor = 2;
const slowMargin = 30;
export const probeTimeout = 1500; // enough for a new TLS connection over a round trip of 300 ms
// After a successful probe, the client waits pauseFactor times the probe's duration before it probes that node
// again. The pause is at least minPause and at most maxPause.
const pauseFactor = 5;
const minPause = 1000;
const maxPause = 30_000;
// These are sentinel latencies, higher than any real one, so that such nodes are chosen last.
export const failing = 3_600_000; // the node has failed a request, or is not ready
export const silent = Infinity; // the node has not responded to its probe

const unmeasured = { latency: 0, suspect: false, failingUntil: 0, probeResult: 0, probedAt: -Infinity, nextProbe: 0 };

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
      if (!this.#list.some((node) => node.url === url)) this.#list.push({ url, ...unmeasured });
    }
    if (this.#list.length === 0) throw new TypeError("snipdb: there are no endpoints; give the URLs of the nodes");
    this.#next = Math.floor(Math.random() * this.#list.length); // so that clients don't all begin with the same node
  }

  /**
   * Chooses the node for an attempt: for a write the leader if it is known, otherwise the next quick one.
   *
   * @param {boolean} write
   * @param {ReadonlySet<Node>} tried nodes that have just refused the call
   * @returns {{ node: Node, due: Node[] }} `due` lists the nodes that the caller must probe
   */
  pick(write, tried) {
    const leader = this.#leader;
    if (write && leader && !tried.has(leader) && leader.latency < failing) return { node: leader, due: [] };
    const untried = tried.size < this.size ? this.#list.filter((node) => !tried.has(node)) : this.#list;
    const limit = slowAbove(quickest(untried));
    const quick = untried.filter(({ latency }) => latency <= limit);
    this.#next++;
    const chosen = /** @type {Node} */ (quick[this.#next % quick.length]);
    const due = this.#list.filter((node) => {
      // A node is suspect after a slow read. Probe it in parallel with its next read, so that the probe waits for the
      // same log index as the read, and shows whether the node is lagging.
      const slowForReads = node.latency > limit || (node.suspect && node === chosen);
      const inDoubt = node.latency >= failing || (slowForReads && !write);
      return inDoubt && this.size > 1 && performance.now() >= node.nextProbe;
    });
    return { node: chosen, due };
  }

  /**
   * Reports whether a node is left that is not among those tried.
   *
   * @param {ReadonlySet<Node>} tried
   * @param {boolean} evenSilent whether a silent node counts
   */
  hasOther(tried, evenSilent) {
    return this.#list.some((node) => !tried.has(node) && (evenSilent || node.latency < silent));
  }

  get size() {
    return this.#list.length;
  }

  /** The latency above which a node gets no reads. */
  get limit() {
    return slowAbove(quickest(this.#list));
  }

  /**
   * Decides whether a request that has waited for `probeDelay` should switch to another node. It should if, within the
   * last `probeDelay`, its node has failed a probe and another node has passed one quickly.
   *
   * @param {Node} node
   * @param {number} probeDelay
   * @returns {{ leave: boolean, due: Node[] }} `due` lists the nodes that the caller must probe
   */
  review(node, probeDelay) {
    const fresh = this.#list.filter(({ probedAt }) => performance.now() - probedAt < probeDelay);
    const failed = fresh.includes(node) && node.probeResult >= failing;
    const leave = failed && fresh.some(({ probeResult }) => slowAbove(probeResult) < probeTimeout);
    const wanted = failed ? this.#list : [node];
    return { leave, due: wanted.filter((other) => !fresh.includes(other)) };
  }

  /**
   * @param {Node} node
   * @param {number} result the duration of the node's probe, or one of the constants `failing` and `silent`
   */
  probed(node, result) {
    const now = performance.now();
    node.suspect = false;
    node.probeResult = result;
    node.probedAt = now;
    node.nextProbe = now + (result < failing ? pauseAfter(result) : minPause);
    node.latency = now < node.failingUntil ? Math.max(result, failing) : result;
  }

  /**
   * Records a request that the node has served. The duration includes the node's work on the request, so it may lower
   * the node's estimated latency, but never raises it.
   *
   * @param {Node} node
   * @param {number} began
   */
  served(node, began) {
    // If a probe has finished since the request began, keep the probe's result, which is more up to date.
    if (began < node.probedAt) return;
    node.latency = Math.min(node.latency, performance.now() - began);
    node.failingUntil = 0;
  }

  /**
   * @param {Node} node
   * @param {number} took how long a read has waited for the node, with or without a response
   */
  waited(node, took) {
    node.suspect ||= took > this.limit;
  }

  /**
   * @param {Node} node the node that has failed a request
   * @param {number} wasted how long the request waited until it timed out, or 0
   */
  failed(node, wasted) {
    const now = performance.now();
    if (node.latency < failing) {
      node.latency = failing;
      node.nextProbe = now + minPause;
    }
    // If a request timed out although the last probe was fine, avoid the node for a while, whatever further probes say.
    // Probes miss some faults: for example, a proxy may answer them itself.
    if (wasted > 0 && node.probeResult < failing) node.failingUntil = now + pauseAfter(wasted);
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

/** @param {Node[]} nodes */
const quickest = (nodes) => Math.min(...nodes.map(({ latency }) => latency));

/** @param {number} latency of the quickest node */
const slowAbove = (latency) => slowFactor * latency + slowMargin;

/** @param {number} took */
const pauseAfter = (took) => Math.min(Math.max(pauseFactor * took, minPause), maxPause);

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
