"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.originalOf = originalOf;
exports.timePatches = timePatches;
const documents_js_1 = require("./documents.js");
function originalOf(body, line) {
    if (!body.created_at)
        return undefined;
    const old = line && JSON.parse(line);
    if (!old)
        return body;
    const isNewer = Date.parse(lastChange(body)) > Date.parse(lastChange(old));
    if (!isNewer)
        return contentOf(body) === contentOf(old) ? old : undefined;
    const mayBeInherited = textsOf(body) !== textsOf(old) && expiryOf(body) === expiryOf(old);
    return mayBeInherited ? { saved_at: lastChange(body) } : body;
}
function timePatches(original) {
    const expiry = original.expires_at ? [{ expires_at: original.expires_at }] : [];
    return [...expiry, { saved_at: lastChange(original) }];
}
const written = (doc) => doc.renewed_at ?? doc.created_at ?? "";
const lastChange = (doc) => doc.saved_at ?? written(doc);
const expiryOf = (doc) => (doc.expires_at ? Date.parse(doc.expires_at) : 0);
const textsOf = (doc) => JSON.stringify(doc.snippets.map(({ content }) => content));
function contentOf(doc) {
    const content = [textsOf(doc), doc.title ?? "", doc.metadata ?? {}, Date.parse(written(doc)), expiryOf(doc)];
    return JSON.stringify(content, (_, value) => (0, documents_js_1.isObject)(value) ? Object.fromEntries(Object.keys(value).sort().map((key) => [key, value[key]])) : value);
}
