"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Nodes = void 0;
const firstPause = 200;
const maxPause = 5000;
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
                this.#list.push({ url, fails: 0, avoidUntil: 0 });
        }
        if (this.#list.length === 0)
            throw new TypeError("snipdb: there are no endpoints; give the URLs of the nodes");
        this.#next = Math.floor(Math.random() * this.#list.length);
    }
    pick(write, tried) {
        const now = performance.now();
        if (write && this.#leader && !tried.has(this.#leader))
            return this.#leader;
        this.#next++;
        const order = this.#list.map((_, i) => (this.#list[(this.#next + i) % this.#list.length]));
        const fresh = order.filter((node) => !tried.has(node));
        const node = fresh.find(({ avoidUntil }) => avoidUntil <= now) ?? soonest(fresh.length > 0 ? fresh : order);
        if (node.fails > 0)
            node.avoidUntil = now + pause(node);
        return node;
    }
    hasOther(tried) {
        const now = performance.now();
        return this.#list.some((node) => !tried.has(node) && node.avoidUntil <= now);
    }
    get size() {
        return this.#list.length;
    }
    up(node) {
        node.fails = 0;
        node.avoidUntil = 0;
    }
    down(node) {
        node.fails++;
        node.avoidUntil = performance.now() + pause(node);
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
const pause = (node) => Math.min(firstPause * 2 ** (node.fails - 1), maxPause);
const soonest = (nodes) => nodes.reduce((best, node) => (node.avoidUntil < best.avoidUntil ? node : best));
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
