"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Probes = void 0;
const nodes_js_1 = require("./nodes.js");
const requestProbeDelay = 500;
const pollProbeDelay = 3000;
const reviewsPerDelay = 5;
const idleCheck = 100;
const newConnectionTrips = 3;
const consistencyNames = ["consistency", "min_index", "max_staleness"];
class Probes {
    #nodes;
    #fetch;
    #headers;
    #probing = new Set();
    #attempts = 0;
    constructor(nodes, fetch, headers) {
        this.#nodes = nodes;
        this.#fetch = fetch;
        this.#headers = headers;
    }
    start(nodes, query) {
        for (const node of nodes) {
            if (this.#probing.has(node))
                continue;
            this.#probing.add(node);
            const consistency = new URLSearchParams([...query].filter(([name]) => consistencyNames.includes(name)));
            void this.#measure(node, String(consistency)).then((result) => {
                this.#probing.delete(node);
                this.#nodes.probed(node, result);
            });
        }
    }
    watch(node, query, longPoll, abandon) {
        if (this.#nodes.size === 1)
            return () => { };
        const probeDelay = longPoll ? pollProbeDelay : requestProbeDelay;
        const review = () => {
            const { leave, due } = this.#nodes.review(node, probeDelay);
            this.start(due, query);
            if (leave)
                abandon(new Error("the node is silent or not ready, and another node is ready"));
            timer = setTimeout(review, probeDelay / reviewsPerDelay);
        };
        let timer = setTimeout(review, probeDelay);
        this.#attempts++;
        return () => {
            clearTimeout(timer);
            this.#attempts--;
        };
    }
    async #measure(node, consistency) {
        let began = performance.now();
        let checkedAt = began;
        const took = () => performance.now() - began;
        const abort = new AbortController();
        const check = () => {
            began += Math.max(performance.now() - checkedAt - idleCheck, 0);
            checkedAt = performance.now();
            const needless = this.#attempts === 0 && took() > newConnectionTrips * this.#nodes.limit;
            if (needless || took() >= nodes_js_1.probeTimeout)
                abort.abort();
            else
                timer = setTimeout(check, idleCheck);
        };
        let timer = setTimeout(check, idleCheck);
        const fetch = this.#fetch;
        try {
            const response = await fetch(`${node.url}/readyz${consistency && "?"}${consistency}`, {
                method: "GET",
                headers: this.#headers,
                signal: abort.signal,
                redirect: "manual",
            });
            await response.arrayBuffer();
            return response.status >= 500 ? nodes_js_1.failing : took();
        }
        catch {
            const endedEarly = abort.signal.aborted && took() < nodes_js_1.probeTimeout;
            return endedEarly ? Math.max(node.latency, took()) : nodes_js_1.silent;
        }
        finally {
            clearTimeout(timer);
        }
    }
}
exports.Probes = Probes;
