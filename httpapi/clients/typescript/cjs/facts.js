"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.rememberBody = rememberBody;
exports.rememberedOf = rememberedOf;
exports.recallBody = recallBody;
exports.factsOf = factsOf;
const conditions_js_1 = require("./conditions.js");
const documents_js_1 = require("./documents.js");
const values_js_1 = require("./values.js");
const tagsOf = (tags) => (typeof tags === "string" ? [tags] : tags);
const factOf = (json) => (0, documents_js_1.fromJSON)({ will_return: [], ...json });
function rememberBody({ replaces, tags, id, new: absent, ...others }) {
    return {
        replaces: replaces === undefined ? undefined : (0, values_js_1.idsOf)(replaces),
        tags: tagsOf(tags),
        id: id === undefined ? undefined : (0, values_js_1.idOf)(id),
        if_absent: absent,
        ...(0, documents_js_1.toJSON)(others),
        keep_permanent: undefined,
    };
}
function rememberedOf({ similar = [], lost, ...json }) {
    const result = (0, documents_js_1.fromJSON)({ replaced: [], inherited: {}, notes: [], ...json });
    return { ...result, similar: similar.map(factOf), lost: lost && (0, documents_js_1.fromJSON)(lost) };
}
function recallBody({ owner, owners, tags, ...others }, own) {
    const several = (0, conditions_js_1.ownersOf)(owners, own);
    return {
        owner: (0, documents_js_1.ownerOf)(owner) ?? (several ? undefined : own),
        owners: several,
        tags: tagsOf(tags),
        ...(0, conditions_js_1.rankingBody)(others),
    };
}
function factsOf(json) {
    const { facts, more, next_cursor: nextCursor, warning, unembedded = 0, corrections = [] } = json;
    const warningCodes = json["warning_codes"] ?? [];
    const understood = (0, conditions_js_1.understoodOf)(json["understood"]);
    const about = Object.entries({ more, nextCursor, warning, warningCodes, unembedded, corrections, understood });
    return Object.defineProperties(facts.map(factOf), Object.fromEntries(about.map(([n, value]) => [n, { value }])));
}
