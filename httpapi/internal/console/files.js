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

/**
 * A file, or a folder. A drop and a file dialog describe them differently, and the same rules apply to both.
 * @typedef {{ name: string, path: string, file?: () => Promise<File>, children?: () => Promise<Entry[]> }} Entry
 */

/** Files and those in folders, from a drop. @param {DataTransfer} data @returns {Promise<Dropped[]>} */
export async function dropped(data) {
  const entries = [...data.items].map((item) => item.webkitGetAsEntry()).filter((entry) => entry !== null);
  return entries.length > 0 ? listAll(entries.map(fromDrop)) : chosen(data.files);
}

/** Files or a folder, from a file dialog. @param {FileList | null} files @returns {Promise<Dropped[]>} */
export async function chosen(files) {
  const all = [...(files ?? [])];
  if (all.some((file) => file.webkitRelativePath)) return listAll(fromPaths(all, 0));
  return all.map((file) => ({ path: file.name, file }));
}

/** @param {FileSystemEntry} entry @returns {Entry} */
function fromDrop(entry) {
  const named = { name: entry.name, path: entry.fullPath.replace(/^\//, "") };
  /** @returns {Promise<File>} */
  const file = () => new Promise((resolve, reject) => /** @type {FileSystemFileEntry} */ (entry).file(resolve, reject));
  async function children() {
    const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
    /** @type {Entry[]} */
    const all = [];
    for (;;) {
      /** @type {FileSystemEntry[]} */
      const some = await new Promise((resolve, reject) => reader.readEntries(resolve, reject));
      if (some.length === 0) return all;
      for (const child of some) all.push(fromDrop(child));
    }
  }
  return entry.isFile ? { ...named, file } : { ...named, children };
}

/** The entries at one depth of the files' paths. @param {File[]} files @param {number} depth @returns {Entry[]} */
function fromPaths(files, depth) {
  const groups = Map.groupBy(files, (file) => file.webkitRelativePath.split("/", depth + 1).join("/"));
  return [...groups].map(([path, group]) => {
    const name = path.slice(path.lastIndexOf("/") + 1);
    if (group[0].webkitRelativePath === path) return { name, path, file: async () => group[0] };
    return { name, path, children: async () => fromPaths(group, depth + 1) };
  });
}

/** @param {Entry[]} entries */
async function listAll(entries) {
  const lists = entries.map(async (entry) => {
    // A hidden folder that is dropped by itself is wanted. Among others, it may have been selected by accident.
    const isWanted = !hiddenName.test(entry.name) || (entries.length === 1 && entry.children);
    // A repository has rules that are in no .gitignore. A page can't see the folders above the dropped one.
    return isWanted ? list(entry, await readRules(entry, ".git/info/exclude")) : [hidden(entry)];
  });
  return (await Promise.all(lists)).flat();
}

/**
 * Lists a file, or what is in a folder, sorted by name.
 * @param {Entry} entry
 * @param {Rule[] | undefined} inherited the rules of the folders above; undefined if nothing is to be ignored
 * @returns {Promise<Dropped[]>}
 */
async function list(entry, inherited) {
  const { path } = entry;
  let children;
  try {
    if (entry.file) return [{ path, file: await entry.file() }];
    children = (await entry.children?.()) ?? [];
  } catch (error) {
    if (!(error instanceof DOMException)) throw error;
    return [{ path, skipped: "The browser can't read it. Use snipctl import." }];
  }
  const rules = inherited?.concat(await readRules(entry, ".gitignore"));
  /** @type {Dropped[][]} */
  const lists = [];
  for (const child of children.sort((a, b) => (a.name < b.name ? -1 : 1))) {
    const skipped = whySkipped(child, rules);
    lists.push(skipped ? [skipped] : await list(child, rules));
  }
  return lists.flat();
}

/** @param {Entry} entry @param {Rule[] | undefined} rules @returns {Skipped | undefined} */
function whySkipped(entry, rules) {
  const { name, path } = entry;
  // Chromium gives no name to an entry whose name isn't UTF-8. Its path is then the parent's, so listing it never ends.
  if (name === "") return { path, skipped: "The browser can't read some names in it. Use snipctl import." };
  if (hiddenName.test(name)) return hidden(entry);
  if (!rules) return undefined;
  const ignored = { path, list: () => list(entry, undefined) };
  if (isIgnored(rules, path, !entry.file)) return { ...ignored, skipped: "It is named in .gitignore." };
  const hasPackages = !entry.file && packageFolders.includes(name);
  return hasPackages ? { ...ignored, skipped: "It has installed packages." } : undefined;
}

/** @param {Entry} entry @returns {Skipped} */
const hidden = ({ path }) => ({ path, skipped: "It is hidden." });

/**
 * Returns the rules of a file below a folder. Like git, it goes on without a file that can't be read.
 * @param {Entry} folder @param {string} path @returns {Promise<Rule[]>}
 */
async function readRules(folder, path) {
  try {
    /** @type {Entry | undefined} */
    let entry = folder;
    for (const name of path.split("/")) entry = (await entry?.children?.())?.find((child) => child.name === name);
    const file = await entry?.file?.();
    return file && file.size <= maxRulesBytes ? parseRules(folder.path, new Uint8Array(await file.arrayBuffer())) : [];
  } catch (error) {
    if (!(error instanceof DOMException)) throw error;
    return [];
  }
}
