"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.infoOf = exports.Settings = void 0;
const documents_js_1 = require("./documents.js");
const errors_js_1 = require("./errors.js");
const maxOpenAttempts = 5;
class Settings {
    #transport;
    #path;
    #wanted;
    #mayCreate;
    #prepared;
    constructor(transport, path, { createCollection = true, ...wanted }) {
        if (!["global", "per_owner"].includes(wanted.ids ?? "global")) {
            throw new TypeError(`snipdb: ids is "global" or "per_owner", not ${JSON.stringify(wanted.ids)}`);
        }
        this.#mayCreate = createCollection;
        this.#transport = transport;
        this.#path = path;
        this.#wanted = given(wanted);
    }
    info({ timeout, signal } = {}) {
        return this.#call({ method: "GET", consistency: "linearizable", advancesSession: true, timeout, signal });
    }
    put(settings, options) {
        return this.#call({ ...options, method: "PUT", body: JSON.stringify(settings), write: true });
    }
    async embedder(options) {
        return (0, exports.infoOf)((await this.write({ ...options, method: "PUT", path: this.#path, body: "{}" })).body).embedder;
    }
    async write(request) {
        const guarded = this.#wanted["ids"] === "per_owner" || Object.keys(this.#wanted["quota"] ?? {}).length > 0;
        const query = guarded || !this.#mayCreate ? noCreation(request.query) : request.query;
        const send = () => this.#transport.call({ ...request, query, write: true });
        await this.prepare(guarded ? [] : ["forbidden"]).catch(errors_js_1.failBeforeWrite);
        const prepared = this.#prepared;
        let inDoubt;
        try {
            return await send();
        }
        catch (error) {
            if (!(0, errors_js_1.hasCode)(error, "not_found") || !guarded || !this.#mayCreate)
                throw error;
            inDoubt = request.divisible && (error).outcome === "unknown";
        }
        if (this.#prepared === prepared)
            this.#prepared = undefined;
        try {
            await this.prepare([]).catch(errors_js_1.failBeforeWrite);
            return await send();
        }
        catch (error) {
            throw inDoubt ? (0, errors_js_1.afterChanges)(error) : error;
        }
    }
    async create(options) {
        await this.put(this.#wanted, options);
        this.#prepared = Promise.resolve();
    }
    async change(settings, action, options) {
        if (action) {
            await this.#call({ ...options, method: "POST", body: JSON.stringify(settings), write: true }, `/${action}`);
        }
        else {
            await this.info(options).catch(errors_js_1.failBeforeWrite);
            await this.put(settings, options);
        }
        for (const [name, value] of Object.entries(given(settings)))
            if (name in this.#wanted)
                this.#wanted[name] = value;
        const info = await this.info(options);
        if (settings.cancel && "embedder" in this.#wanted)
            this.#wanted["embedder"] = info.embedder;
        return info;
    }
    async drop(options) {
        this.#prepared = undefined;
        try {
            await this.#transport.call({ ...options, method: "DELETE", path: this.#path, write: true });
            return true;
        }
        catch (error) {
            if ((0, errors_js_1.hasCode)(error, "not_found"))
                return false;
            throw error;
        }
    }
    async prepare(ignored = ["forbidden"]) {
        if (Object.keys(this.#wanted).length === 0)
            return;
        this.#prepared ??= this.#open();
        try {
            await this.#prepared;
        }
        catch (error) {
            if ((0, errors_js_1.hasCode)(error, ...ignored))
                return;
            this.#prepared = undefined;
            throw error;
        }
    }
    async #open() {
        for (let attempts = 1;; attempts++) {
            try {
                return await this.#tryOpen();
            }
            catch (error) {
                if (!(0, errors_js_1.hasCode)(error, "already_exists", "revision_mismatch") || attempts === maxOpenAttempts)
                    throw error;
            }
        }
    }
    async #tryOpen() {
        let info;
        try {
            info = await this.info();
        }
        catch (error) {
            if ((0, errors_js_1.hasCode)(error, "not_found") && this.#mayCreate)
                return this.put(this.#wanted, { absent: true });
            if ((0, errors_js_1.hasCode)(error, "forbidden"))
                return this.#openAsOwner();
            throw error;
        }
        this.#checkIDs(info);
        const current = new Map(Object.entries(info));
        const different = Object.entries(this.#wanted).filter(([name, is]) => !same(is, current.get(name)));
        const changes = Object.fromEntries(different);
        if ("embedder" in changes && info.embedder) {
            const detail = `the collection "${info.name}" has the embedder "${info.embedder}", and opening it with the embedder ` +
                `"${changes["embedder"]}" would change that for all programs. Leave the embedder out or use another ` +
                "collection; to change it, call reembed() or configure()";
            throw new errors_js_1.SnipdbError(detail, {
                code: "collection_conflict", status: 409, field: "embedder", outcome: "not_applied",
            });
        }
        return Object.keys(changes).length === 0 ? info : this.put(changes, { revision: info.revision });
    }
    async #openAsOwner() {
        try {
            return await this.put(this.#wanted, { query: this.#mayCreate ? undefined : noCreation() });
        }
        catch (error) {
            if ("ids" in this.#wanted && (0, errors_js_1.hasCode)(error, "collection_conflict", "forbidden")) {
                const info = await this.put({}, { query: noCreation() }).catch(() => undefined);
                if (info)
                    this.#checkIDs(info);
            }
            throw error;
        }
    }
    #checkIDs({ name, ids }) {
        if ((this.#wanted["ids"] ?? ids) === ids)
            return;
        const detail = `the collection "${name}" exists with the ids "${ids}", which can't be changed to "${this.#wanted["ids"]}". ` +
            "Use another collection, and copy the documents to it";
        throw new errors_js_1.SnipdbError(detail, { code: "collection_conflict", status: 409, field: "ids", outcome: "not_applied" });
    }
    async #call(request, action = "") {
        return (0, exports.infoOf)((await this.#transport.call({ ...request, path: this.#path + action })).body);
    }
}
exports.Settings = Settings;
const infoOf = (json) => (0, documents_js_1.fromJSON)({ embedder: "", approximate: false, rerank: false, ids: "global", quota: {}, ...json });
exports.infoOf = infoOf;
const given = (settings) => Object.fromEntries(Object.entries(settings).filter(([, is]) => (is ?? null) !== null));
const same = (a, b) => typeof a === "object" ? Object.keys({ ...a, ...b }).every((name) => (a[name] ?? 0) === (b?.[name] ?? 0)) : a === b;
const noCreation = (query) => new URLSearchParams([...(query ?? []), ["create_collection", "false"]]);
