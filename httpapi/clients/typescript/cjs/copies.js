"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.originalOf = originalOf;
exports.timePatches = timePatches;
function originalOf(body, line) {
    if (!body.created_at)
        return undefined;
    const old = line && JSON.parse(line);
    if (!old || Date.parse(lastChange(body)) > Date.parse(lastChange(old)))
        return body;
    return contentOf(body) === contentOf(old) ? old : undefined;
}
function timePatches(original) {
    const expiry = original.expires_at ? [{ expires_at: original.expires_at }] : [];
    return [...expiry, { saved_at: lastChange(original) }];
}
const written = (doc) => doc.renewed_at ?? doc.created_at ?? "";
const lastChange = (doc) => doc.saved_at ?? written(doc);
function contentOf(doc) {
    const texts = doc.snippets.map(({ content }) => content);
    const times = [written(doc), doc.expires_at ?? ""].map(Date.parse);
    return JSON.stringify([texts, doc.title ?? "", doc.metadata ?? {}, times]);
}
