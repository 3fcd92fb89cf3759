"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.OptionCheck = void 0;
exports.excludesNothing = excludesNothing;
const conditions_js_1 = require("./conditions.js");
const documents_js_1 = require("./documents.js");
const restrictions_js_1 = require("./restrictions.js");
const common = ["timeout", "signal"];
const read = [...common, "consistency"];
const write = [...common, "wait"];
const presentation = ["order", "orderBy", "texts", "vectors", "partial", "onMissingShards"];
const paging = ["limit", "cursor"];
const counting = [...read, ...conditions_js_1.conditionNames, "owners"];
const ranking = ["ids", "limit", "minRelevance", "recency", "around", "now", "rerank", "neighbors"];
const appending = [...write, "vector", "vectors", "model", "split", "create"];
const upload = [...write, "owner", "forceOwner", "metadata", "expiresAt", "idPrefix"];
const settings = ["embedder", "analyzer", "metric", "dimension", "approximate", "alpha", "rerank", "quota"];
const harmless = [...read, ...presentation];
const leaveToNode = (_, value) => (value === null ? "ignore" : "send");
function forRead(name, value, owner) {
    if (harmless.includes(name) || paging.includes(name) || excludesNothing(name, value, owner))
        return "ignore";
    return (0, restrictions_js_1.isCondition)(name) ? "refuse" : "warn";
}
function forChange(name, value, owner) {
    const verdict = forRead(name, value, owner);
    return verdict === "warn" && (0, restrictions_js_1.isGuard)(name) ? "refuse" : verdict;
}
function forWrite(name, value, owner) {
    const describes = name === "tags" || (name === "ids" && typeof value === "string");
    return describes ? "warn" : forChange(name, value, owner);
}
function forSettings(name, value) {
    if ((0, restrictions_js_1.isForceOwner)(name))
        return "refuse";
    return forWrite((0, restrictions_js_1.resemblesOwner)(name) ? "owner" : name, value) === "refuse" ? "refuse" : "send";
}
function allowLabels(name, value) {
    if (harmless.includes(name))
        return "ignore";
    return (0, restrictions_js_1.restricts)(name, value) || (0, restrictions_js_1.isCondition)(name) ? "refuse" : "warn";
}
const allowNone = (name) => (harmless.includes(name) ? "ignore" : "refuse");
const calls = {
    Snipdb: [["endpoints", "token", "timeout", "fetch", "headers", "onRetry", "strict"], () => "ignore"],
    collections: [read, forRead],
    collection: [[...settings, "owner", "forceOwner", "ids", "createCollection"], forSettings],
    forOwner: [["forceOwner"], (name) => ((0, restrictions_js_1.isForceOwner)(name) ? "refuse" : "warn")],
    create: [[...common, "revision", "absent"], forWrite],
    info: [common, forRead],
    configure: [[...common, "revision"], forWrite],
    reindex: [[...common, "revision"], forChange],
    reembed: [[...common, "revision", "dropFirst", "cancel", "confirm"], forChange],
    drop: [[...common, "revision"], forChange],
    put: [[...write, "new", "revision", "absent"], forWrite],
    append: [[...appending, "revision"], forWrite],
    "append with create": [[...appending, "metadata"], forWrite],
    putMany: [write, forWrite],
    putFile: [
        [...upload, "name", "idField", "titleField", "textFields", "vectorField", "ownerField", "dates", "decimals",
            "sync"],
        forWrite,
    ],
    putFolder: [[...upload, "skip", "noIgnore"], forWrite],
    batch: [write, forWrite],
    update: [[...write, "revision", "vectors"], forWrite],
    updateMany: [[...common, ...conditions_js_1.conditionNames, "metadata"], allowNone],
    delete: [[...common, ...conditions_js_1.conditionNames, "ids"], allowLabels],
    "delete by ids": [[...common, ...conditions_js_1.conditionNames, "ids"], forChange],
    get: [[...read, "vectors", "texts"], forRead],
    list: [[...counting, ...presentation, ...paging], forRead],
    page: [[...counting, ...presentation, ...paging], forRead],
    count: [counting, forRead],
    countBy: [[...counting, "limit"], forRead],
    usage: [read, forRead],
    usageByOwner: [read, forRead],
    changes: [[...read, "vectors", "cursor", "follow", "onCaughtUp", "maxWait"], forRead],
    search: [
        [...counting.filter((name) => name !== "owner"), ...ranking, "offset", "minSimilarity", "vector", "vectors", "mode",
            "syntax", "diversity", "groupBy", "alpha", "fusion", "typos", "understand", "partial", "highlight", "approximate",
            "exact"],
        leaveToNode,
    ],
    remember: [[...write, "replaces", "title", "tags", "metadata", "days", "keepPermanent", "id", "new"], leaveToNode],
    recall: [
        [...counting, ...ranking, "tags", "bySaved", "savedSince", "savedBefore", "history", "cursor", "allSnippets",
            "maxTextBytes", "understand"],
        leaveToNode,
    ],
    forget: [common, leaveToNode],
};
class OptionCheck {
    #strict;
    #warner;
    constructor(strict, warner) {
        this.#strict = strict;
        this.#warner = warner;
    }
    accepted(call, options, owner) {
        const [known, rule] = calls[call];
        const accepted = {};
        for (const name of new Set([...known, ...Object.keys(options ?? {})])) {
            const value = (options)?.[name];
            if (value === undefined)
                continue;
            if (known.includes(name)) {
                accepted[name] = value;
                continue;
            }
            const isRedundant = name === "owner" && isSameOwner(value, owner);
            const verdict = this.#judge(call, name, isRedundant ? "ignore" : rule(name, value, owner));
            if (verdict === "send")
                accepted[name] = value;
            if (verdict !== "refuse")
                continue;
            const advice = name === "owner" ? "; for one owner's documents, use forOwner" : "";
            throw new TypeError(`snipdb: ${call} has no option "${name}"; it has ${known.join(", ")}${advice}`);
        }
        return accepted;
    }
    refuseMisplaced(call, argument) {
        const [, rule] = calls[call];
        for (const [name, value] of Object.entries(argument ?? {})) {
            if (value === undefined || this.#judge(call, name, rule(name, value)) !== "refuse")
                continue;
            throw new TypeError(`snipdb: ${call} takes one object, so "${name}" can't be in a second argument`);
        }
    }
    #judge(call, name, lenient) {
        if (this.#strict)
            return "refuse";
        if (lenient === "warn") {
            const advice = "To refuse unknown options, create the client with strict: true";
            this.#warner.warnOnce(`${call} has no option "${name}", and ignores it. ${advice}`);
        }
        return lenient;
    }
}
exports.OptionCheck = OptionCheck;
function excludesNothing(name, value, owner) {
    if (value === null || value === false)
        return true;
    if (name === "owner")
        return isSameOwner(value, owner);
    if (name === "owners")
        return Boolean(owner) && Array.isArray(value) && value.every((one) => isSameOwner(one, owner));
    if (name === "tags")
        return value.length === 0;
    if (name !== "where" && name !== "filter")
        return false;
    return value === "" || (value.constructor === Object && Object.keys(value).length === 0);
}
const isSameOwner = (value, owner) => ((0, documents_js_1.isObject)(value) || Array.isArray(value)) && JSON.stringify((0, documents_js_1.ownerOf)(value)) === JSON.stringify(owner);
