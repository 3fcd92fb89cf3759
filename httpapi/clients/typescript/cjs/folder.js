"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.refusesFile = exports.ignored = exports.idsPerWait = void 0;
exports.filesOf = filesOf;
exports.nameClash = nameClash;
exports.warnOfFolderClashes = warnOfFolderClashes;
const errors_js_1 = require("./errors.js");
const gitignore_js_1 = require("./gitignore.js");
const maxFileBytes = 64 << 20;
const maxRemembered = 100_000;
exports.idsPerWait = 1000;
const packageFolders = ["node_modules", "site-packages"];
exports.ignored = "named in .gitignore";
const fileFaults = [
    "dimension_mismatch", "document_too_large", "invalid_field", "invalid_file", "invalid_vector", "limit_exceeded",
    "owner_conflict", "quota_exceeded",
];
const refusesFile = (error) => error instanceof errors_js_1.SnipdbError && (fileFaults.includes(error.code) || error.status === 413);
exports.refusesFile = refusesFile;
async function* filesOf(folder, { skip, noIgnore }, skipped) {
    const fs = (globalThis).process?.getBuiltinModule?.("node:fs/promises");
    if (!fs)
        throw new TypeError("snipdb: putFolder needs Node.js 20.16 or newer; elsewhere, call putFile for each file");
    if (typeof folder !== "string")
        throw new TypeError("snipdb: a folder is a path, as a string");
    async function* files(parent, below, inherited) {
        const rules = noIgnore ? [] : inherited.concat(await (0, gitignore_js_1.readRules)(fs, parent));
        for (const entry of (await fs.readdir(parent)).sort()) {
            const [name, path] = [below + entry, `${parent}/${entry}`];
            const hidden = /^(\.|~\$|__MACOSX$)/.test(entry);
            if (hidden || skip?.(name)) {
                skipped.set(name, hidden ? "hidden" : "left out by skip");
                continue;
            }
            const info = await fs.lstat(path);
            if (!info.isDirectory() && !info.isFile()) {
                skipped.set(name, "a link or a special file");
            }
            else if ((0, gitignore_js_1.isIgnored)(rules, path, info.isDirectory())) {
                skipped.set(name, exports.ignored);
            }
            else if (packageFolders.includes(entry) && !noIgnore) {
                skipped.set(name, "installed packages");
            }
            else if (info.isDirectory()) {
                yield* files(path, `${name}/`, rules);
            }
            else if (info.size === 0) {
                skipped.set(name, "empty");
            }
            else if (info.size > maxFileBytes) {
                skipped.set(name, `larger than ${maxFileBytes >> 20} MiB; use snipctl import`);
                console.warn(`snipdb: ${JSON.stringify(name)} is left out, because it is ${skipped.get(name)}`);
            }
            else {
                yield { name, path, data: await fs.readFile(path) };
            }
        }
    }
    const real = await fs.realpath(folder);
    const root = real.startsWith("/") ? real : real.replaceAll("\\", "/");
    yield* files(root, "", await (0, gitignore_js_1.rulesAbove)(fs, root));
}
function nameClash(uploaded, { scope, name, path, doubt }) {
    const key = JSON.stringify([...scope, name]);
    const earlier = uploaded.get(key);
    if (uploaded.size >= maxRemembered)
        uploaded.clear();
    if (path)
        uploaded.set(key, path);
    else
        uploaded.delete(key);
    if (!path || !earlier) {
        if (!doubt)
            return undefined;
        return `${JSON.stringify(name)} has replaced another text with that name, or with the ids of its records`;
    }
    if (earlier === path)
        return undefined;
    const [one, other] = [path, earlier].map((text) => JSON.stringify(text));
    return `${one} was stored under the same name as ${other}, and replaces its documents`;
}
function warnOfFolderClashes(clashes, advice) {
    const more = clashes.length > 1 ? ` (one of ${clashes.length} such files)` : "";
    if (clashes.length > 0)
        console.warn(`snipdb: ${clashes[0]}${more}. ${advice}`);
}
