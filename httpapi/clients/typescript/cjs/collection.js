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
const folder_js_1 = require("./folder.js");
const ids_js_1 = require("./ids.js");
const settings_js_1 = require("./settings.js");
const transport_js_1 = require("./transport.js");
const update_queue_js_1 = require("./update-queue.js");
const values_js_1 = require("./values.js");
const vectors_js_1 = require("./vectors.js");
const maxImportLines = 1000;
const maxImportChars = 1_000_000;
const maxIDChars = 6000;
const defaultPage = 100;
const mostOfPage = 1000;
const vectorPollInterval = 50;
const maxPause = 100;
const maxTimeoutFactor = 6;
const maxPartAttempts = 5;
const maxBatch = 1000;
const snippetsField = ',"snippets":';
const timeWarning = (id) => `check the saved_at and expires_at of document ${JSON.stringify(id)}, which couldn't be set after its parts`;
const partsWarning = "texts are too large for one write, so they are written in parts. Readers can see the document incomplete, and it " +
    "stays so if this program is killed. Upgrade the cluster, raise a proxy's limit, or write less at once";
function warnOfVectors(reembedded, otherModel) {
    if (reembedded) {
        console.warn(`snipdb: ${reembedded} vectors of an embedder were left out, for the collection's to make`);
    }
    if (otherModel)
        console.warn(`snipdb: ${otherModel} vectors name another model than the collection's embedder has`);
}
class Collection {
    #transport;
    #name;
    #path;
    #owner;
    #settings;
    #check;
    constructor(transport, check, name, { owner, ...settings } = {}) {
        this.#transport = transport;
        this.#check = check;
        this.#path = `/v1/collections/${inPath(name)}`;
        this.#owner = (0, documents_js_1.ownerOf)(owner);
        this.#name = name;
        this.#settings = new settings_js_1.Settings(transport, this.#path, settings);
    }
    get name() {
        return this.#name;
    }
    get owner() {
        return this.#owner && { ...this.#owner };
    }
    forOwner(owner) {
        const other = new Collection(this.#transport, this.#check, this.#name, { owner });
        other.#settings = this.#settings;
        return other;
    }
    [Symbol.for("nodejs.util.inspect.custom")]() {
        return `Collection ${JSON.stringify({ name: this.#name, owner: this.#owner })}`;
    }
    async create(options) {
        return await this.#settings.create(this.#accepted("create", options));
    }
    async info(options) {
        return await this.#settings.info(this.#accepted("info", options));
    }
    async configure(settings, options) {
        return await this.#whole("configure").change(settings, undefined, this.#accepted("configure", options));
    }
    async reindex(analyzer, options) {
        return await this.#whole("reindex").change({ analyzer }, "reindex", this.#accepted("reindex", options));
    }
    async reembed(embedder, options) {
        const { dropFirst, cancel, confirm, ...call } = this.#accepted("reembed", options);
        const chosen = Object.entries({ drop_first: dropFirst, cancel, confirm }).filter(([, value]) => value);
        const body = { embedder, ...Object.fromEntries(chosen) };
        return await this.#whole("reembed").change(body, "reembed", call);
    }
    async drop(options) {
        return await this.#whole("drop").drop(this.#accepted("drop", options));
    }
    #accepted(call, options) {
        return this.#check.accepted(call, options, this.#owner);
    }
    #whole(call) {
        if (this.#owner)
            throw new TypeError(`snipdb: ${call} affects all owners; call it on the collection without one`);
        return this.#settings;
    }
    async put(doc, options) {
        return await this.#put(doc, this.#accepted("put", options));
    }
    async #put(doc, { new: absent, ...options } = {}) {
        const stored = await this.#putInput((0, documents_js_1.inputOf)(doc, this.#owner, this.#transport), { absent, ...options });
        if ((0, documents_js_1.omitsVectors)(doc))
            await this.#warnOfLostVectors([stored], options);
        return stored;
    }
    async #warnOfLostVectors(written, { timeout, signal }) {
        const keyOf = ({ id, owner }) => JSON.stringify([id, owner?.type, owner?.id]);
        const keys = new Set(written.map(keyOf));
        try {
            for (const query of inURLs(written.map(({ id }) => id))) {
                const docs = await this.#getMany(query.getAll("id"), { timeout, signal });
                if (!docs.some((doc) => keys.has(keyOf(doc)) && doc.snippets.some(({ embedded }) => !embedded)))
                    continue;
                if (await this.#settings.embedder({ timeout, signal }))
                    return;
                return this.#transport.warnOnce(`documents that had vectors are stored in "${this.#name}" without them, and it has no embedder. Before you ` +
                    "delete the originals, read them with { vectors: true } and put them again");
            }
        }
        catch {
            this.#transport.warnOnce(`can't check that the documents in "${this.#name}" have kept their vectors`);
        }
    }
    #putInput({ id, fields, bytes }, options) {
        return this.#storeTexts({ method: "PUT", path: `/docs/${inPath(id)}`, body: fields, ...options }, id, bytes);
    }
    async #storeTexts(request, id, bytes) {
        const isAppend = request.method === "POST";
        const check = isAppend ? id : undefined;
        const { body, wait, signal, timeout = this.#transport.timeout } = request;
        const shared = { key: (0, ids_js_1.newID)(), mayBeApplied: false };
        const factor = Math.min(Math.ceil(bytes / documents_js_1.maxWriteBytes) || 1, maxTimeoutFactor);
        let parts;
        try {
            return await this.#store({ ...request, shared, timeout: factor * timeout }, check);
        }
        catch (error) {
            if (!(error instanceof errors_js_1.SnipdbError) || error.status !== 413)
                throw error;
            parts = (0, documents_js_1.partsOf)(body.snippets);
            if (parts.length === 1)
                throw error;
        }
        this.#transport.warnOnce(partsWarning);
        const [first = [], ...more] = parts;
        const scope = this.forOwner(body.owner ?? this.#owner);
        const firstPart = { ...request, shared, body: { ...body, snippets: first } };
        const begun = await scope.#storeFirstPart(firstPart, id, body.snippets);
        let { stored } = begun;
        let count = first.length;
        const ofOwner = this.forOwner(stored.owner);
        const append = { path: `/docs/${inPath(id)}/snippets`, wait, signal, timeout };
        for (const snippets of more) {
            const { revision } = stored;
            try {
                stored = await ofOwner.#store({ ...append, method: "POST", body: { snippets, split: body.split }, revision });
            }
            catch (error) {
                const { old } = begun;
                const undo = isAppend && old
                    ? ofOwner.#truncate(stored, old, timeout)
                    : ofOwner.#putBack(stored, old?.line, maxTimeoutFactor * timeout);
                const failure = await undo.catch((reason) => reason);
                if (!(error instanceof errors_js_1.SnipdbError))
                    throw error;
                const partly = `only the beginning was stored, at least ${count} of ${body.snippets.length} texts`;
                const state = failure
                    ? `${partly}, and undoing that has failed: ${failure.detail}`
                    : "the earlier parts were undone";
                throw (0, errors_js_1.amended)(error, { detail: `${error.detail}; ${state}`, outcome: failure ? "unknown" : "not_applied", id });
            }
            count += snippets.length;
        }
        if (!body.created_at && !body.expires_at)
            return stored;
        const replaced = begun.old?.line && { ...JSON.parse(begun.old.line), updatedAt: begun.old.updatedAt };
        const dated = await ofOwner.#keepTimes(stored, body, replaced, timeout);
        return dated ? { ...dated, ...(wait && { embedded: stored.embedded }) } : stored;
    }
    async #keepTimes({ id, revision }, put, old, timeout) {
        const path = `/docs/${inPath(id)}`;
        let patched;
        try {
            const { snippets } = (old && put.split && (await this.#get(id, { consistency: "linearizable", timeout }))) || put;
            for (const body of (0, copies_js_1.timePatches)({ ...put, snippets }, old)) {
                patched = await this.#store({ method: "PATCH", path, body, revision, timeout });
                revision = patched.revision;
            }
        }
        catch (error) {
            const isExpected = (0, errors_js_1.hasCode)(error, "invalid_json", "invalid_field", "revision_mismatch", "not_found");
            if (!isExpected)
                this.#transport.warnOnce(timeWarning(id));
        }
        return patched;
    }
    async #storeFirstPart(request, id, texts) {
        const { method, shared, signal, timeout = this.#transport.timeout } = request;
        const ownCondition = Boolean(request.revision || request.absent);
        for (let attempt = 1;; attempt++) {
            const call = { signal, timeout: maxTimeoutFactor * timeout };
            const old = await this.#storedVersion(id, method === "PUT" ? texts : undefined, call).catch((error) => {
                const outcome = shared.mayBeApplied ? "unknown" : "not_applied";
                throw error instanceof errors_js_1.SnipdbError ? (0, errors_js_1.amended)(error, { outcome }) : error;
            });
            if (!old && method === "POST")
                throw missing(id);
            const condition = old ? { revision: old.revision } : { absent: true };
            try {
                return { old, stored: await this.#store(ownCondition ? request : { ...request, ...condition }) };
            }
            catch (error) {
                if (ownCondition || !(0, errors_js_1.hasCode)(error, "revision_mismatch", "already_exists"))
                    throw error;
                if (attempt === maxPartAttempts) {
                    if (old || !this.#owner)
                        throw error;
                    throw (0, errors_js_1.amended)((error), { code: "owner_conflict", status: 409 });
                }
            }
            shared.key = (0, ids_js_1.newID)();
        }
    }
    async #storedVersion(id, texts, options) {
        for (let attempt = 0; attempt < maxPartAttempts; attempt++) {
            const found = await this.#get(id, { ...options, consistency: "linearizable" });
            if (!found)
                return null;
            const version = { revision: found.revision, snippetCount: found.snippets.length, updatedAt: found.updatedAt };
            const exported = this.#exportedLine(found, options);
            if (!texts)
                return { ...version, line: await exported.catch(() => undefined) };
            const line = await exported;
            if (!line)
                continue;
            const growth = (0, documents_js_1.quotaBytes)(texts) - (0, documents_js_1.quotaBytes)(JSON.parse(line).snippets);
            if (found.owner)
                await this.forOwner(found.owner).#checkQuota(growth, options);
            return { ...version, line };
        }
        throw new errors_js_1.SnipdbError("others keep changing the document; try again", { code: "write_conflict", status: 409 });
    }
    async #exportedLine({ id, owner, updatedAt }, options) {
        const query = (0, conditions_js_1.queryOf)({ updatedSince: updatedAt, updatedBefore: new Date(updatedAt.getTime() + 1) }, owner);
        const withTimes = new URLSearchParams([...query, ["with_saved_at", "true"]]);
        const read = { path: "/export", consistency: "linearizable", asText: true, ...options };
        const { body } = await this.#call({ method: "GET", ...read, query: withTimes }).catch((error) => {
            if (!(0, errors_js_1.hasCode)(error, "invalid_parameter"))
                throw error;
            return this.#call({ method: "GET", ...read, query });
        });
        return body.split("\n").slice(0, -1).find((line) => {
            const exported = JSON.parse(line);
            return exported.id === id && (owner || !exported.owner);
        });
    }
    async #checkQuota(growth, options) {
        const { body } = await this.#call({ method: "GET", path: "", ...options }).catch((error) => {
            if (!(0, errors_js_1.hasCode)(error, "forbidden"))
                throw error;
            return this.#call({ method: "PUT", path: "", body: {}, write: true, ...options });
        });
        const limit = body.quota?.bytes;
        if (!limit)
            return;
        const used = (await this.usage({ ...options, consistency: "linearizable" })).bytes;
        if (Math.min(used, used + growth) <= limit)
            return;
        const detail = `the owner has ${used} bytes, which is above its quota of ${limit}; delete documents first`;
        const quota = { resource: "bytes", limit, used, requested: Math.max(growth, 0) };
        throw (0, errors_js_1.errorOf)({ code: "quota_exceeded", quota }, detail, { status: 403 });
    }
    async #putBack({ id, revision }, line, timeout) {
        const path = `/docs/${inPath(id)}`;
        if (!line) {
            await this.#byID({ method: "DELETE", path, revision, timeout, write: true });
            return;
        }
        const head = line.slice(0, line.lastIndexOf(snippetsField));
        const original = JSON.parse(line);
        const { snippets } = original;
        for (let done = 0, count = snippets.length;;) {
            const part = snippets.slice(done, done + count);
            const request = done > 0
                ? { method: "POST", path: `${path}/snippets`, body: { snippets: part } }
                : { method: "PUT", path, body: `${head}${snippetsField}${JSON.stringify(part)}}` };
            try {
                revision = (await this.#byID({ ...request, revision, timeout, write: true })).body.revision;
            }
            catch (error) {
                if (!(error instanceof errors_js_1.SnipdbError) || error.status !== 413 || part.length <= 1)
                    throw error;
                count = Math.floor(part.length / 2);
                continue;
            }
            done += part.length;
            if (done === snippets.length)
                break;
        }
        await this.#keepTimes({ id, revision }, original, undefined, timeout);
    }
    async #truncate({ id, revision, snippetCount }, { snippetCount: length, line }, timeout) {
        for (let end = snippetCount; end > length; end -= maxBatch) {
            const operations = Array.from({ length: Math.min(end - length, maxBatch) }, (_, i) => ({
                op: "delete_snippet", id, owner: this.#owner, index: end - 1 - i, if_revision: i === 0 ? revision : undefined,
            }));
            const { body } = await this.#call({ method: "POST", path: "/batch", body: { operations }, timeout, write: true });
            revision = body.results.at(-1).revision;
        }
        if (line)
            await this.#keepTimes({ id, revision }, JSON.parse(line), undefined, timeout);
    }
    async append(id, content, options) {
        const { vector, vectors, model, split, ...call } = this.#accepted("append", options);
        id = (0, values_js_1.idOf)(id);
        const { fields, bytes } = (0, documents_js_1.inputOf)({ id, content, vector, vectors, model, split }, undefined);
        const body = { snippets: fields.snippets, split };
        const path = `/docs/${inPath(id)}/snippets`;
        return await this.#storeTexts({ method: "POST", path, body, ...call }, id, bytes);
    }
    async #store({ wait, ...given }, check) {
        const request = { ...given, write: true, wait: wait === "embedded" };
        const reply = await (request.method === "PUT" ? this.#sendPuts(request, [given.body]) : this.#byID(request, check));
        const { status, headers, body } = reply;
        warnOfVectors(Number(headers.get("X-Snipdb-Reembedded")), Number(headers.get("X-Snipdb-Other-Model")));
        const stored = (0, documents_js_1.fromJSON)(body);
        if (wait)
            stored.embedded = status !== 202;
        return stored;
    }
    async putMany(docs, options) {
        const { wait, ...call } = this.#accepted("putMany", options);
        const ids = [];
        const errors = [];
        let waiting = [];
        const hadVectors = [];
        let size = 0;
        const proxy = { maxChars: Infinity };
        await this.#settings.prepare().catch(errors_js_1.failBeforeWrite);
        const embedder = wait && (await this.#settings.embedder(call));
        const flush = async () => {
            const sent = waiting.map(({ id }) => id);
            const scope = waiting.every((doc) => this.#owns(doc)) ? this : this.forOwner(undefined);
            while (waiting.length > 0) {
                const results = await this.#importWithin(proxy, waiting, call);
                for (const [i, result] of results.entries()) {
                    const { code, detail, status } = result;
                    if (result instanceof errors_js_1.SnipdbError)
                        errors.push(result);
                    else if (code)
                        errors.push((0, errors_js_1.errorOf)(result, detail, { status, id: waiting[i]?.id, outcome: "not_applied" }));
                }
                waiting = waiting.slice(results.length);
            }
            size = 0;
            if (embedder)
                await scope.#untilEmbedded(sent, call);
        };
        for await (const doc of docs) {
            const input = (0, documents_js_1.inputOf)(doc, this.#owner, this.#transport);
            const { id, fields, bytes } = input;
            ids.push(id);
            if ((0, documents_js_1.omitsVectors)(doc))
                hadVectors.push({ id, owner: fields.owner });
            if (bytes > documents_js_1.maxWriteBytes) {
                if (waiting.length > 0)
                    await flush();
                try {
                    await this.#putInput(input, { wait, ...call });
                }
                catch (error) {
                    if (!refusesDocument(error))
                        throw error;
                    errors.push((0, errors_js_1.amended)(error, { id }));
                }
                continue;
            }
            if (wait && !embedder && fields.snippets.some((text) => !("vector_base64" in text)))
                this.#warnOfNoEmbedder();
            const line = JSON.stringify({ id, ...fields });
            if (waiting.length === maxImportLines || size + line.length > maxImportChars)
                await flush();
            waiting.push({ id, owner: fields.owner, line, input });
            size += line.length + 1;
        }
        await flush();
        await this.#warnOfLostVectors(hadVectors, call);
        if (errors.length > 0)
            throw new errors_js_1.PutManyError(errors);
        return ids;
    }
    async putFile(file, options) {
        const { name: given, owner, idPrefix, idField, titleField, textFields, vectorField, ownerField, dates, decimals, sync, wait, ...call } = this.#accepted("putFile", options);
        if (typeof file !== "object")
            throw new TypeError("snipdb: a file is a Blob or bytes, such as readFile() returns");
        const name = given ?? (file).name;
        if (!name)
            throw new TypeError('snipdb: give the name of the file, such as { name: "notes.md" }');
        const query = (0, conditions_js_1.queryOf)({ owner }, this.#owner);
        const fields = textFields?.join(",");
        const parameters = (0, documents_js_1.toJSON)({
            name, idPrefix, idField, titleField, textFields: fields, vectorField, ownerField, dates, decimals, sync,
        });
        for (const [key, value] of Object.entries(parameters))
            if (value)
                query.set(key, value);
        const { result, refused, replaced } = await this.#upload(file, query, { ...call, wait: Boolean(wait) });
        const doubt = replaced && !sync && !name.includes("/");
        const scope = [this.#name, query.get("owner_type"), query.get("owner_id")];
        const clash = (0, folder_js_1.nameClash)(this.#transport.uploaded, { scope, name: (idPrefix ?? "") + name, doubt });
        if (clash) {
            console.warn(`snipdb: ${clash}. To keep files with the same name apart, use putFolder, or pass their paths as the name; ` +
                "for records with the same ids, pass an idPrefix; for a new version, pass sync: true");
        }
        if (refused)
            throw refused;
        return result;
    }
    async putFolder(folder, options) {
        const { skip, noIgnore, owner, idPrefix, wait, ...call } = this.#accepted("putFolder", options);
        const query = (0, conditions_js_1.queryOf)({ owner }, this.#owner);
        query.set("in_folder", "true");
        query.set("all_ids", "true");
        if (idPrefix)
            query.set("id_prefix", idPrefix);
        const stored = { documents: 0, files: new Map(), skipped: new Map() };
        const errors = [];
        const fileOf = new Map();
        const written = [];
        const scope = [this.#name, query.get("owner_type"), query.get("owner_id")];
        const clashes = [];
        const idClashes = [];
        for await (const { name, path, data } of (0, folder_js_1.filesOf)(folder, { skip, noIgnore }, stored.skipped)) {
            query.set("name", name);
            let upload;
            try {
                upload = await this.#upload(data, query, call);
            }
            catch (error) {
                if (!(0, folder_js_1.refusesFile)(error))
                    throw error;
                errors.push((0, errors_js_1.amended)(error, { id: name }));
                continue;
            }
            const { result, refused, replaced, byOwner } = upload;
            errors.push(...(refused?.errors ?? []));
            if (result.documents === 0) {
                stored.skipped.set(name, result.notes.join("; ") || "it has no text");
                continue;
            }
            stored.files.set(name, result);
            stored.documents += result.documents;
            const keys = byOwner.flatMap((group) => group.ids.map((id) => JSON.stringify([id, group.owner])));
            const shared = keys.find((key) => fileOf.has(key));
            if (shared !== undefined) {
                const [id] = JSON.parse(shared);
                const [one, other, example] = [name, fileOf.get(shared), id].map((text) => JSON.stringify(text));
                idClashes.push(`${one} has replaced documents of ${other} with the same ids, such as ${example}`);
            }
            const doubt = replaced && !shared && !idPrefix;
            const clash = (0, folder_js_1.nameClash)(this.#transport.uploaded, { scope, name: (idPrefix ?? "") + name, path, doubt });
            if (clash)
                clashes.push(clash);
            for (const key of keys)
                fileOf.set(key, name);
            for (const group of byOwner)
                written.push({ owner: owner ?? this.#owner, ...group });
        }
        if (stored.files.size === 0 && errors.length === 0 && [...stored.skipped.values()].includes(folder_js_1.ignored)) {
            const advice = "To store what .gitignore names, pass noIgnore: true";
            console.warn(`snipdb: nothing of ${JSON.stringify(folder)} is stored. ${advice}`);
        }
        (0, folder_js_1.warnOfFolderClashes)(clashes, "Unless that was an earlier version, give each folder its own idPrefix");
        (0, folder_js_1.warnOfFolderClashes)(idClashes, "To keep both, use putFile with an idPrefix for each, or snipctl import");
        if (wait && stored.documents > 0)
            await this.#untilFilesEmbedded(written, call);
        if (errors.length > 0)
            throw new errors_js_1.PutManyError(errors);
        return stored;
    }
    async #upload(file, query, options) {
        const { body } = await this.#settings.write({
            method: "POST", path: `${this.#path}/files`, query, body: new Blob([(file)]),
            type: "application/octet-stream", slow: true, ...options,
        });
        const { documents, snippets, ids, notes = [], stale = 0, deleted = 0, failed, failures = [], replaced } = body;
        const result = { documents, snippets, ids, notes, stale, deleted };
        const refusal = (failure) => (0, errors_js_1.errorOf)(failure, failure.detail, { id: failure.id, outcome: "not_applied" });
        const refused = failed ? new errors_js_1.PutManyError(failures.map(refusal), failed) : undefined;
        const byOwner = body.by_owner ?? [{ ids }];
        return { result, refused, replaced, byOwner };
    }
    async batch(operations, options) {
        const { wait, ...call } = this.#accepted("batch", options);
        const { converted, hadVectors } = (0, batch_js_1.operationsOf)(operations, this.#owner, this.#transport);
        const body = { operations: converted };
        if (body.operations.length === 0)
            return [];
        try {
            const puts = converted.flatMap(({ doc }) => doc ?? []);
            const request = { path: "/batch", body, wait: wait === "embedded", ...call };
            const reply = await this.#sendPuts({ method: "POST", ...request }, puts);
            const { headers } = reply;
            warnOfVectors(Number(headers.get("X-Snipdb-Reembedded")), Number(headers.get("X-Snipdb-Other-Model")));
            await this.#warnOfLostVectors(hadVectors, call);
            return reply.body.results.map(({ id, revision = 0 }) => ({ id, revision }));
        }
        catch (error) {
            if (!(error instanceof errors_js_1.SnipdbError) || error.operation === undefined)
                throw error;
            throw (0, errors_js_1.amended)(error, { id: body.operations[error.operation]?.id });
        }
    }
    async #untilFilesEmbedded(written, options) {
        if (!(await this.#settings.embedder(options)))
            return this.#warnOfNoEmbedder();
        for (const { owner, ids } of written) {
            for (let start = 0; start < ids.length; start += folder_js_1.idsPerWait) {
                if (!(await this.forOwner(owner).#untilEmbedded(ids.slice(start, start + folder_js_1.idsPerWait), options)))
                    return;
            }
        }
    }
    #warnOfNoEmbedder() {
        this.#transport.warnOnce(`the collection "${this.#name}" has no embedder, so its texts get no vectors and are found by their words ` +
            "only. To search by meaning, start the nodes with --model unless they have one, and run: " +
            `snipctl collection update ${this.#name} --embedder local`);
    }
    async #untilEmbedded(ids, options) {
        const end = performance.now() + (options.timeout ?? this.#transport.timeout);
        while (performance.now() < end) {
            const docs = await this.#getMany(ids, options);
            ids = docs.filter(({ snippets }) => snippets.some(({ embedded }) => !embedded)).map(({ id }) => id);
            if (ids.length === 0) {
                const query = new URLSearchParams({ limit: "1" });
                const read = { path: "/docs", query, consistency: "linearizable", advancesSession: true, ...options };
                await this.#call({ method: "GET", ...read });
                return true;
            }
            await (0, transport_js_1.sleep)(vectorPollInterval, options.signal);
        }
        return false;
    }
    async #importWithin(proxy, docs, options) {
        const some = [];
        let size = 0;
        for (const doc of docs) {
            if (some.length > 0 && size + doc.line.length > proxy.maxChars)
                break;
            some.push(doc);
            size += doc.line.length;
        }
        try {
            return await this.#import(some, options);
        }
        catch (error) {
            if (!(error instanceof errors_js_1.SnipdbError) || error.status !== 413 || error.code)
                throw error;
            if (some[0] && some.length === 1)
                return [await this.#putLine(some[0], error, options)];
            proxy.maxChars = size / 2;
            return [];
        }
    }
    async #putLine({ input }, tooLarge, options) {
        if (input.fields.snippets.length < 2)
            return { status: 413, code: "body_too_large", detail: tooLarge.detail };
        try {
            await this.#putInput(input, options);
            return {};
        }
        catch (error) {
            if (!refusesDocument(error))
                throw error;
            return (0, errors_js_1.amended)(error, { id: input.id, code: error.code || "body_too_large" });
        }
    }
    async #import(docs, options) {
        const lines = docs.map(({ line }) => line).join("\n");
        const type = "application/x-ndjson";
        const results = (await this.#create({ method: "POST", path: "/import", type, body: lines, ...options })).body;
        const puts = docs.map(({ input }) => input.fields);
        for (const [i, { detail }] of results.entries()) {
            if (!(0, copies_js_1.dropRefusedTime)(puts, detail))
                continue;
            this.#transport.warnOnce(copies_js_1.oldClusterWarning);
            for (const doc of docs)
                doc.line = JSON.stringify({ id: doc.input.id, ...doc.input.fields });
            results.length = i;
            break;
        }
        const sum = (name) => results.reduce((count, result) => count + (result[name] ?? 0), 0);
        warnOfVectors(sum("reembedded"), sum("other_model"));
        return results;
    }
    async get(ids, options) {
        options = this.#accepted("get", options);
        return await ((0, values_js_1.isList)(ids) ? this.#getMany((0, values_js_1.idsOf)(ids), options) : this.#get((0, values_js_1.idOf)(ids), options));
    }
    async #get(id, { vectors, ...call } = {}) {
        const query = new URLSearchParams(vectors ? { with_embeddings: "base64" } : {});
        try {
            const { body } = await this.#byID({ method: "GET", path: `/docs/${inPath(id)}`, query, ...call });
            return this.#owns(body) ? (0, documents_js_1.documentOf)(body) : null;
        }
        catch (error) {
            if ((0, errors_js_1.hasCode)(error, "not_found"))
                return null;
            throw error;
        }
    }
    async #getMany(ids, options) {
        const docs = [];
        for (const query of inURLs(ids)) {
            for await (const doc of this.#pages(query, options)) {
                if (this.#owns(doc))
                    docs.push(doc);
            }
        }
        return docs;
    }
    #owns({ owner }) {
        return !this.#owner || (owner?.type === this.#owner.type && owner.id === this.#owner.id);
    }
    async *list(options, misplaced) {
        this.#check.refuseMisplaced("list", misplaced);
        const { limit = Infinity, ...others } = this.#accepted("list", options);
        const { query, rest } = this.#listing(others);
        query.set("limit", String(Math.min(limit, mostOfPage)));
        let left = limit;
        for await (const doc of this.#pages(query, rest)) {
            yield doc;
            if (--left === 0)
                return;
        }
    }
    async page(options, misplaced) {
        this.#check.refuseMisplaced("page", misplaced);
        const { limit = defaultPage, ...others } = this.#accepted("page", options);
        const { query, rest } = this.#listing(others);
        const documents = [];
        for (;;) {
            query.set("limit", String(Math.min(limit - documents.length, mostOfPage)));
            const { documents: some, nextCursor } = await this.#page(query, rest);
            documents.push(...some);
            if (!nextCursor || documents.length >= limit)
                return { documents, nextCursor };
            query.set("cursor", nextCursor);
        }
    }
    #listing({ order, orderBy, cursor, partial, owners, ...options }) {
        const { conditions, rest } = (0, conditions_js_1.conditionsOf)(options);
        const query = (0, conditions_js_1.queryOf)({ ...conditions, owners }, this.#owner);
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
    async *#pages(query, options) {
        for (;;) {
            const { documents, nextCursor } = await this.#page(query, options);
            yield* documents;
            if (!nextCursor)
                return;
            query.set("cursor", nextCursor);
        }
    }
    async #page(query, { vectors = false, texts = true, onMissingShards, ...call } = {}) {
        if (texts || vectors)
            query.set("with_snippets", "true");
        if (vectors)
            query.set("with_embeddings", "base64");
        const request = { ...(0, conditions_js_1.selectingRead)("/docs", query), ...call };
        const { body } = await (query.has("id") ? this.#byID(request) : this.#call(request));
        if (body.missing_shards)
            onMissingShards?.(body.missing_shards);
        return { documents: body.items.map(documents_js_1.documentOf), nextCursor: body.next_cursor };
    }
    async count(options, misplaced) {
        this.#check.refuseMisplaced("count", misplaced);
        return ((await this.#count(undefined, this.#accepted("count", options))).documents);
    }
    async countBy(field, options) {
        return (await this.#count(field, this.#accepted("countBy", options))).groups ?? [];
    }
    async #count(field, { limit, owners, ...options } = {}) {
        const { conditions, rest: call } = (0, conditions_js_1.conditionsOf)(options);
        const query = (0, conditions_js_1.queryOf)({ ...conditions, owners }, this.#owner);
        if (field !== undefined)
            query.set("group_by", field);
        if (field !== undefined && limit !== undefined)
            query.set("limit", String(limit));
        const { body } = await this.#call({ ...(0, conditions_js_1.selectingRead)("/count", query), ...call });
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
        const query = (0, conditions_js_1.queryOf)({}, this.#owner);
        query.set("limit", String(mostOfPage));
        for (;;) {
            const { body } = await this.#call({ ...options, method: "GET", path: "/usage", query });
            yield* body.items;
            if (!body.next_cursor)
                return;
            query.set("cursor", body.next_cursor);
        }
    }
    async *changes(options) {
        yield* (0, feed_js_1.changesOf)(this.#transport, this.#path, (0, conditions_js_1.queryOf)({}, this.#owner), this.#accepted("changes", options));
    }
    async delete(options, misplaced) {
        this.#check.refuseMisplaced("delete", misplaced);
        const { ids, ...others } = this.#accepted(options?.ids ? "delete by ids" : "delete", options);
        const { conditions, rest: call } = (0, conditions_js_1.conditionsOf)(others);
        const hasIDs = (ids ?? false) !== false;
        if (hasIDs === (0, conditions_js_1.selects)(conditions)) {
            throw new TypeError("snipdb: say which documents to delete: by ids, or by where, an owner or a time");
        }
        if (!hasIDs)
            return await this.#delete((0, conditions_js_1.queryOf)(conditions, this.#owner), call);
        let deleted = 0;
        for (const query of inURLs((0, values_js_1.idsOf)(ids))) {
            try {
                deleted += await this.#delete(this.#withOwner(query), call);
            }
            catch (error) {
                if (!refusesOwner(error))
                    throw error;
                const own = await this.#getMany(query.getAll("id"), { consistency: "linearizable", texts: false, ...call });
                for (const rest of inURLs(own.map(({ id }) => id)))
                    deleted += await this.#delete(rest, call);
            }
        }
        return deleted;
    }
    #delete(query, options) {
        return this.#repeat({ method: "DELETE", query, ...options }, "deleted");
    }
    async updateMany(options, misplaced) {
        this.#check.refuseMisplaced("updateMany", misplaced);
        const { metadata, ...others } = this.#accepted("updateMany", options);
        const { conditions, rest: call } = (0, conditions_js_1.conditionsOf)(others);
        if (!(0, conditions_js_1.selects)(conditions)) {
            throw new TypeError("snipdb: say which documents to change: by where, an owner or a time; where: {} means all");
        }
        const query = (0, conditions_js_1.queryOf)(conditions, this.#owner);
        return await this.#repeat({ method: "PATCH", query, body: (0, documents_js_1.toJSON)({ metadata }), ...call }, "updated");
    }
    async #repeat(request, counter) {
        let total = 0;
        try {
            for (let more = true; more;) {
                const { body } = await this.#call({ ...request, path: "/docs", write: true });
                total += body[counter];
                more = body.more;
            }
        }
        catch (error) {
            if (total === 0 || !(error instanceof errors_js_1.SnipdbError))
                throw error;
            const detail = `${error.detail}; ${total} documents were ${counter} before that`;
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
            if (change.content === undefined) {
                const path = `/docs/${inPath(id)}`;
                return await this.#store({ method: "PATCH", path, body: (0, documents_js_1.toJSON)(change), ...options }, id);
            }
        }
        const end = performance.now() + (options.timeout ?? this.#transport.timeout);
        const ticket = new update_queue_js_1.UpdateTicket(JSON.stringify([this.#path, this.#owner, id]), end);
        try {
            for (let pause = 1;; pause = Math.min(2 * pause, maxPause)) {
                await ticket.wait(options.signal);
                const doc = await this.#get(id, options).catch(errors_js_1.failBeforeWrite);
                if (!doc)
                    throw missing(id);
                const changes = typeof change === "function" ? await change(doc) : change;
                if (!changes)
                    return doc;
                try {
                    return await this.#change(doc, changes, options);
                }
                catch (error) {
                    const notApplied = error instanceof errors_js_1.SnipdbError && error.outcome === "not_applied";
                    if (!(0, errors_js_1.hasCode)(error, "revision_mismatch") || !notApplied || performance.now() > end)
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
        if (changes.content === undefined) {
            const path = `/docs/${inPath(id)}`;
            return this.#store({ method: "PATCH", path, body: (0, documents_js_1.toJSON)(changes), revision, ...options });
        }
        const metadata = (0, documents_js_1.merge)(doc.metadata, (0, values_js_1.jsonOf)(changes.metadata ?? {}, "metadata"));
        const input = ({ title, expiresAt, ...changes, id, metadata });
        return this.#put(input, { revision, ...options });
    }
    async search(query, options) {
        const { owners, vector, vectors, timeout, signal, consistency, ...others } = this.#accepted("search", options);
        const call = { timeout, signal };
        await this.#settings.prepare();
        const numbers = typeof query === "string" ? vector : query;
        const body = {
            text: typeof query === "string" ? query : undefined,
            vector_base64: numbers && (0, vectors_js_1.encodeVector)(numbers),
            owners: (0, conditions_js_1.ownersOf)(owners, this.#owner) ?? (this.#owner && [this.#owner]),
            with_embeddings: vectors,
            embeddings_base64: vectors,
            ...(0, conditions_js_1.rankingBody)(others),
        };
        const reply = await this.#call({ method: "POST", path: "/search", body, consistency, ...call });
        const { hits, exact = true, warning, unembedded = 0 } = reply.body;
        const { corrections = [], missing_shards: missingShards = [] } = reply.body;
        const { speakers = [], around } = reply.body.understood ?? {};
        const understood = { speakers, around: around && { from: new Date(around.from), to: new Date(around.to) } };
        const about = Object.entries({ exact, warning, unembedded, corrections, understood, missingShards });
        return Object.defineProperties(hits.map(documents_js_1.fromJSON), Object.fromEntries(about.map(([n, value]) => [n, { value }])));
    }
    async remember(text, options) {
        const { wait = "embedded", timeout, signal, ...others } = this.#accepted("remember", options);
        const body = { text, owner: this.#owner, ...(0, facts_js_1.rememberBody)(others) };
        const reply = await this.#create({ method: "POST", path: "/remember", body, wait: Boolean(wait), timeout, signal });
        return (0, facts_js_1.rememberedOf)(reply.body);
    }
    async recall(text, options) {
        const { timeout, signal, consistency, ...others } = this.#accepted("recall", options);
        const body = { text, ...(0, facts_js_1.recallBody)(others, this.#owner) };
        const reply = await this.#call({ method: "POST", path: "/recall", body, consistency, timeout, signal });
        return (0, facts_js_1.factsOf)(reply.body);
    }
    async forget(ids, options) {
        const { timeout, signal, ...unknown } = this.#accepted("forget", options);
        const nothing = { forgotten: [], formerVersions: 0, kept: [], notFound: [], notes: [] };
        const body = { owner: this.#owner, ...(0, documents_js_1.toJSON)(unknown), ids: (0, values_js_1.idsOf)(ids) };
        if (body.ids.length === 0)
            return nothing;
        const reply = await this.#call({ method: "POST", path: "/forget", body, write: true, timeout, signal });
        return { ...nothing, ...(0, documents_js_1.fromJSON)(reply.body) };
    }
    async #byID(request, check) {
        const shared = request.shared ?? (request.write ? { key: (0, ids_js_1.newID)(), mayBeApplied: false } : undefined);
        try {
            return await this.#call({ ...request, shared, query: this.#withOwner(request.query) });
        }
        catch (error) {
            if (!refusesOwner(error))
                throw error;
        }
        if (check && !(await this.#get(check, { timeout: request.timeout, signal: request.signal })))
            throw missing(check);
        return await this.#call({ ...request, shared });
    }
    #withOwner(query) {
        return new URLSearchParams([...(query ?? []), ...(0, conditions_js_1.queryOf)({}, this.#owner)]);
    }
    async #sendPuts({ shared = { key: (0, ids_js_1.newID)(), mayBeApplied: false }, ...request }, puts) {
        for (;;) {
            try {
                return await this.#create({ ...request, shared });
            }
            catch (error) {
                if (!(error instanceof errors_js_1.SnipdbError) || !(0, copies_js_1.dropRefusedTime)(puts, error.detail))
                    throw error;
            }
            this.#transport.warnOnce(copies_js_1.oldClusterWarning);
            if (!shared.mayBeApplied)
                shared.key = (0, ids_js_1.newID)();
        }
    }
    #create(request) {
        return this.#settings.write(this.#absolute(request));
    }
    #call(request) {
        return this.#transport.call(this.#absolute(request));
    }
    #absolute({ path, body, ...request }) {
        return { ...request, path: this.#path + path, body: typeof body === "object" ? JSON.stringify(body) : body };
    }
}
exports.Collection = Collection;
const refusesOwner = (error) => error instanceof errors_js_1.SnipdbError && error.code === "invalid_parameter" && /^owner_(type|id)$/.test(error.field ?? "");
const refusesDocument = (error) => error instanceof errors_js_1.SnipdbError &&
    (error.status === 413 || !["", "not_found", "unauthorized"].includes(error.code)) &&
    (0, transport_js_1.retryOf)(error.code, error.status) === "never";
const missing = (id) => new errors_js_1.SnipdbError("there is no such document", { code: "not_found", status: 404, outcome: "not_applied", id });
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
