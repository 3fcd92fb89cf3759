"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Collection = void 0;
const batch_js_1 = require("./batch.js");
const conditions_js_1 = require("./conditions.js");
const copies_js_1 = require("./copies.js");
const documents_js_1 = require("./documents.js");
const errors_js_1 = require("./errors.js");
const facts_js_1 = require("./facts.js");
const feed_js_1 = require("./feed.js");
const import_js_1 = require("./import.js");
const options_js_1 = require("./options.js");
const scope_js_1 = require("./scope.js");
const transport_js_1 = require("./transport.js");
const update_queue_js_1 = require("./update-queue.js");
const uploads_js_1 = require("./uploads.js");
const values_js_1 = require("./values.js");
const vectors_js_1 = require("./vectors.js");
const waiting_js_1 = require("./waiting.js");
const writes_js_1 = require("./writes.js");
const defaultPage = 100;
const mostOfPage = 1000;
const maxPause = 100;
class Collection {
    #scope;
    constructor(scope) {
        this.#scope = scope;
    }
    get name() {
        return this.#scope.name;
    }
    get owner() {
        return this.#scope.owner && { ...this.#scope.owner };
    }
    forOwner(owner, options) {
        const scope = this.#scope;
        const { forceOwner } = (0, options_js_1.accepted)("forOwner", options);
        const named = (0, documents_js_1.ownerOf)(owner);
        if (!named) {
            throw new TypeError(`snipdb: owner is ${owner} in forOwner; for all owners, use db.collection(name) without one`);
        }
        if (scope.forceOwner && !scope.owns({ owner: named })) {
            throw new TypeError(`snipdb: the collection has forceOwner: true for ${JSON.stringify(scope.owner)}, which forOwner can't ` +
                "change; call it on the collection without an owner");
        }
        const other = new Collection(scope.forOwner(named, scope.forceOwner || forceOwner));
        return other;
    }
    [Symbol.for("nodejs.util.inspect.custom")]() {
        const { name, owner, forceOwner } = this.#scope;
        return `Collection ${JSON.stringify({ name, owner, forceOwner })}`;
    }
    async create(options) {
        return await this.#scope.settings.create(this.#accepted("create", options));
    }
    async info(options) {
        return await this.#scope.settings.info(this.#accepted("info", options));
    }
    async configure(settings, options) {
        return await this.#whole("configure").change(settings, undefined, this.#accepted("configure", options));
    }
    async reindex(analyzer, options) {
        return await this.#whole("reindex").change({ analyzer }, "reindex", this.#accepted("reindex", options));
    }
    async reembed(embedder, options) {
        const { dropFirst, cancel, confirm, ...call } = this.#accepted("reembed", options);
        const body = { embedder, drop_first: dropFirst, cancel, confirm };
        return await this.#whole("reembed").change(body, "reembed", call);
    }
    async drop(options) {
        return await this.#whole("drop").drop(this.#accepted("drop", options));
    }
    #accepted(call, options) {
        const given = (0, options_js_1.accepted)(call, options);
        return this.#scope.forceOwner ? (0, conditions_js_1.confined)(given, this.#scope) : given;
    }
    #whole(call) {
        if (this.owner)
            throw new TypeError(`snipdb: ${call} affects all owners; call it on the collection without one`);
        return this.#scope.settings;
    }
    async put(doc, options) {
        return await this.#put(doc, this.#accepted("put", options));
    }
    async #put(doc, { new: absent, ...options } = {}) {
        const input = (0, documents_js_1.inputOf)(doc, this.#scope);
        const refusal = await (0, copies_js_1.vectorGuard)(this.#scope, options)(doc, input.id, input.fields.owner);
        if (refusal)
            throw refusal;
        return await (0, writes_js_1.putInput)(this.#scope, input, { absent, ...options });
    }
    async append(id, content, options) {
        const given = this.#accepted(options?.create ? "append with create" : "append", options);
        const { vector, vectors, model, split, create, metadata, ...call } = given;
        const input = (0, documents_js_1.inputOf)({ id: (0, values_js_1.idOf)(id), content, vector, vectors, model, split, metadata }, this.#scope);
        return await (create ? writes_js_1.appendOrCreate : writes_js_1.append)(this.#scope, input, call);
    }
    async putMany(docs, options) {
        return await (0, import_js_1.putMany)(this.#scope, docs, this.#accepted("putMany", options));
    }
    async putFile(file, options) {
        return await (0, uploads_js_1.putFile)(this.#scope, file, this.#accepted("putFile", options));
    }
    async putFolder(folder, options) {
        return await (0, uploads_js_1.putFolder)(this.#scope, folder, this.#accepted("putFolder", options));
    }
    async batch(operations, options) {
        const { wait, ...call } = this.#accepted("batch", options);
        const { converted, given } = (0, batch_js_1.operationsOf)(operations, this.#scope);
        const body = { operations: converted };
        if (body.operations.length === 0)
            return [];
        const refusalOfCopy = (0, copies_js_1.vectorGuard)(this.#scope, { ...call, many: true });
        for (const [i, { id, doc }] of converted.entries()) {
            const refusal = doc && (await refusalOfCopy((given[i]), id, doc.owner));
            if (refusal)
                throw (0, errors_js_1.amended)(refusal, { operation: i });
        }
        const putsOrRetitles = converted.some(({ doc, patch }) => doc || patch?.title !== undefined);
        const vectorWait = new waiting_js_1.VectorWait(this.#scope, call, { onlyTexts: !putsOrRetitles });
        try {
            const request = { path: "/batch", body, wait: wait === "embedded", ...call };
            const reply = await this.#scope.create({ method: "POST", ...request });
            const { headers } = reply;
            (0, scope_js_1.warnOfVectors)(Number(headers.get("X-Snipdb-Reembedded")), Number(headers.get("X-Snipdb-Other-Model")));
            await vectorWait.after(reply, converted.map(({ id, owner, doc }) => ({ owner: doc?.owner ?? owner, ids: [id] })));
            return reply.body.results.map(({ id, revision = 0 }) => ({ id, revision }));
        }
        catch (error) {
            if (!(error instanceof errors_js_1.SnipdbError) || error.operation === undefined)
                throw error;
            throw (0, errors_js_1.amended)(error, { id: body.operations[error.operation]?.id });
        }
    }
    async get(ids, options) {
        options = this.#accepted("get", options);
        return await ((0, values_js_1.isList)(ids) ? this.#scope.getMany((0, values_js_1.idsOf)(ids), options) : this.#scope.get((0, values_js_1.idOf)(ids), options));
    }
    async *list(options, misplaced) {
        (0, options_js_1.refuseMisplaced)("list", misplaced);
        const { limit = Infinity, ...others } = this.#accepted("list", options);
        const { query, rest } = this.#listing(others);
        query.set("limit", String(Math.min(limit, mostOfPage)));
        let left = limit;
        for await (const doc of this.#scope.pages(query, rest)) {
            yield doc;
            if (--left === 0)
                return;
        }
    }
    async page(options, misplaced) {
        (0, options_js_1.refuseMisplaced)("page", misplaced);
        const { limit = defaultPage, ...others } = this.#accepted("page", options);
        const { query, rest } = this.#listing(others);
        const documents = [];
        for (;;) {
            query.set("limit", String(Math.min(limit - documents.length, mostOfPage)));
            const { documents: some, nextCursor } = await this.#scope.page(query, rest);
            documents.push(...some);
            if (!nextCursor || documents.length >= limit)
                return { documents, nextCursor };
            query.set("cursor", nextCursor);
        }
    }
    #listing({ order, orderBy, cursor, partial, owners, ...options }) {
        const { conditions, rest } = (0, conditions_js_1.conditionsOf)(options);
        const query = (0, conditions_js_1.queryOf)({ ...conditions, owners }, this.#scope.owner);
        if (order)
            query.set("order", order);
        if (orderBy)
            query.set("order_by", orderBy);
        if (cursor)
            query.set("cursor", cursor);
        if (partial)
            query.set("partial", "true");
        return { query, rest };
    }
    async count(options, misplaced) {
        (0, options_js_1.refuseMisplaced)("count", misplaced);
        return ((await this.#count({}, this.#accepted("count", options))).documents);
    }
    async countBy(field, options) {
        return (await this.#count({ group_by: field }, this.#accepted("countBy", options))).groups ?? [];
    }
    async countByOwner(options, misplaced) {
        (0, options_js_1.refuseMisplaced)("countByOwner", misplaced);
        return (await this.#count({ by_owner: "true" }, this.#accepted("countByOwner", options))).groups ?? [];
    }
    async #count(grouping, { limit, owners, ...options } = {}) {
        const { conditions, rest: call } = (0, conditions_js_1.conditionsOf)(options);
        const query = (0, conditions_js_1.queryOf)({ ...conditions, owners }, this.#scope.owner);
        for (const [name, value] of Object.entries(grouping))
            query.set(name, value);
        if (limit !== undefined)
            query.set("limit", String(limit));
        const { body } = await this.#scope.call({ ...(0, conditions_js_1.selectingRead)("/count", query), ...call });
        if (body.exact)
            return body;
        const detail = `only ${body.documents} documents could be counted in time; give the call a longer timeout`;
        throw new errors_js_1.SnipdbError(detail, { code: "timeout" });
    }
    async usage(options) {
        const total = { documents: 0, bytes: 0 };
        for await (const { documents, bytes } of this.usageByOwner(this.#accepted("usage", options))) {
            total.documents += documents;
            total.bytes += bytes;
        }
        return total;
    }
    async *usageByOwner(options) {
        options = this.#accepted("usageByOwner", options);
        const query = (0, conditions_js_1.queryOf)({}, this.#scope.owner);
        query.set("limit", String(mostOfPage));
        for (;;) {
            const { body } = await this.#scope.call({ ...options, method: "GET", path: "/usage", query });
            yield* body.items;
            if (!body.next_cursor)
                return;
            query.set("cursor", body.next_cursor);
        }
    }
    async *changes(options) {
        const { transport, path, owner } = this.#scope;
        yield* (0, feed_js_1.changesOf)(transport, path, (0, conditions_js_1.queryOf)({}, owner), this.#accepted("changes", options));
    }
    async delete(options, misplaced) {
        (0, options_js_1.refuseMisplaced)("delete", misplaced);
        const { ids, ...others } = this.#accepted("delete", options);
        const { conditions, rest: call } = (0, conditions_js_1.conditionsOf)(others);
        const hasIDs = ids !== undefined;
        if (hasIDs === (0, conditions_js_1.selects)(conditions)) {
            throw new TypeError("snipdb: say which documents to delete: by ids, or by where, an owner or a time");
        }
        const queries = hasIDs
            ? [...(0, scope_js_1.inURLs)((0, values_js_1.idsOf)(ids))].map((query) => this.#scope.withOwner(query))
            : [(0, conditions_js_1.writeQueryOf)(conditions, this.#scope)];
        return await this.#repeat({ method: "DELETE", ...call }, queries, "deleted");
    }
    async updateMany(options, misplaced) {
        (0, options_js_1.refuseMisplaced)("updateMany", misplaced);
        const { metadata, ...others } = this.#accepted("updateMany", options);
        const { conditions, rest: call } = (0, conditions_js_1.conditionsOf)(others);
        if (!(0, conditions_js_1.selects)(conditions)) {
            throw new TypeError("snipdb: say which documents to change: by where, an owner or a time");
        }
        const query = (0, conditions_js_1.writeQueryOf)(conditions, this.#scope);
        if (query.get("filter") === "{}") {
            throw new TypeError("snipdb: where is empty; to change all documents, pass updatedSince: new Date(0) instead");
        }
        return await this.#repeat({ method: "PATCH", body: (0, documents_js_1.toJSON)({ metadata }), ...call }, [query], "updated");
    }
    async #repeat(request, queries, counter) {
        let total = 0;
        let responded = false;
        try {
            for (const query of queries) {
                for (let more = true; more;) {
                    const { body } = await this.#scope.call({ ...request, path: "/docs", query, write: true, divisible: true });
                    responded = true;
                    total += body[counter];
                    more = body.more;
                }
            }
        }
        catch (error) {
            if (!responded || !(error instanceof errors_js_1.SnipdbError))
                throw error;
            const detail = total > 0 ? `${error.detail}; ${total} documents were ${counter} before that` : error.detail;
            throw (0, errors_js_1.amended)(error, { detail, outcome: "unknown" });
        }
        return total;
    }
    async update(id, change, options) {
        options = this.#accepted("update", options);
        id = (0, values_js_1.idOf)(id);
        if (typeof change !== "function") {
            if (!change || typeof change !== "object") {
                throw new TypeError("snipdb: a change is a function, or such as { metadata: {…} }");
            }
            if (change.content === undefined)
                return await this.#patch(id, change, options);
        }
        const end = performance.now() + (options.timeout ?? this.#scope.transport.timeout);
        const ticket = new update_queue_js_1.UpdateTicket(JSON.stringify([this.#scope.path, this.#scope.owner, id]), end);
        try {
            for (let pause = 1;; pause = Math.min(2 * pause, maxPause)) {
                await ticket.wait(options.signal);
                const doc = await this.#scope.get(id, { ...options, consistency: "linearizable" }).catch(errors_js_1.failBeforeWrite);
                if (!doc)
                    throw (0, scope_js_1.missing)(id, this.#scope.owner);
                const changes = typeof change === "function" ? await change(doc) : change;
                if (!changes)
                    return doc;
                try {
                    return await this.#change(doc, changes, options);
                }
                catch (error) {
                    if (!(0, errors_js_1.hasCode)(error, "revision_mismatch") || performance.now() > end)
                        throw error;
                }
                ticket.enqueue();
                await (0, transport_js_1.sleep)(Math.random() * pause, options.signal);
            }
        }
        finally {
            ticket.leave();
        }
    }
    #change(doc, changes, options) {
        const { id, revision, title, expiresAt } = doc;
        if (changes.content === undefined)
            return this.#patch(id, changes, { revision, ...options });
        const metadata = (0, documents_js_1.merge)(doc.metadata, (0, values_js_1.jsonOf)(changes.metadata ?? {}, "metadata"));
        const input = ({ title, expiresAt, ...changes, id, metadata });
        return this.#put(input, { revision, ...options });
    }
    async #patch(id, change, { wait, ...call }) {
        const vectorWait = new waiting_js_1.VectorWait(this.#scope, call);
        const request = { path: `/docs/${(0, scope_js_1.inPath)(id)}`, body: (0, documents_js_1.toJSON)(change), wait: wait === "embedded", ...call };
        const { stored, reply } = await this.#scope.store({ method: "PATCH", ...request });
        if (wait)
            stored.embedded = await vectorWait.after(reply, [{ owner: stored.owner, ids: [id] }]);
        return stored;
    }
    async search(query, options) {
        const byExample = isExample(query);
        const given = this.#accepted("search", byExample ? { ...query, ...options } : options);
        const { owners, like, vector, vectors, neighbors, timeout, signal, consistency, ...others } = given;
        const call = { timeout, signal };
        await this.#scope.settings.prepare();
        const numbers = typeof query === "string" || byExample ? vector : query;
        const body = {
            text: typeof query === "string" ? query : undefined,
            vector_base64: numbers && (0, vectors_js_1.encodeVector)(numbers),
            like: like === undefined ? undefined : (0, conditions_js_1.exampleOf)(like, this.#scope),
            with_embeddings: vectors,
            embeddings_base64: vectors,
            neighbors,
            ...(0, conditions_js_1.rankingBody)(others),
            syntax: others.syntax ?? "plain",
            owners: (0, conditions_js_1.ownersOf)(owners, this.#scope.owner) ?? (this.#scope.owner && [this.#scope.owner]),
        };
        const reply = await this.#scope.call({ method: "POST", path: "/search", body, consistency, ...call });
        const { hits, exact = true, warning, warning_codes: warningCodes = [], unembedded = 0 } = reply.body;
        const { required = [], excluded = [], corrections = [], missing_shards: missingShards = [] } = reply.body;
        const understood = (0, conditions_js_1.understoodOf)(reply.body.understood);
        const about = Object.entries({
            exact, warning, warningCodes, unembedded, required, excluded, corrections, understood, missingShards,
        });
        const found = hits.map(documents_js_1.fromJSON);
        if (neighbors)
            completeNeighbors(found);
        (0, conditions_js_1.localizeTimes)(found, body.now);
        return Object.defineProperties(found, Object.fromEntries(about.map(([n, value]) => [n, { value }])));
    }
    async remember(text, options) {
        const { wait = "embedded", timeout, signal, ...others } = this.#accepted("remember", options);
        const body = { text, owner: this.#scope.owner, ...(0, facts_js_1.rememberBody)(others) };
        const request = { path: "/remember", body, divisible: true, wait: Boolean(wait), timeout, signal };
        const vectorWait = new waiting_js_1.VectorWait(this.#scope, request);
        const reply = await this.#scope.create({ method: "POST", ...request });
        if (reply.body.incomplete)
            throw (0, scope_js_1.incomplete)(...reply.body.notes);
        await vectorWait.after(reply, [{ owner: reply.body.owner, ids: [reply.body.id] }]);
        return (0, facts_js_1.rememberedOf)(reply.body);
    }
    async recall(text, options) {
        const { timeout, signal, consistency, ...others } = this.#accepted("recall", options);
        const body = { text, ...(0, facts_js_1.recallBody)(others, this.#scope.owner) };
        const reply = await this.#scope.call({ method: "POST", path: "/recall", body, consistency, timeout, signal });
        const facts = (0, facts_js_1.factsOf)(reply.body);
        if (others.neighbors)
            completeNeighbors(facts);
        (0, conditions_js_1.localizeTimes)(facts, body.now);
        return facts;
    }
    async forget(ids, options) {
        const { dryRun, timeout, signal } = this.#accepted("forget", options);
        const nothing = { forgotten: [], formerVersions: 0, kept: [], notFound: [], notes: [] };
        const body = { owner: this.#scope.owner, ids: (0, values_js_1.idsOf)(ids), dry_run: dryRun || undefined };
        if (body.ids.length === 0)
            return nothing;
        const request = { path: "/forget", body, write: true, divisible: true, timeout, signal };
        const reply = await this.#scope.call({ method: "POST", ...request });
        if (reply.body.incomplete)
            throw (0, scope_js_1.incomplete)(...reply.body.notes);
        return { ...nothing, ...(0, documents_js_1.fromJSON)(reply.body) };
    }
}
exports.Collection = Collection;
const isExample = (query) => "like" in Object(query);
function completeNeighbors(results) {
    for (const result of results) {
        result.before ??= [];
        result.after ??= [];
    }
}
