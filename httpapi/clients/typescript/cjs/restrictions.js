"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.restricts = restricts;
const anyOf = (...lines) => lines.join(" ").replaceAll(" ", "|");
const stems = anyOf("limit ^max count offset cursor keep retain retention skip", "dry preview simulat pretend whatif noop only", "uuid identifier prefix except exclu includ", "owne user tenant agent scope namespace", "filter where meta query match condition criteri predicate select revision", "before after since until created updated modified older newer oldest newest latest expir cutoff timestamp");
const words = anyOf("n k max min top topk first last take most size cap num number", "test(run|mode)? check plan validate", "(doc|document|memory)?id(list)? key doc document", "tag if unless", "(start|end|from|to|date|min)?(time|date|age)(range)? at from to start end range period when ttl", "second minute hour day week month year");
const restrictingStem = new RegExp(stems, "i");
const restrictingWord = new RegExp(`^(${words})s?$`, "i");
const consent = /^(confirm|permanent|hard|commit|execute|apply)/i;
function restricts(name, value) {
    if (consent.test(name) && value !== true)
        return true;
    const parts = name.match(/[A-Z]?[a-z]+|[A-Z]+s?/g) ?? [];
    const joined = parts.join("");
    return restrictingStem.test(joined) || [joined, ...parts].some((word) => restrictingWord.test(word));
}
