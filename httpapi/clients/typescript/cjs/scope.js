"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.incomplete = exports.collectionPath = exports.Scope = void 0;
exports.warnOfVectors = warnOfVectors;
exports.missing = missing;
exports.inPath = inPath;
exports.inURLs = inURLs;
const conditions_js_1 = require("./conditions.js");
const documents_js_1 = require("./documents.js");
const errors_js_1 = require("./errors.js");
const values_js_1 = require("./values.js");
const maxIDChars = 6000;
const shortestTimeout = 3000;
class Scope {
    constructor({ transport, settings, name, owner, forceOwner, ownTimeout, deadline = Infinity }) {
        if (forceOwner && !owner)
            throw new TypeError('snipdb: forceOwner: true needs an owner, such as ["user", "ana"]');
        this.transport = transport;
        this.settings = settings;
        this.name = name;
        this.path = (0, exports.collectionPath)(name);
        this.owner = owner;
        this.forceOwner = forceOwner;
        this.ownTimeout = ownTimeout;
        this.deadline = deadline;
    }
    forOwner(owner, forceOwner) {
        return new Scope({ ...this, owner, forceOwner });
    }
    until(deadline) {
        return new Scope({ ...this, deadline });
    }
    async store(request) {
        const write = { ...request, write: true };
        const isPut = request.method === "PUT";
        const reply = await (isPut ? this.create(write) : this.byID(write));
        warnOfVectors(Number(reply.headers.get("X-Snipdb-Reembedded")), Number(reply.headers.get("X-Snipdb-Other-Model")));
        if (!reply.body?.incomplete)
            return { stored: (0, documents_js_1.fromJSON)(reply.body ?? {}), reply };
        const { signal, timeout } = request;
        const now = await this.get(reply.body.id, { consistency: "linearizable", signal, timeout }).catch((error) => {
            throw error instanceof errors_js_1.SnipdbError ? (0, exports.incomplete)(`reading the document has failed: ${error.message}`) : error;
        });
        if (!now)
            throw (0, exports.incomplete)("the document has been deleted since");
        return { stored: now, reply };
    }
    async get(id, { vectors, ...call } = {}) {
        const query = new URLSearchParams(vectors ? { with_embeddings: "base64" } : {});
        try {
            const { body } = await this.byID({ method: "GET", path: `/docs/${inPath(id)}`, query, ...call });
            return this.owns(body) ? (0, documents_js_1.documentOf)(body) : null;
        }
        catch (error) {
            if ((0, errors_js_1.hasCode)(error, "not_found"))
                return null;
            throw error;
        }
    }
    async getMany(ids, options) {
        const docs = [];
        for (const query of inURLs(ids)) {
            for await (const doc of this.pages(query, options)) {
                if (this.owns(doc))
                    docs.push(doc);
            }
        }
        return docs;
    }
    owns({ owner }) {
        return !this.owner || (owner?.type === this.owner.type && owner.id === this.owner.id);
    }
    async *pages(query, options) {
        for (;;) {
            const { documents, nextCursor } = await this.page(query, options);
            yield* documents;
            if (!nextCursor)
                return;
            query.set("cursor", nextCursor);
        }
    }
    async page(query, { vectors = false, texts = true, onMissingShards, ...call } = {}) {
        if (texts || vectors)
            query.set("with_snippets", "true");
        if (vectors)
            query.set("with_embeddings", "base64");
        const request = { ...(0, conditions_js_1.selectingRead)("/docs", query), ...call };
        const { body } = await (query.has("id") ? this.byID(request) : this.call(request));
        if (body.missing_shards)
            onMissingShards?.(body.missing_shards);
        return { documents: body.items.map(documents_js_1.documentOf), nextCursor: body.next_cursor };
    }
    byID(request) {
        return this.call({ ...request, query: this.withOwner(request.query) });
    }
    withOwner(query) {
        return new URLSearchParams([...(query ?? []), ...(0, conditions_js_1.queryOf)({}, this.owner)]);
    }
    create(request) {
        return this.settings.write(this.#absolute(request));
    }
    call(request) {
        return this.transport.call(this.#absolute(request));
    }
    #absolute({ path, body, timeout, ...request }) {
        const left = this.deadline - performance.now();
        if (left <= 0)
            throw new errors_js_1.SnipdbError("the timeout has passed", { code: "timeout" });
        return {
            ...request,
            path: this.path + path,
            body: typeof body === "object" ? JSON.stringify(body) : body,
            timeout: Math.min(timeout ?? this.transport.timeout, Math.max(left, shortestTimeout)),
        };
    }
}
exports.Scope = Scope;
function warnOfVectors(reembedded, otherModel) {
    if (reembedded) {
        console.warn(`snipdb: ${reembedded} vectors of an embedder were left out, for the collection's to make`);
    }
    if (otherModel)
        console.warn(`snipdb: ${otherModel} vectors name another model than the collection's embedder has`);
}
const collectionPath = (name) => `/v1/collections/${inPath(name)}`;
exports.collectionPath = collectionPath;
function missing(id, owner) {
    const hint = owner ? "" : ". The call named no owner: if ids are per owner, use forOwner";
    const about = ({ code: "not_found", status: 404, outcome: "not_applied", id });
    return new errors_js_1.SnipdbError(`there is no such document${hint}`, about);
}
const incomplete = (...reasons) => new errors_js_1.SnipdbError(`an earlier attempt was applied, but its response is no longer known: ${reasons.join("; ")}`, {
    code: "outcome_unknown",
    outcome: "unknown",
});
exports.incomplete = incomplete;
function inPath(name) {
    (0, values_js_1.idOf)(name, "a name");
    if (/^\.{1,2}$/.test(name))
        throw new TypeError(`snipdb: "${name}" can't be a part of a URL; choose another name`);
    return encodeURIComponent(name);
}
function inURLs(ids) {
    const queries = [];
    let size = Infinity;
    for (const id of ids) {
        const length = encodeURIComponent(id).length + "&id=".length;
        size += length;
        if (size > maxIDChars) {
            queries.push(new URLSearchParams());
            size = length;
        }
        queries.at(-1)?.append("id", id);
    }
    return queries;
}
