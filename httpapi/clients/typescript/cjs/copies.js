"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.timePatches = timePatches;
const documents_js_1 = require("./documents.js");
const maxExpiresMs = 253_402_300_799_999;
function timePatches(body, old) {
    const patches = [];
    if (body.expires_at)
        patches.push({ expires_at: expiryAfter(body, old) });
    const savedAt = savedAfter(body, old);
    if (savedAt)
        patches.push({ saved_at: savedAt });
    return patches;
}
function expiryAfter(body, old) {
    const { expires_ms: inherited, own_expires_ms: own } = old?.metadata?.["_snipdb_replaced_text"] ?? {};
    const isInherited = old && expiryOf(old) === inherited && expiryOf(body) === inherited;
    if (!isInherited || textsOf(body) === textsOf(old))
        return body.expires_at;
    if (own === 0)
        return null;
    const isLater = Number.isInteger(own) && own > inherited && own <= maxExpiresMs;
    return isLater ? new Date(own).toISOString() : body.expires_at;
}
function savedAfter(body, old) {
    if (!body.created_at)
        return undefined;
    if (!old)
        return lastChange(body);
    const wasCopy = Date.parse(lastChange(old)) < old.updatedAt.getTime();
    if (wasCopy && Date.parse(lastChange(body)) > Date.parse(lastChange(old)))
        return lastChange(body);
    return contentOf(body) === contentOf(old) ? lastChange(old) : undefined;
}
const written = (doc) => doc.renewed_at ?? doc.created_at ?? "";
const lastChange = (doc) => doc.saved_at ?? written(doc);
const expiryOf = (doc) => (doc.expires_at ? Date.parse(doc.expires_at) : 0);
const textsOf = (doc) => JSON.stringify(doc.snippets.map(({ content }) => content));
function contentOf(doc) {
    const content = [textsOf(doc), doc.title ?? "", doc.metadata ?? {}, Date.parse(written(doc)), expiryOf(doc)];
    return JSON.stringify(content, (_, value) => (0, documents_js_1.isObject)(value) ? Object.fromEntries(Object.keys(value).sort().map((key) => [key, value[key]])) : value);
}
