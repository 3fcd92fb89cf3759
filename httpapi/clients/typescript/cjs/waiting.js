"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.VectorWait = void 0;
const errors_js_1 = require("./errors.js");
const scope_js_1 = require("./scope.js");
const transport_js_1 = require("./transport.js");
const firstPause = 50;
const maxPause = 1000;
class VectorWait {
    #scope;
    #call;
    #began = performance.now();
    #gaveUp = false;
    #onlyTexts;
    #revision = 0;
    constructor(scope, { timeout = scope.ownTimeout, signal }, { onlyTexts = false } = {}) {
        this.#scope = scope;
        this.#onlyTexts = onlyTexts;
        this.#call = { timeout, signal };
    }
    async after({ status, headers, body }, written) {
        if (status !== 202)
            return true;
        if ((0, transport_js_1.warnsOfNoEmbedder)(headers))
            return false;
        this.#revision = body.revision ?? 0;
        return await this.#follow(written).catch((error) => this.#giveUp(error));
    }
    restart() {
        this.#began = performance.now();
        return !this.#gaveUp;
    }
    async poll(written, needsEmbedder = true) {
        if (this.#gaveUp)
            return false;
        const { name, settings, transport } = this.#scope;
        try {
            if (await settings.embedder(this.#call))
                return await this.#follow(written);
        }
        catch (error) {
            return this.#giveUp(error);
        }
        if (!needsEmbedder)
            return true;
        transport.warnOnce(`the collection "${name}" has no embedder, so its texts get no vectors and are found by their words ` +
            "only. To search by meaning, start the nodes with --model unless they have one, and run: " +
            `snipctl collection update ${name} --embedder local`);
        return false;
    }
    async #follow(written) {
        const { timeout, signal } = this.#call;
        const deadline = this.#began + (timeout ?? Infinity);
        const stallTimeout = timeout ?? this.#scope.transport.timeout;
        let portions = portionsOf(written);
        let progressed = this.#began;
        for (let pause = firstPause; portions.length > 0; pause = Math.min(1.25 * pause, maxPause)) {
            const began = performance.now();
            let isStalled = began - progressed >= stallTimeout;
            for (const portion of portions) {
                if (await this.#hasAdvanced(this.#scope.forOwner(portion.owner).until(deadline), portion)) {
                    progressed = performance.now();
                    isStalled = false;
                }
                if (portion.ids.length > 0 && !isStalled)
                    break;
            }
            portions = portions.filter(({ ids }) => ids.length > 0);
            if (portions.length === 0) {
                await this.#advanceSession();
            }
            else if (isStalled) {
                this.#gaveUp = progressed === this.#began;
                return this.#warn(`none of them got a vector for ${stallTimeout / 1000} seconds`);
            }
            else {
                const now = performance.now();
                await (0, transport_js_1.sleep)(Math.max(Math.min(Math.max(pause, now - began), deadline - now), 0), signal);
            }
        }
        return true;
    }
    async #hasAdvanced(scope, portion) {
        const docs = await scope.getMany(portion.ids, { ...this.#call, consistency: "session" });
        const ownerless = new Set(docs.filter(({ owner }) => !owner).map(({ id }) => id));
        const own = docs.filter(({ id, owner }) => !owner || !ownerless.has(id));
        const missing = own.flatMap(({ id, snippets }) => snippets.filter(({ embedded }) => !embedded).map(() => id));
        const before = portion.missing ?? own.reduce((sum, doc) => sum + this.#missingAfterWrite(doc), 0);
        portion.ids = [...new Set(missing)];
        portion.missing = Math.min(before, missing.length);
        return missing.length < before;
    }
    #missingAfterWrite({ revision, snippets }) {
        const earlier = snippets.filter((text) => text.revision < (this.#revision || revision));
        const kept = earlier.filter(({ embedded }) => embedded).length;
        const mayAllBeNew = !this.#onlyTexts && kept < earlier.length;
        return mayAllBeNew ? snippets.length : snippets.length - kept;
    }
    #advanceSession() {
        const query = new URLSearchParams({ limit: "1" });
        const read = { path: "/docs", query, consistency: "linearizable", advancesSession: true, ...this.#call };
        return this.#scope.call({ method: "GET", ...read });
    }
    #giveUp(error) {
        if (!(error instanceof errors_js_1.SnipdbError))
            throw error;
        this.#gaveUp = true;
        return this.#warn(error.detail);
    }
    #warn(reason) {
        console.warn(`snipdb: the texts are stored in "${this.#scope.name}", but the wait for their vectors has ended early: ` +
            `${reason}. A search by meaning misses a text until it is embedded; info() shows the embedder's progress`);
        return false;
    }
}
exports.VectorWait = VectorWait;
function portionsOf(written) {
    const byOwner = new Map();
    for (const { owner, ids } of written) {
        const group = byOwner.get(JSON.stringify(owner)) ?? { owner, ids: [] };
        for (const id of ids)
            group.ids.push(id);
        byOwner.set(JSON.stringify(owner), group);
    }
    const groups = [...byOwner.values()];
    return groups.flatMap(({ owner, ids }) => (0, scope_js_1.inURLs)(ids).map((query) => ({ owner, ids: query.getAll("id") })));
}
