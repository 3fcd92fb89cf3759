import { SnipdbError } from "./errors.js";
import { isIgnored, readRules, rulesAbove } from "./gitignore.js";

/** @import { Rule } from "./gitignore.js" */

const maxFileBytes = 64 << 20; // what a node accepts
const maxRemembered = 100_000; // paths of stored files
export const idsPerWait = 1000; // documents that are polled together for their vectors
const packageFolders = ["node_modules", "site-packages"];
export const ignored = "named in .gitignore"; // a reason for skipping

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
 * @param {{ skip: ((path: string) => boolean) | undefined, noIgnore: boolean | undefined }} options
 * @param {Map<string, string>} skipped gets the reason for each file or folder that is left out
 * @returns {AsyncGenerator<{ name: string, path: string, data: Uint8Array }, void, undefined>}
 */
export async function* filesOf(folder, { skip, noIgnore }, skipped) {
  // An import of the module would break bundles for browsers.
  const fs = /** @type {any} */ (globalThis).process?.getBuiltinModule?.("node:fs/promises");
  if (!fs) throw new TypeError("snipdb: putFolder needs Node.js 20.16 or newer; elsewhere, call putFile for each file");
  if (typeof folder !== "string") throw new TypeError("snipdb: a folder is a path, as a string");

  /**
   * @param {string} parent
   * @param {string} below
   * @param {Rule[]} inherited
   * @returns {AsyncGenerator<{ name: string, path: string, data: Uint8Array }, void, undefined>}
   */
  async function* files(parent, below, inherited) {
    const rules = noIgnore ? [] : inherited.concat(await readRules(fs, parent));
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
      } else if (isIgnored(rules, path, info.isDirectory())) {
        skipped.set(name, ignored);
      } else if (packageFolders.includes(entry) && !noIgnore) {
        skipped.set(name, "installed packages");
      } else if (info.isDirectory()) {
        yield* files(path, `${name}/`, rules);
      } else if (info.size === 0) {
        skipped.set(name, "empty");
      } else if (info.size > maxFileBytes) {
        skipped.set(name, `larger than ${maxFileBytes >> 20} MiB; use snipctl import`);
        console.warn(`snipdb: ${JSON.stringify(name)} is left out, because it is ${skipped.get(name)}`);
      } else {
        yield { name, path, data: await fs.readFile(path) };
      }
    }
  }

  const real = await fs.realpath(folder);
  const root = real.startsWith("/") ? real : real.replaceAll("\\", "/"); // Windows takes slashes too
  yield* files(root, "", await rulesAbove(fs, root));
}

/**
 * Returns a warning if the file that was just stored may have replaced another one with its name and prefix. The paths
 * tell, if this client has stored both. Otherwise `doubt` decides: the node has replaced another text, and nothing says
 * that the caller meant to.
 *
 * @param {Map<string, string>} uploaded see Transport
 * @param {{ scope: unknown[], name: string, path?: string, doubt: boolean }} file
 */
export function nameClash(uploaded, { scope, name, path, doubt }) {
  const key = JSON.stringify([...scope, name]);
  const earlier = uploaded.get(key);
  if (uploaded.size >= maxRemembered) uploaded.clear();
  if (path) uploaded.set(key, path);
  else uploaded.delete(key);
  if (!path || !earlier) {
    if (!doubt) return undefined;
    return `${JSON.stringify(name)} has replaced another text with that name, or with the ids of its records`;
  }
  if (earlier === path) return undefined;
  const [one, other] = [path, earlier].map((text) => JSON.stringify(text));
  return `${one} was stored under the same name as ${other}, and replaces its documents`;
}

/**
 * Warns once for all files of a folder that have replaced other documents for the same reason.
 *
 * @param {string[]} clashes
 * @param {string} advice
 */
export function warnOfFolderClashes(clashes, advice) {
  const more = clashes.length > 1 ? ` (one of ${clashes.length} such files)` : "";
  if (clashes.length > 0) console.warn(`snipdb: ${clashes[0]}${more}. ${advice}`);
}
