// Lists the files that the user has dropped on the page or chosen in a file dialog.

import { isIgnored, maxRulesBytes, parseRules } from "./gitignore.js";

/** @typedef {import("./gitignore.js").Rule} Rule */
/**
 * A file or folder that is left out. `skipped` says why. If it is only ignored, `list` lists it all the same.
 * @typedef {{ path: string, skipped: string, list?: () => Promise<Dropped[]> }} Skipped
 */
/** @typedef {{ path: string, file: File } | Skipped} Dropped */

/** The folders of installed packages, which the import of a folder skips. */
const packageFolders = ["node_modules", "site-packages"];
/** The names of hidden files, of Office's lock files, and of the metadata that macOS puts into archives. */
const hiddenName = /^(\.|~\$|__MACOSX$)/;

/** Files and those in folders, from a drop. @param {DataTransfer} data @returns {Promise<Dropped[]>} */
export async function dropped(data) {
  const entries = [...data.items].map((item) => item.webkitGetAsEntry()).filter((entry) => entry !== null);
  if (entries.length === 0) return chosen(data.files);
  const lists = entries.map(async (entry) => {
    // A hidden folder that is dropped by itself is wanted. Among others, it may have been selected by accident.
    const isWanted = !hiddenName.test(entry.name) || (entries.length === 1 && entry.isDirectory);
    return isWanted ? list(entry, await excludesOf(entry)) : [hidden(entry)];
  });
  return (await Promise.all(lists)).flat();
}

/** @param {FileList | null} files @returns {Dropped[]} */
export const chosen = (files) =>
  [...(files ?? [])].map((file) => ({ path: file.webkitRelativePath || file.name, file }));

/**
 * Lists a file, or what is in a folder.
 * @param {FileSystemEntry} entry
 * @param {Rule[] | undefined} inherited the rules of the folders above; undefined if nothing is to be ignored
 * @returns {Promise<Dropped[]>}
 */
async function list(entry, inherited) {
  const path = pathOf(entry);
  let children;
  try {
    if (entry.isFile) return [{ path, file: await fileOf(entry) }];
    children = await childrenOf(entry);
  } catch (error) {
    if (!(error instanceof DOMException)) throw error;
    return [{ path, skipped: "The browser can't read it. Use snipctl import." }];
  }
  const rules = inherited?.concat(await readRules(entry, ".gitignore"));
  /** @type {Dropped[][]} */
  const lists = [];
  for (const child of children) {
    const skipped = whySkipped(child, rules);
    lists.push(skipped ? [skipped] : await list(child, rules));
  }
  return lists.flat();
}

/** @param {FileSystemEntry} entry @param {Rule[] | undefined} rules @returns {Skipped | undefined} */
function whySkipped(entry, rules) {
  // Chromium gives no name to an entry whose name isn't UTF-8. Its path is then the parent's, so listing it never ends.
  if (entry.name === "") {
    return { path: pathOf(entry), skipped: "The browser can't read some names in it. Use snipctl import." };
  }
  if (hiddenName.test(entry.name)) return hidden(entry);
  if (!rules) return undefined;
  const ignored = { path: pathOf(entry), list: () => list(entry, undefined) };
  if (isIgnored(rules, ignored.path, entry.isDirectory)) return { ...ignored, skipped: "It is named in .gitignore." };
  const hasPackages = entry.isDirectory && packageFolders.includes(entry.name);
  return hasPackages ? { ...ignored, skipped: "It has installed packages." } : undefined;
}

/** @param {FileSystemEntry} entry @returns {Skipped} */
const hidden = (entry) => ({ path: pathOf(entry), skipped: "It is hidden." });

/** @param {FileSystemEntry} entry */
const pathOf = (entry) => entry.fullPath.replace(/^\//, "");

/**
 * The rules of a dropped repository that are in no .gitignore. A page can't see the folders above the dropped one.
 * @param {FileSystemEntry} entry
 */
const excludesOf = (entry) => (entry.isDirectory ? readRules(entry, ".git/info/exclude") : []);

/**
 * Returns the rules of a file in a folder. Like git, it goes on without a file that can't be read.
 * @param {FileSystemEntry} folder
 * @param {string} name
 * @returns {Promise<Rule[]>}
 */
async function readRules(folder, name) {
  try {
    const entry = await new Promise((resolve, reject) =>
      /** @type {FileSystemDirectoryEntry} */ (folder).getFile(name, {}, resolve, reject),
    );
    const file = await fileOf(entry);
    return file.size > maxRulesBytes ? [] : parseRules(pathOf(folder), new Uint8Array(await file.arrayBuffer()));
  } catch (error) {
    if (!(error instanceof DOMException)) throw error;
    return [];
  }
}

/** @param {FileSystemEntry} entry @returns {Promise<File>} */
const fileOf = (entry) =>
  new Promise((resolve, reject) => /** @type {FileSystemFileEntry} */ (entry).file(resolve, reject));

/**
 * Returns what is in a folder, sorted by name: of two records with the same id, the later file's is kept.
 * @param {FileSystemEntry} folder
 */
async function childrenOf(folder) {
  const reader = /** @type {FileSystemDirectoryEntry} */ (folder).createReader();
  /** @type {FileSystemEntry[]} */
  const all = [];
  for (;;) {
    /** @type {FileSystemEntry[]} */
    const some = await new Promise((resolve, reject) => reader.readEntries(resolve, reject));
    if (some.length === 0) return all.sort((a, b) => (a.name < b.name ? -1 : 1));
    for (const entry of some) all.push(entry);
  }
}
