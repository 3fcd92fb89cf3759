"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.fromWindows1252 = exports.maxRulesBytes = void 0;
exports.parseRules = parseRules;
exports.isIgnored = isIgnored;
exports.maxRulesBytes = 1 << 20;
const parts = /(?<![^/])\*{2,}(?:\/|$)|\*+|\[(?:[!^]|(?![!^]))(?:\\.|[^\\])(?:\\.|[^\]\\])*\]|\\.|./gsu;
const members = /\\?(.)(?:-\\?(.))?/gsu;
function parseRules(folder, content) {
    return decode(content).split(/[\r\n]/).flatMap((line) => {
        const text = line.replace(/(?<!\\) +$/, "");
        if (text === "" || text.startsWith("#"))
            return [];
        const glob = text.replace(/^!|\/$/g, "");
        const anchored = glob.includes("/") ? glob.replace(/^\//, "") : `**/${glob}`;
        try {
            const pattern = new RegExp(`^${anchored.replace(parts, translate)}$`, "su");
            return [{ folder, pattern, negated: text.startsWith("!"), foldersOnly: text.endsWith("/") }];
        }
        catch {
            return [];
        }
    });
}
function isIgnored(rules, path, isFolder) {
    const matching = rules.filter(({ folder, pattern, foldersOnly }) => (isFolder || !foldersOnly) && pattern.test(path.slice(folder.length + 1)));
    return matching.at(-1)?.negated === false;
}
const fromWindows1252 = (bytes) => new TextDecoder("windows-1252").decode(bytes);
exports.fromWindows1252 = fromWindows1252;
function decode(content) {
    const isUTF16 = content[0] === 0xff && content[1] === 0xfe;
    const text = new TextDecoder(isUTF16 ? "utf-16le" : "utf-8").decode(content);
    const isWindows1252 = text.includes("\ufffd") && /^[\p{ASCII}\ufffd]*$/u.test(text);
    return isWindows1252 ? (0, exports.fromWindows1252)(content) : text;
}
function translate(part, offset, glob) {
    if (part === "?")
        return "[^/]";
    if (part.startsWith("*")) {
        if (part.endsWith("/"))
            return "(?:.*/)?";
        const isAllInside = part.length > 1 && `/${glob}`.slice(offset) === `/${part}`;
        return isAllInside ? ".+" : "[^/]*";
    }
    if (part === "[" || part === "\\")
        return "(?!)";
    if (!part.startsWith("["))
        return literal(part.replace(/^\\/, ""));
    const negated = /^\[[!^]/.test(part);
    const set = part.slice(negated ? 2 : 1, -1).replace(members, (_, first, last) => (last ? `${literal(first)}-${literal(last)}` : literal(first)));
    return `(?!/)[${negated ? "^" : ""}${set}]`;
}
const literal = (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`;
