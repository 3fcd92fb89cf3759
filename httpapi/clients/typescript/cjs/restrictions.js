"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.isForceOwner = exports.isGuard = exports.isCondition = exports.resemblesOwner = void 0;
exports.restricts = restricts;
const anyOf = (...lines) => lines.join(" ").replaceAll(" ", "|");
const stems = anyOf("limit ^max count offset cursor keep retain retention skip amount quantity sample preserv protect", "dry preview simulat pretend whatif noop only rehears", "uuid ids$ identifier prefix except exclu includ without", "owne user tenant agent scope namespace", "filter where meta query match condition criteri predicate select revision contains pattern regex", "before after since until created updated modified older newer oldest newest latest expir cutoff timestamp", "earlier later between within recent stale");
const words = anyOf("n k max min top first last take most size cap num number page", "test testing trial fake mock check plan validate soft (no|not|dont|donot|never)delete", "id uid guid pk key doc document", "tag if unless not omit ignore search q", "time date age at from to start end range period window when ttl old asof", "second minute hour day week month year");
const fillers = anyOf("is per up prior ago run mode batch list row item record session memory");
const restrictingStem = new RegExp(stems, "i");
const restrictingWord = new RegExp(`^(${fillers})*(${words})s?((${words}|${fillers})s?)*$`, "i");
const consent = /^(confirm|permanent|hard|commit|execute|apply)/i;
const aboutRequest = /^((request|trace|span|correlation)id|idempotencykey|useragent|max(retries|attempts))$/;
const variants = (word) => [word, ...Array.from(word, (_, i) => word.slice(0, i) + word.slice(i + 1))];
const typos = new Set(["where", "filter", "owner", "limit", "dryrun"].flatMap(variants));
function restricts(name, value) {
    if (consent.test(name) && value !== true)
        return true;
    const parts = name.match(/[A-Z]?[a-z]+|[A-Z]+s?/g) ?? [];
    const joined = parts.join("").toLowerCase();
    if (!joined)
        return true;
    if (aboutRequest.test(joined))
        return false;
    if (variants(joined).some((variant) => typos.has(variant)))
        return true;
    return restrictingStem.test(joined) || [joined, ...parts].some((word) => restrictingWord.test(word));
}
const resemblesOwner = (name) => variants(name).some((variant) => variants("owner").includes(variant));
exports.resemblesOwner = resemblesOwner;
function matcherOf(names) {
    const swaps = (word) => Array.from(word, (letter, i) => word.slice(0, i) + word.charAt(i + 1) + letter + word.slice(i + 2));
    const forms = new Set([...names, ...names.flatMap(swaps)]);
    return (name) => forms.has(name.replaceAll("_", "").toLowerCase());
}
exports.isCondition = matcherOf([
    "ids", "tags", "where", "filter", "owner", "owners", "ownertype", "ownerid", "createdsince", "createdbefore",
    "updatedsince", "updatedbefore", "savedsince", "savedbefore",
]);
exports.isGuard = matcherOf(["revision", "dryrun"]);
exports.isForceOwner = matcherOf(["forceowner"]);
