"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.putInput = putInput;
exports.storeTexts = storeTexts;
const conditions_js_1 = require("./conditions.js");
const copies_js_1 = require("./copies.js");
const documents_js_1 = require("./documents.js");
const errors_js_1 = require("./errors.js");
const ids_js_1 = require("./ids.js");
const scope_js_1 = require("./scope.js");
const waiting_js_1 = require("./waiting.js");
const maxTimeoutFactor = 6;
const maxPartAttempts = 5;
const maxConflicts = 20;
const minUndoTimeout = 30_000;
const maxBatch = 1000;
const snippetsField = ',"snippets":';
const timeWarning = (id) => `check the saved_at and expires_at of document ${JSON.stringify(id)}, which couldn't be set after its parts`;
const partsWarning = "texts are too large for one write, so they are written in parts. Readers can see the document incomplete, and it " +
    "stays so if this program is killed. Upgrade the cluster, raise a proxy's limit, or write less at once";
const sizeFactor = (bytes) => Math.min(Math.ceil(bytes / documents_js_1.maxWriteBytes) || 1, maxTimeoutFactor);
const contentsOf = (snippets) => snippets.map(({ content }) => content);
function putInput(scope, { id, fields, bytes }, options) {
    return storeTexts(scope, { method: "PUT", path: `/docs/${(0, scope_js_1.inPath)(id)}`, body: fields, ...options }, id, bytes);
}
async function storeTexts(scope, { wait, ...request }, id, bytes) {
    const { method, body, timeout = scope.transport.timeout } = request;
    const vectorWait = new waiting_js_1.VectorWait(scope, request, { onlyTexts: method === "POST" });
    const shared = { key: (0, ids_js_1.newID)(), mayBeApplied: false };
    try {
        const whole = { ...request, shared, wait: wait === "embedded", timeout: sizeFactor(bytes) * timeout };
        const { stored, reply } = await scope.store(whole);
        if (wait)
            stored.embedded = await vectorWait.after(reply, [{ owner: stored.owner, ids: [id] }]);
        return stored;
    }
    catch (error) {
        if (!(error instanceof errors_js_1.SnipdbError) || error.status !== 413 || (0, documents_js_1.partsOf)(body.snippets).length === 1)
            throw error;
    }
    scope.transport.warnOnce(partsWarning);
    const stored = await new Writer(scope.forOwner(body.owner ?? scope.owner), id, { ...request, shared }).run();
    if (wait) {
        const hasVectors = body.snippets.every((snippet) => "vector_base64" in snippet);
        stored.embedded = hasVectors || (await vectorWait.pollIfEmbedder([{ owner: stored.owner, ids: [id] }]));
    }
    return stored;
}
class Writer {
    #scope;
    #id;
    #path;
    #whole;
    #call;
    #old = null;
    #revision = 0;
    #texts = [];
    #snippetCount = 0;
    #inDoubt;
    constructor(scope, id, whole) {
        this.#scope = scope;
        this.#id = id;
        this.#path = `/docs/${(0, scope_js_1.inPath)(id)}`;
        this.#whole = whole;
        this.#call = { signal: whole.signal, timeout: whole.timeout ?? scope.transport.timeout };
    }
    async run() {
        const { body } = this.#whole;
        const [first = [], ...others] = (0, documents_js_1.partsOf)(body.snippets);
        let stored;
        let count = 0;
        try {
            stored = await this.#begin(first);
            count = first.length;
            for (const part of others) {
                stored = await this.#append(part, body.split);
                count += part.length;
            }
        }
        catch (error) {
            throw this.#revision || this.#inDoubt ? await this.#undoAfter(error, count) : error;
        }
        if (!body.created_at && !body.expires_at)
            return stored;
        this.#call.signal = undefined;
        const replaced = this.#old?.line && { ...JSON.parse(this.#old.line), updatedAt: this.#old.updatedAt };
        return (await this.#keepTimes(body, replaced)) ?? stored;
    }
    async #begin(snippets) {
        const { method, body, shared, revision, absent } = this.#whole;
        const isPut = method === "PUT";
        const ownCondition = Boolean(revision || absent);
        const request = { ...this.#whole, body: { ...body, snippets } };
        const call = { ...this.#call, timeout: maxTimeoutFactor * this.#call.timeout };
        for (let attempt = 1;; attempt++) {
            const old = await storedVersion(this.#scope, this.#id, isPut ? body.snippets : undefined, call).catch((error) => {
                const outcome = shared.mayBeApplied ? "unknown" : "not_applied";
                throw error instanceof errors_js_1.SnipdbError ? (0, errors_js_1.amended)(error, { outcome }) : error;
            });
            if (!old && !isPut)
                throw (0, scope_js_1.missing)(this.#id);
            this.#old = old;
            const condition = old ? { revision: old.revision } : { absent: true };
            const texts = [...(old && !isPut ? old.texts : []), ...contentsOf(snippets)];
            try {
                return await this.#attempt(ownCondition ? request : { ...request, ...condition }, texts);
            }
            catch (error) {
                if (ownCondition || !(0, errors_js_1.hasCode)(error, "revision_mismatch", "already_exists"))
                    throw error;
                if (attempt === maxPartAttempts) {
                    if (old || !this.#scope.owner)
                        throw error;
                    throw (0, errors_js_1.amended)((error), { code: "owner_conflict", status: 409 });
                }
            }
            shared.key = (0, ids_js_1.newID)();
        }
    }
    #append(snippets, split) {
        const texts = [...this.#texts, ...contentsOf(snippets)];
        return this.#write({ method: "POST", path: `${this.#path}/snippets`, body: { snippets, split } }, texts);
    }
    async #keepTimes(put, old) {
        let patched;
        try {
            const { snippets } = (old && put.split && (await this.#read())) || put;
            for (const body of (0, copies_js_1.timePatches)({ ...put, snippets }, old)) {
                patched = await this.#write({ method: "PATCH", path: this.#path, body }, this.#texts);
            }
        }
        catch (error) {
            const isExpected = (0, errors_js_1.hasCode)(error, "invalid_json", "invalid_field", "revision_mismatch", "not_found");
            if (!isExpected)
                this.#scope.transport.warnOnce(timeWarning(this.#id));
        }
        return patched;
    }
    async #undoAfter(error, count) {
        const failure = await this.#undo().catch((reason) => String(reason?.detail ?? reason));
        const partly = count
            ? `only the beginning was stored, at least ${count} of ${this.#whole.body.snippets.length} texts`
            : "the beginning alone may be stored";
        const state = failure ? `${partly}, and undoing that has failed: ${failure}` : "the earlier parts were undone";
        if (error instanceof errors_js_1.SnipdbError) {
            const outcome = failure ? "unknown" : "not_applied";
            return (0, errors_js_1.amended)(error, { detail: `${error.detail}; ${state}`, outcome, id: this.#id });
        }
        if (failure)
            console.warn(`snipdb: document ${JSON.stringify(this.#id)}: ${state}`);
        return error;
    }
    async #undo() {
        const old = this.#old;
        const timeout = Math.max(this.#call.timeout, minUndoTimeout);
        const forWrites = sizeFactor(old?.line?.length ?? 0) * timeout;
        this.#scope = this.#scope.until(performance.now() + timeout + forWrites);
        this.#call = { timeout, signal: undefined };
        if (this.#inDoubt && (this.#whole.body.split || !this.#revision)) {
            try {
                await this.#attempt(this.#inDoubt.request, this.#inDoubt.texts);
            }
            catch (error) {
                if (!this.#revision && !(await this.#adoptRevision()))
                    throw error;
            }
        }
        this.#call.timeout += forWrites;
        if (old && this.#whole.method === "POST")
            await this.#truncate(old.texts.length);
        else if (old?.line)
            await this.#putBack(old.line);
        else
            await this.#write({ method: "DELETE", path: this.#path }, []);
        if (old?.line)
            await this.#keepTimes(JSON.parse(old.line));
    }
    async #putBack(line) {
        const head = line.slice(0, line.lastIndexOf(snippetsField));
        const { snippets } = JSON.parse(line);
        for (let done = 0, count = snippets.length;;) {
            const part = snippets.slice(done, done + count);
            try {
                if (done > 0) {
                    await this.#append(part);
                }
                else {
                    const body = `${head}${snippetsField}${JSON.stringify(part)}}`;
                    await this.#write({ method: "PUT", path: this.#path, body }, contentsOf(part));
                }
            }
            catch (error) {
                if (!(error instanceof errors_js_1.SnipdbError) || error.status !== 413 || part.length <= 1)
                    throw error;
                count = Math.floor(part.length / 2);
                continue;
            }
            done += part.length;
            if (done === snippets.length)
                return;
        }
    }
    async #truncate(length) {
        const target = { op: "delete_snippet", id: this.#id, owner: this.#scope.owner };
        const deleteLast = async () => {
            const operations = Array.from({ length: Math.min(this.#snippetCount - length, maxBatch) }, (_, i) => ({
                ...target, index: this.#snippetCount - 1 - i, if_revision: i === 0 ? this.#revision : undefined,
            }));
            const batch = { path: "/batch", body: { operations }, write: true, ...this.#call };
            const { body } = await this.#scope.call({ method: "POST", ...batch });
            const snippetCount = this.#snippetCount - operations.length;
            this.#record({ revision: body.results.at(-1).revision, snippetCount }, this.#texts.slice(0, snippetCount));
        };
        while (this.#snippetCount > length)
            await this.#whileOwn(deleteLast);
    }
    #write(request, texts) {
        return this.#whileOwn(() => {
            const shared = { key: (0, ids_js_1.newID)(), mayBeApplied: false };
            return this.#attempt({ ...request, shared, revision: this.#revision }, texts);
        });
    }
    async #whileOwn(write) {
        for (let attempt = 1;; attempt++) {
            try {
                return await write();
            }
            catch (error) {
                const mayRetry = (0, errors_js_1.hasCode)(error, "revision_mismatch") && attempt < maxConflicts;
                if (!mayRetry || !(await this.#adoptRevision()))
                    throw error;
            }
        }
    }
    async #attempt(request, texts) {
        this.#call.signal?.throwIfAborted();
        try {
            const { stored } = await this.#scope.store({ ...request, ...this.#call });
            this.#record(stored, texts);
            return stored;
        }
        catch (error) {
            const isRefused = error instanceof errors_js_1.SnipdbError && error.outcome === "not_applied";
            if (!isRefused && !(0, errors_js_1.hasCode)(error, "idempotency_key_reused"))
                this.#inDoubt = { request, texts };
            throw error;
        }
    }
    async #adoptRevision() {
        const found = await this.#read();
        if (!found)
            return false;
        const { snippets } = found;
        const has = (texts) => texts.length === snippets.length && snippets.every(({ content }, i) => content === texts[i]);
        if (this.#inDoubt && has(this.#inDoubt.texts)) {
            this.#record(found, this.#inDoubt.texts);
            return true;
        }
        const isUntouched = snippets.length === this.#snippetCount && snippets.every(({ revision }) => revision <= this.#revision);
        if (!this.#revision || !(isUntouched || has(this.#texts)))
            return false;
        this.#record(found, this.#texts);
        return true;
    }
    #read() {
        return this.#scope.get(this.#id, { ...this.#call, consistency: "linearizable" });
    }
    #record({ revision, snippetCount }, texts) {
        this.#revision = revision;
        this.#snippetCount = snippetCount;
        this.#texts = texts;
        this.#inDoubt = undefined;
    }
}
async function storedVersion(scope, id, texts, options) {
    for (let attempt = 0; attempt < maxPartAttempts; attempt++) {
        const found = await scope.get(id, { ...options, consistency: "linearizable" });
        if (!found)
            return null;
        const version = { revision: found.revision, texts: contentsOf(found.snippets), updatedAt: found.updatedAt };
        const exported = exportedLine(scope, found, options);
        if (!texts)
            return { ...version, line: await exported.catch(() => undefined) };
        const line = await exported;
        if (!line)
            continue;
        const growth = (0, documents_js_1.quotaBytes)(texts) - (0, documents_js_1.quotaBytes)(JSON.parse(line).snippets);
        if (found.owner)
            await checkQuota(scope.forOwner(found.owner), growth, options);
        return { ...version, line };
    }
    throw new errors_js_1.SnipdbError("others keep changing the document; try again", { code: "write_conflict", status: 409 });
}
async function exportedLine(scope, { id, owner, updatedAt }, options) {
    const query = (0, conditions_js_1.queryOf)({ updatedSince: updatedAt, updatedBefore: new Date(updatedAt.getTime() + 1) }, owner);
    const withTimes = new URLSearchParams([...query, ["with_saved_at", "true"]]);
    const read = { path: "/export", consistency: "linearizable", asText: true, ...options };
    const { body } = await scope.call({ method: "GET", ...read, query: withTimes });
    return body.split("\n").slice(0, -1).find((line) => {
        const exported = JSON.parse(line);
        return exported.id === id && (owner || !exported.owner);
    });
}
async function checkQuota(scope, growth, options) {
    const { body } = await scope.call({ method: "GET", path: "", ...options }).catch((error) => {
        if (!(0, errors_js_1.hasCode)(error, "forbidden"))
            throw error;
        return scope.call({ method: "PUT", path: "", body: {}, write: true, ...options });
    });
    const limit = body.quota?.bytes;
    if (!limit)
        return;
    const usage = { path: "/usage", query: scope.withOwner(), consistency: "linearizable", ...options };
    const used = (await scope.call({ method: "GET", ...usage })).body.items[0]?.bytes ?? 0;
    if (Math.min(used, used + growth) <= limit)
        return;
    const detail = `the owner has ${used} bytes, which is above its quota of ${limit}; delete documents first`;
    const quota = { resource: "bytes", limit, used, requested: Math.max(growth, 0) };
    throw (0, errors_js_1.errorOf)({ code: "quota_exceeded", quota }, detail, { status: 403 });
}
