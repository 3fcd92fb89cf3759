"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.putFile = putFile;
exports.putFolder = putFolder;
const conditions_js_1 = require("./conditions.js");
const documents_js_1 = require("./documents.js");
const errors_js_1 = require("./errors.js");
const folder_js_1 = require("./folder.js");
const values_js_1 = require("./values.js");
const waiting_js_1 = require("./waiting.js");
const maxResultIDs = 1000;
async function putFile(scope, file, options) {
    const { idPrefix, idField, titleField, textFields, vectorField, ownerField, dates, decimals, sync, wait } = options;
    if (typeof file !== "object")
        throw new TypeError("snipdb: a file is a Blob or bytes, such as readFile() returns");
    const name = options.name ?? (file).name;
    if (!name)
        throw new TypeError('snipdb: give the name of the file, such as { name: "notes.md" }');
    const query = imposed(scope, options);
    const fields = textFields?.join(",");
    const parameters = (0, documents_js_1.toJSON)({
        name, idPrefix, idField, titleField, textFields: fields, vectorField, ownerField, dates, decimals, sync,
    });
    for (const [key, value] of Object.entries(parameters))
        if (value)
            query.set(key, value);
    if (wait)
        query.set("all_ids", "true");
    const vectorWait = new waiting_js_1.VectorWait(scope, options);
    const { result, refused, replaced, byOwner, reply } = await send(scope, file, query, options);
    result.ids = result.ids.slice(0, maxResultIDs);
    const doubt = replaced && !sync && !name.includes("/");
    const place = [scope.name, query.get("owner_type"), query.get("owner_id")];
    const clash = (0, folder_js_1.nameClash)(scope.transport.uploaded, { scope: place, name: (idPrefix ?? "") + name, doubt });
    if (clash) {
        console.warn(`snipdb: ${clash}. To keep files with the same name apart, use putFolder, or pass their paths as the name; ` +
            "for records with the same ids, pass an idPrefix; for a new version, pass sync: true");
    }
    await vectorWait.after(reply, byOwner);
    if (refused)
        throw refused;
    return result;
}
async function putFolder(scope, folder, options) {
    const { skip, noIgnore, idPrefix, wait } = options;
    const query = imposed(scope, options);
    query.set("in_folder", "true");
    query.set("all_ids", "true");
    if (idPrefix)
        query.set("id_prefix", idPrefix);
    const stored = { documents: 0, files: new Map(), skipped: new Map() };
    const errors = [];
    const fileOf = new Map();
    const written = [];
    const place = [scope.name, query.get("owner_type"), query.get("owner_id")];
    const clashes = [];
    const idClashes = [];
    for await (const { name, path, data } of (0, folder_js_1.filesOf)(folder, { skip, noIgnore }, stored.skipped)) {
        query.set("name", name);
        let upload;
        try {
            upload = await send(scope, data, query, { ...options, wait: undefined });
        }
        catch (error) {
            const changed = stored.documents > 0 || errors.some(({ outcome }) => outcome === "unknown");
            if (!(0, folder_js_1.refusesFile)(error))
                throw changed ? (0, errors_js_1.afterChanges)(error) : error;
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
        const clash = (0, folder_js_1.nameClash)(scope.transport.uploaded, { scope: place, name: (idPrefix ?? "") + name, path, doubt });
        if (clash)
            clashes.push(clash);
        for (const key of keys)
            fileOf.set(key, name);
        for (const group of byOwner)
            written.push(group);
    }
    if (stored.files.size === 0 && errors.length === 0 && [...stored.skipped.values()].includes(folder_js_1.ignored)) {
        const advice = "To store what .gitignore names, pass noIgnore: true";
        console.warn(`snipdb: nothing of ${JSON.stringify(folder)} is stored. ${advice}`);
    }
    (0, folder_js_1.warnOfFolderClashes)(clashes, "Unless that was an earlier version, give each folder its own idPrefix");
    (0, folder_js_1.warnOfFolderClashes)(idClashes, "To keep both, use putFile with an idPrefix for each, or snipctl import");
    if (wait && stored.documents > 0)
        await new waiting_js_1.VectorWait(scope, options).poll(written);
    if (errors.length > 0)
        throw new errors_js_1.PutManyError(errors, errors.length, stored.documents > 0);
    return stored;
}
function imposed(scope, { owner, ownerField, forceOwner, metadata, expiresAt }) {
    const query = (0, conditions_js_1.queryOf)({ owner }, scope.owner);
    if (forceOwner || scope.forceOwner || (query.has("owner_id") && !ownerField))
        query.set("force_owner", "true");
    const fields = JSON.stringify((0, values_js_1.jsonOf)(metadata ?? {}, "metadata"));
    if (fields !== "{}")
        query.set("metadata", fields);
    if (expiresAt !== undefined && expiresAt !== null)
        query.set("expires_at", (0, values_js_1.jsonOf)(expiresAt, "expiresAt"));
    return query;
}
async function send(scope, file, query, { forceOwner, wait, timeout, signal }) {
    const request = {
        method: "POST", path: `${scope.path}/files`, query, body: new Blob([(file)]),
        type: "application/octet-stream", slow: true, divisible: true, wait: Boolean(wait), timeout, signal,
    };
    if (query.has("force_owner") && !forceOwner && !scope.forceOwner)
        request.prefer = "handling=strict";
    const reply = await scope.settings.write(request);
    const { body } = reply;
    const { documents, snippets, ids, notes = [], stale = 0, deleted = 0, failed, failures = [], replaced } = body;
    const result = { documents, snippets, ids, notes, stale, deleted };
    const refusal = (failure) => (0, errors_js_1.errorOf)(failure, failure.detail, { id: failure.id, outcome: "not_applied" });
    const refused = failed ? new errors_js_1.PutManyError(failures.map(refusal), failed, documents + deleted > 0) : undefined;
    const byOwner = body.by_owner ?? [{ ids }];
    return { result, refused, replaced, byOwner, reply };
}
