// Lists the files that the user has dropped on the page or chosen in a file dialog.

/** @typedef {{ path: string, file: File } | { path: string, skipped: string }} Dropped `skipped` says why */

/** The folders of installed packages, which the import of a folder skips. */
const packageFolders = ["node_modules", "site-packages"];

/** Files and those in folders, from a drop. @param {DataTransfer} data @returns {Promise<Dropped[]>} */
export async function dropped(data) {
  const entries = [...data.items].map((item) => item.webkitGetAsEntry()).filter((entry) => entry !== null);
  if (entries.length === 0) return chosen(data.files);
  const lists = await Promise.all(entries.map((entry) => walk(entry)));
  return lists.flat();
}

/** @param {FileList | null} list @returns {Dropped[]} */
export const chosen = (list) =>
  [...(list ?? [])].map((file) => ({ path: file.webkitRelativePath || file.name, file }));

/** @param {FileSystemEntry} entry @returns {Promise<Dropped[]>} */
async function walk(entry) {
  const path = entry.fullPath.replace(/^\//, "");
  if (/^(\.|~\$|__MACOSX$)/.test(entry.name)) return [{ path, skipped: "It is hidden." }];
  if (packageFolders.includes(entry.name) && path.includes("/"))
    return [{ path, skipped: "It has installed packages. To import it, drop it by itself." }];
  if (entry.isFile) {
    const file = await new Promise((resolve, reject) =>
      /** @type {FileSystemFileEntry} */ (entry).file(resolve, reject),
    );
    return [{ path, file }];
  }
  const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
  /** @type {Dropped[]} */
  const all = [];
  for (;;) {
    /** @type {FileSystemEntry[]} */
    const some = await new Promise((resolve, reject) => reader.readEntries(resolve, reject));
    if (some.length === 0) return all;
    for (const each of some) all.push(...(await walk(each)));
  }
}
