"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.rulesAbove = rulesAbove;
exports.readRules = readRules;
exports.isIgnored = isIgnored;
const maxBytes = 1 << 20;
const parts = /(?<![^/])\*\*(?:\/|$)|\*+|\[[!^]?\]?[^\]]*\]|\\.|./g;
async function rulesAbove(fs, folder) {
    let rules = [];
    for (let at = folder;; at = at.slice(0, at.lastIndexOf("/"))) {
        if (at !== folder)
            rules = (await readRules(fs, at)).concat(rules);
        if (await fs.lstat(`${at}/.git`).catch(() => false)) {
            return (await readRules(fs, at, ".git/info/exclude")).concat(rules);
        }
        if (!at.includes("/"))
            return [];
    }
}
async function readRules(fs, folder, name = ".gitignore") {
    const path = `${folder}/${name}`;
    const info = await fs.stat(path).catch(() => undefined);
    if (!info?.isFile() || info.size > maxBytes)
        return [];
    const lines = new TextDecoder().decode(await fs.readFile(path).catch(() => undefined)).split(/\r?\n/);
    return lines.flatMap((line) => {
        const text = line.replace(/(?<!\\) +$/, "");
        if (text === "" || text.startsWith("#"))
            return [];
        const glob = text.replace(/^!|\/$/g, "");
        const anchored = glob.includes("/") ? glob.replace(/^\//, "") : `**/${glob}`;
        try {
            const pattern = new RegExp(`^${anchored.replace(parts, translate)}$`, "s");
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
function translate(part, offset, glob) {
    if (part === "**/")
        return "(?:.*/)?";
    if (part === "?")
        return "[^/]";
    if (part.startsWith("*"))
        return glob.slice(Math.max(offset - 1, 0)) === "/**" ? ".+" : "[^/]*";
    if (part.startsWith("[") && part.length > 1) {
        return `(?!/)${part.replace(/^\[!/, "[^").replace(/^(\[\^?)\]/, "$1\\]")}`;
    }
    return part.slice(-1).replace(/\W/, "\\$&");
}
