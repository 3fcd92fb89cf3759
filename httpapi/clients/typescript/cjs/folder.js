"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.refusesFile = void 0;
exports.filesOf = filesOf;
const errors_js_1 = require("./errors.js");
const maxFileBytes = 64 << 20;
const fileFaults = [
    "dimension_mismatch", "document_too_large", "invalid_field", "invalid_file", "invalid_vector", "limit_exceeded",
    "owner_conflict", "quota_exceeded",
];
const refusesFile = (error) => error instanceof errors_js_1.SnipdbError && (fileFaults.includes(error.code) || error.status === 413);
exports.refusesFile = refusesFile;
async function* filesOf(folder, skip, skipped, below = "") {
    const fs = (globalThis).process?.getBuiltinModule?.("node:fs/promises");
    if (!fs)
        throw new TypeError("snipdb: putFolder needs Node.js 20.16 or newer; elsewhere, call putFile for each file");
    if (typeof folder !== "string")
        throw new TypeError("snipdb: a folder is a path, as a string");
    for (const entry of (await fs.readdir(folder)).sort()) {
        const [name, path] = [below + entry, `${folder}/${entry}`];
        const hidden = /^(\.|~\$|__MACOSX$)/.test(entry);
        if (hidden || skip?.(name)) {
            skipped.set(name, hidden ? "hidden" : "left out by skip");
            continue;
        }
        const info = await fs.lstat(path);
        if (info.isDirectory()) {
            yield* filesOf(path, skip, skipped, `${name}/`);
        }
        else if (!info.isFile()) {
            skipped.set(name, "a link or a special file");
        }
        else if (info.size > maxFileBytes) {
            skipped.set(name, `larger than ${maxFileBytes >> 20} MiB; use snipctl import`);
            console.warn(`snipdb: ${JSON.stringify(name)} is left out, because it is ${skipped.get(name)}`);
        }
        else {
            yield { name, data: await fs.readFile(path) };
        }
    }
}
