import { SnipdbError } from "./errors.js";
import { fromWindows1252, isIgnored, maxRulesBytes, parseRules } from "./gitignore.js";

/** @import { Rule } from "./gitignore.js" */

const maxFileBytes = 64 << 20; // what a node accepts
const maxRemembered = 100_000; // paths of stored files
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
  const fs = builtin("node:fs/promises");
  if (!fs) throw new TypeError("snipdb: putFolder needs Node.js 20.16 or newer; elsewhere, call putFile for each file");
  if (typeof folder !== "string") throw new TypeError("snipdb: a folder is a path, as a string");
  const { Buffer } = builtin("node:buffer");
  const real = await fs.realpath(folder);
  const root = real.startsWith("/") ? real : real.replaceAll("\\", "/"); // Windows takes slashes too
  const rootBytes = Buffer.byteLength(`${root}/`);

  /**
   * @param {Uint8Array} parent a Buffer, because a name that isn't UTF-8 can't be opened as a string
   * @param {Rule[]} inherited
   * @returns {AsyncGenerator<{ name: string, path: string, data: Uint8Array }, void, undefined>}
   */
  async function* files(parent, inherited) {
    const rules = noIgnore ? [] : inherited.concat(await readRules(parent));
    for (const entry of (await fs.readdir(parent, { encoding: "buffer" })).sort(Buffer.compare)) {
      const location = join(parent, entry);
      const path = String(location);
      const name = decodeName(location.subarray(rootBytes));
      const hidden = /^(\.|~\$|__MACOSX$)/.test(String(entry));
      if (hidden || skip?.(name)) {
        skipped.set(name, hidden ? "hidden" : "left out by skip");
        continue;
      }
      const info = await fs.lstat(location);
      if (!info.isDirectory() && !info.isFile()) {
        skipped.set(name, "a link or a special file");
      } else if (isIgnored(rules, path, info.isDirectory())) {
        skipped.set(name, ignored);
      } else if (packageFolders.includes(String(entry)) && !noIgnore) {
        skipped.set(name, "installed packages");
      } else if (info.isDirectory()) {
        yield* files(location, rules);
      } else if (info.size === 0) {
        skipped.set(name, "empty");
      } else if (info.size > maxFileBytes) {
        skipped.set(name, `larger than ${maxFileBytes >> 20} MiB; use snipctl import`);
        console.warn(`snipdb: ${JSON.stringify(name)} is left out, because it is ${skipped.get(name)}`);
      } else {
        yield { name, path, data: await fs.readFile(location) };
      }
    }
  }

  yield* files(Buffer.from(root), await rulesAbove(root));
}

/**
 * Returns a module of Node.js, or undefined elsewhere. An import would break bundles for browsers.
 *
 * @param {string} name
 */
const builtin = (name) => /** @type {any} */ (globalThis).process?.getBuiltinModule?.(name);

/**
 * @param {string | Uint8Array} folder
 * @param {string | Uint8Array} name
 * @returns {Uint8Array} a Buffer
 */
function join(folder, name) {
  const { Buffer } = builtin("node:buffer");
  return Buffer.concat([folder, "/", name].map((part) => Buffer.from(part)));
}

/**
 * Old shares and archives have names in the encoding of Windows.
 *
 * @param {Uint8Array} name a Buffer
 */
const decodeName = (name) => (builtin("node:buffer").isUtf8(name) ? String(name) : fromWindows1252(name));

/**
 * Returns the rules that a folder inherits from the repository that it is in.
 *
 * @param {string} folder an absolute path
 * @returns {Promise<Rule[]>}
 */
async function rulesAbove(folder) {
  const fs = builtin("node:fs/promises");
  /** @type {Rule[]} */
  let rules = [];
  for (let at = folder; ; at = at.slice(0, at.lastIndexOf("/"))) {
    if (at !== folder) rules = (await readRules(at)).concat(rules);
    const isRepository = await fs.lstat(`${at}/.git`).catch(() => false);
    if (isRepository) return (await readRules(at, ".git/info/exclude")).concat(rules);
    if (!at.includes("/")) return [];
  }
}

/**
 * Returns the rules of a file in a folder. Like git, it goes on without a file that can't be read.
 *
 * @param {string | Uint8Array} folder
 * @returns {Promise<Rule[]>}
 */
async function readRules(folder, name = ".gitignore") {
  const fs = builtin("node:fs/promises");
  const location = join(folder, name);
  const info = await fs.stat(location).catch(() => undefined);
  if (!info?.isFile() || info.size > maxRulesBytes) return [];
  return parseRules(String(folder), await fs.readFile(location).catch(() => new Uint8Array()));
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
