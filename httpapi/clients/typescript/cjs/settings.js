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
    #prepared;
    constructor(transport, path, wanted) {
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
    async create(options) {
        await this.put(this.#wanted, options);
        this.#prepared = Promise.resolve();
    }
    async change(settings, action, options) {
        if (action) {
            await this.#call({ ...options, method: "POST", body: JSON.stringify(settings), write: true }, `/${action}`);
        }
        else {
            await this.info(options);
            await this.put(settings, options);
        }
        for (const [name, value] of Object.entries(given(settings)))
            if (name in this.#wanted)
                this.#wanted[name] = value;
        return this.info(options);
    }
    async drop(options) {
        this.#prepared = undefined;
        try {
            await this.#transport.call({ ...options, method: "DELETE", path: this.#path, write: true });
            return true;
        }
        catch (error) {
            if (hasCode(error, "not_found"))
                return false;
            throw error;
        }
    }
    async prepare() {
        if (Object.keys(this.#wanted).length === 0)
            return;
        this.#prepared ??= this.#open();
        try {
            await this.#prepared;
        }
        catch (error) {
            if (hasCode(error, "forbidden"))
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
                if (!hasCode(error, "already_exists", "revision_mismatch") || attempts === maxOpenAttempts)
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
            if (hasCode(error, "not_found"))
                return this.put(this.#wanted, { absent: true });
            if (hasCode(error, "forbidden"))
                return this.put(this.#wanted);
            throw error;
        }
        const current = new Map(Object.entries(info));
        const changes = Object.fromEntries(Object.entries(this.#wanted).filter(([name, is]) => is !== current.get(name)));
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
    async #call(request, action = "") {
        return (0, exports.infoOf)((await this.#transport.call({ ...request, path: this.#path + action })).body);
    }
}
exports.Settings = Settings;
const infoOf = (json) => (0, documents_js_1.fromJSON)({ embedder: "", approximate: false, rerank: false, ...json });
exports.infoOf = infoOf;
const given = (settings) => Object.fromEntries(Object.entries(settings).filter(([, is]) => (is ?? null) !== null));
const hasCode = (error, ...codes) => error instanceof errors_js_1.SnipdbError && codes.includes(error.code);
