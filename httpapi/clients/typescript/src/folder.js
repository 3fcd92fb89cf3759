import { SnipdbError } from "./errors.js";

const maxFileBytes = 64 << 20; // what a node accepts

// The codes with which a node refuses one file. After any other error, the next file would fare no better.
const fileFaults = [
  "dimension_mismatch", "document_too_large", "invalid_field", "invalid_file", "invalid_vector", "limit_exceeded",
  "owner_conflict", "quota_exceeded",
];

/**
 * @param {unknown} error
 * @returns {error is SnipdbError}
 */
export const refusesFile = (error) =>
  error instanceof SnipdbError && (fileFaults.includes(error.code) || error.status === 413);

/**
 * Reads the files of a folder with their names, which are the ids that `snipctl import` gives them.
 *
 * @param {string} folder
 * @param {((path: string) => boolean) | undefined} skip
 * @param {Map<string, string>} skipped gets the reason for each file or folder that is left out
 * @returns {AsyncGenerator<{ name: string, data: Uint8Array }, void, undefined>}
 */
export async function* filesOf(folder, skip, skipped, below = "") {
  // An import of the module would break bundles for browsers.
  const fs = /** @type {any} */ (globalThis).process?.getBuiltinModule?.("node:fs/promises");
  if (!fs) throw new TypeError("snipdb: putFolder needs Node.js 20.16 or newer; elsewhere, call putFile for each file");
  if (typeof folder !== "string") throw new TypeError("snipdb: a folder is a path, as a string");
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
    } else if (!info.isFile()) {
      skipped.set(name, "a link or a special file");
    } else if (info.size > maxFileBytes) {
      skipped.set(name, `larger than ${maxFileBytes >> 20} MiB; use snipctl import`);
      console.warn(`snipdb: ${JSON.stringify(name)} is left out, because it is ${skipped.get(name)}`);
    } else {
      yield { name, data: await fs.readFile(path) };
    }
  }
}
