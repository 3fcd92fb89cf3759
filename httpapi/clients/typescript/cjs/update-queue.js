"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.UpdateTicket = void 0;
const transport_js_1 = require("./transport.js");
const pollInterval = 10;
const lease = 5000;
const queue = [];
class UpdateTicket {
    #document;
    #end;
    #until = 0;
    constructor(document, end) {
        this.#document = document;
        this.#end = end;
    }
    async wait(signal) {
        for (let now = performance.now(); now < this.#end; now = performance.now()) {
            this.#until = now + lease;
            const first = queue.find((other) => other.#document === this.#document && other.#until > now);
            if (!first || first === this)
                return;
            this.enqueue();
            await (0, transport_js_1.sleep)(pollInterval, signal);
        }
    }
    enqueue() {
        if (!queue.includes(this))
            queue.push(this);
    }
    leave() {
        const place = queue.indexOf(this);
        if (place >= 0)
            queue.splice(place, 1);
    }
}
exports.UpdateTicket = UpdateTicket;
