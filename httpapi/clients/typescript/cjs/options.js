"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.OptionCheck = void 0;
const conditions_js_1 = require("./conditions.js");
const documents_js_1 = require("./documents.js");
const restrictions_js_1 = require("./restrictions.js");
const common = ["timeout", "signal"];
const read = [...common, "consistency"];
const write = [...common, "wait"];
const presentation = ["order", "orderBy", "texts", "vectors", "partial", "onMissingShards"];
const paging = ["limit", "cursor"];
const counting = [...read, ...conditions_js_1.conditionNames, "owners"];
const ranking = ["ids", "limit", "minRelevance", "recency", "around", "rerank"];
const upload = [...write, "owner", "forceOwner", "metadata", "expiresAt", "idPrefix"];
const settings = ["embedder", "analyzer", "metric", "dimension", "approximate", "alpha", "rerank", "quota"];
const harmless = [...read, ...presentation];
const documentFields = ["id", "metadata", "tags"];
const leaveToNode = (_, value) => (value === null ? "ignore" : "send");
function refuseConditions(name, value) {
    if (value === null || value === false || harmless.includes(name) || paging.includes(name))
        return "ignore";
    return (0, restrictions_js_1.isCondition)(name) ? "refuse" : "warn";
}
const forWrite = (name, value) => (documentFields.includes(name) ? "warn" : refuseConditions(name, value));
const forSettings = (name, value) => (forWrite(name, value) === "refuse" ? "refuse" : "send");
function allowLabels(name, value) {
    if (harmless.includes(name))
        return "ignore";
    return (0, restrictions_js_1.restricts)(name, value) || (0, restrictions_js_1.isCondition)(name) ? "refuse" : "warn";
}
const allowNone = (name) => (harmless.includes(name) ? "ignore" : "refuse");
const calls = {
    Snipdb: [["endpoints", "token", "timeout", "fetch", "headers", "onRetry", "strict"], () => "ignore"],
    collections: [read, refuseConditions],
    collection: [[...settings, "owner", "ids", "createCollection"], forSettings],
    create: [[...common, "revision", "absent"], forWrite],
    info: [common, refuseConditions],
    configure: [[...common, "revision"], forWrite],
    reindex: [[...common, "revision"], refuseConditions],
    reembed: [[...common, "revision", "dropFirst", "cancel", "confirm"], refuseConditions],
    drop: [[...common, "revision"], refuseConditions],
    put: [[...write, "new", "revision", "absent"], forWrite],
    append: [[...write, "vector", "vectors", "model", "split", "revision"], forWrite],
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
    "delete by ids": [[...common, ...conditions_js_1.conditionNames, "ids"], refuseConditions],
    get: [[...read, "vectors", "texts"], refuseConditions],
    list: [[...counting, ...presentation, ...paging], refuseConditions],
    page: [[...counting, ...presentation, ...paging], refuseConditions],
    count: [counting, refuseConditions],
    countBy: [[...counting, "limit"], refuseConditions],
    usage: [read, refuseConditions],
    usageByOwner: [read, refuseConditions],
    changes: [[...read, "vectors", "cursor", "follow", "onCaughtUp", "maxWait"], refuseConditions],
    search: [
        [...counting.filter((name) => name !== "owner"), ...ranking, "offset", "minSimilarity", "vector", "vectors", "mode",
            "syntax", "diversity", "groupBy", "alpha", "fusion", "typos", "understand", "partial", "highlight", "approximate",
            "exact"],
        leaveToNode,
    ],
    remember: [[...write, "replaces", "title", "tags", "metadata", "days", "id", "new"], leaveToNode],
    recall: [
        [...counting, ...ranking, "tags", "bySaved", "savedSince", "savedBefore", "history", "cursor", "allSnippets",
            "maxTextBytes"],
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
            const verdict = this.#judge(call, name, isRedundant ? "ignore" : rule(name, value));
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
const isSameOwner = (value, owner) => ((0, documents_js_1.isObject)(value) || Array.isArray(value)) && JSON.stringify((0, documents_js_1.ownerOf)(value)) === JSON.stringify(owner);
