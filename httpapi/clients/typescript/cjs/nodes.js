"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Nodes = exports.silent = exports.failing = exports.probeTimeout = void 0;
const slowFactor = 2;
const slowMargin = 30;
exports.probeTimeout = 1500;
const pauseFactor = 5;
const minPause = 1000;
const maxPause = 30_000;
exports.failing = 3_600_000;
exports.silent = Infinity;
const unmeasured = { latency: 0, suspect: false, failingUntil: 0, probeResult: 0, probedAt: -Infinity, nextProbe: 0 };
class Nodes {
    #list = [];
    #leader;
    #next = 0;
    constructor(endpoints) {
        for (const endpoint of endpoints) {
            const url = normal(endpoint);
            if (!url) {
                throw new TypeError(`snipdb: endpoint ${JSON.stringify(endpoint)} is not a base URL like http://10.0.0.1:8001`);
            }
            if (!this.#list.some((node) => node.url === url))
                this.#list.push({ url, ...unmeasured });
        }
        if (this.#list.length === 0)
            throw new TypeError("snipdb: there are no endpoints; give the URLs of the nodes");
        this.#next = Math.floor(Math.random() * this.#list.length);
    }
    pick(write, tried) {
        const leader = this.#leader;
        if (write && leader && !tried.has(leader) && leader.latency < exports.failing)
            return { node: leader, due: [] };
        const untried = tried.size < this.size ? this.#list.filter((node) => !tried.has(node)) : this.#list;
        const limit = slowAbove(quickest(untried));
        const quick = untried.filter(({ latency }) => latency <= limit);
        this.#next++;
        const chosen = (quick[this.#next % quick.length]);
        const due = this.#list.filter((node) => {
            const slowForReads = node.latency > limit || (node.suspect && node === chosen);
            const inDoubt = node.latency >= exports.failing || (slowForReads && !write);
            return inDoubt && this.size > 1 && performance.now() >= node.nextProbe;
        });
        return { node: chosen, due };
    }
    hasOther(tried, evenSilent) {
        return this.#list.some((node) => !tried.has(node) && (evenSilent || node.latency < exports.silent));
    }
    get size() {
        return this.#list.length;
    }
    get limit() {
        return slowAbove(quickest(this.#list));
    }
    review(node, probeDelay) {
        const fresh = this.#list.filter(({ probedAt }) => performance.now() - probedAt < probeDelay);
        const failed = fresh.includes(node) && node.probeResult >= exports.failing;
        const leave = failed && fresh.some(({ probeResult }) => slowAbove(probeResult) < exports.probeTimeout);
        const wanted = failed ? this.#list : [node];
        return { leave, due: wanted.filter((other) => !fresh.includes(other)) };
    }
    probed(node, result) {
        const now = performance.now();
        node.suspect = false;
        node.probeResult = result;
        node.probedAt = now;
        node.nextProbe = now + (result < exports.failing ? pauseAfter(result) : minPause);
        node.latency = now < node.failingUntil ? Math.max(result, exports.failing) : result;
    }
    served(node, began) {
        if (began < node.probedAt)
            return;
        node.latency = Math.min(node.latency, performance.now() - began);
        node.failingUntil = 0;
    }
    waited(node, took) {
        node.suspect ||= took > this.limit;
    }
    failed(node, wasted) {
        const now = performance.now();
        if (node.latency < exports.failing) {
            node.latency = exports.failing;
            node.nextProbe = now + minPause;
        }
        if (wasted > 0 && node.probeResult < exports.failing)
            node.failingUntil = now + pauseAfter(wasted);
        this.follows(node);
    }
    follows(node) {
        if (this.#leader === node)
            this.#leader = undefined;
    }
    leads(leader) {
        const node = typeof leader === "string" ? this.#list.find(({ url }) => url === normal(leader)) : leader;
        if (node)
            this.#leader = node;
        return node ?? undefined;
    }
}
exports.Nodes = Nodes;
const quickest = (nodes) => Math.min(...nodes.map(({ latency }) => latency));
const slowAbove = (latency) => slowFactor * latency + slowMargin;
const pauseAfter = (took) => Math.min(Math.max(pauseFactor * took, minPause), maxPause);
function normal(text) {
    let url;
    try {
        url = new URL(text.includes("://") ? text : `http://${text}`);
    }
    catch {
        return "";
    }
    if (!/^https?:$/.test(url.protocol) || url.search || url.hash || url.username)
        return "";
    return url.href.replace(/\/+$/, "");
}
