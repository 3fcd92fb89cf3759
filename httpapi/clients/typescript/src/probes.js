import { failing, probeTimeout, silent } from "./nodes.js";

/** @import { Node, Nodes } from "./nodes.js" */

const requestProbeDelay = 500; // milliseconds that a request waits before its node is probed, and between probes
const pollProbeDelay = 3000; // the same for a long poll, which is expected to wait
const reviewsPerDelay = 5;
const idleCheck = 100; // how often a probe checks whether it is still needed
const newConnectionTrips = 3; // TCP, TLS and the request
const consistencyNames = ["consistency", "min_index", "max_staleness"];

/** The probes that measure nodes, and the failure detector of attempts. */
export class Probes {
  #nodes;
  #fetch;
  #headers;
  /** @type {Set<Node>} */
  #probing = new Set();
  #attempts = 0; // under way

  /**
   * @param {Nodes} nodes
   * @param {typeof globalThis.fetch} fetch
   * @param {Record<string, string>} headers
   */
  constructor(nodes, fetch, headers) {
    this.#nodes = nodes;
    this.#fetch = fetch;
    this.#headers = headers;
  }

  /**
   * Probes nodes in the background, unless that is under way.
   *
   * @param {Node[]} nodes
   * @param {URLSearchParams} query of the request whose consistency the probes get
   */
  start(nodes, query) {
    for (const node of nodes) {
      if (this.#probing.has(node)) continue;
      this.#probing.add(node);
      const consistency = new URLSearchParams([...query].filter(([name]) => consistencyNames.includes(name)));
      void this.#measure(node, String(consistency)).then((result) => {
        this.#probing.delete(node);
        this.#nodes.probed(node, result);
      });
    }
  }

  /**
   * Has the node of an attempt probed while the attempt waits.
   *
   * @param {Node} node
   * @param {URLSearchParams} query
   * @param {boolean} longPoll
   * @param {(reason: Error) => void} abandon called at each review that finds a better node
   * @returns {() => void} to call when the attempt has ended
   */
  watch(node, query, longPoll, abandon) {
    if (this.#nodes.size === 1) return () => {};
    const probeDelay = longPoll ? pollProbeDelay : requestProbeDelay;
    const review = () => {
      const { leave, due } = this.#nodes.review(node, probeDelay);
      this.start(due, query);
      if (leave) abandon(new Error("the node is silent or not ready, and another node is ready"));
      timer = setTimeout(review, probeDelay / reviewsPerDelay);
    };
    let timer = setTimeout(review, probeDelay);
    this.#attempts++;
    return () => {
      clearTimeout(timer);
      this.#attempts--;
    };
  }

  /**
   * Returns how long a node takes to get ready for a read with that consistency, or failing, or silent.
   *
   * @param {Node} node
   * @param {string} consistency
   * @returns {Promise<number>}
   */
  async #measure(node, consistency) {
    let began = performance.now();
    let checkedAt = began;
    const took = () => performance.now() - began;
    const abort = new AbortController();
    // A fetch keeps the process alive. So without a call under way, a probe ends once the node has proved slow.
    const check = () => {
      // The time for which the event loop was blocked doesn't count against the node.
      began += Math.max(performance.now() - checkedAt - idleCheck, 0);
      checkedAt = performance.now();
      const needless = this.#attempts === 0 && took() > newConnectionTrips * this.#nodes.limit;
      if (needless || took() >= probeTimeout) abort.abort();
      else timer = setTimeout(check, idleCheck);
    };
    let timer = setTimeout(check, idleCheck);
    const fetch = this.#fetch; // browsers refuse it as a method of another object
    try {
      const response = await fetch(`${node.url}/readyz${consistency && "?"}${consistency}`, {
        method: "GET",
        headers: this.#headers,
        signal: abort.signal,
        redirect: "manual",
      });
      await response.arrayBuffer(); // so that the connection can be reused
      if (response.status === 400 && consistency) return await this.#measure(node, ""); // a node of an older release
      return response.status >= 500 ? failing : took();
    } catch {
      const endedEarly = abort.signal.aborted && took() < probeTimeout;
      return endedEarly ? Math.max(node.latency, took()) : silent;
    } finally {
      clearTimeout(timer);
    }
  }
}
