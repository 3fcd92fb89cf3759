"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Snipdb = void 0;
const collection_js_1 = require("./collection.js");
const connections_js_1 = require("./connections.js");
const documents_js_1 = require("./documents.js");
const options_js_1 = require("./options.js");
const scope_js_1 = require("./scope.js");
const settings_js_1 = require("./settings.js");
const transport_js_1 = require("./transport.js");
class Snipdb {
    #transport;
    #endpoints;
    #ownTimeout;
    constructor(options) {
        options = (0, options_js_1.accepted)("Snipdb", options);
        const { endpoints, timeout = 30_000, headers, onRetry, consistency } = options;
        const fetch = options.fetch ?? (0, connections_js_1.avoidingSilentConnections)(globalThis.fetch);
        this.#endpoints = [endpoints].flat();
        const token = options.token?.trim();
        this.#transport = new transport_js_1.Transport({
            endpoints: this.#endpoints, token, timeout, fetch, headers, onRetry, consistency,
        });
        this.#ownTimeout = options.timeout;
    }
    [Symbol.for("nodejs.util.inspect.custom")]() {
        return `Snipdb ${JSON.stringify({ endpoints: this.#endpoints })}`;
    }
    async collections(options) {
        options = (0, options_js_1.accepted)("collections", options);
        const query = new URLSearchParams({ limit: "1000" });
        const found = [];
        for (;;) {
            const { body } = await this.#transport.call({ ...options, method: "GET", path: "/v1/collections", query });
            found.push(...body.items.map(settings_js_1.infoOf));
            if (!body.next_cursor)
                return found;
            query.set("cursor", body.next_cursor);
        }
    }
    collection(name, options) {
        const { owner, forceOwner, ...wanted } = (0, options_js_1.accepted)("collection", options);
        const transport = this.#transport;
        const settings = new settings_js_1.Settings(transport, (0, scope_js_1.collectionPath)(name), wanted);
        const ownTimeout = this.#ownTimeout;
        const scope = new scope_js_1.Scope({ transport, settings, name, owner: (0, documents_js_1.ownerOf)(owner), forceOwner, ownTimeout });
        return new collection_js_1.Collection(scope);
    }
}
exports.Snipdb = Snipdb;
