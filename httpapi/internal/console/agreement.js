// Asks before an import replaces or deletes documents. An answer covers only what its question has shown.

import { confirm } from "./dialog.js";
import { h } from "./draw.js";
import { counted } from "./format.js";

/**
 * What a dry run would do.
 * @typedef {{ would_add?: string[], would_replace?: string[], would_delete?: string[], would_lose_edits?: string[] }}
 *   Effects
 */
/**
 * The dry run of a folder's deletions. `force` is set if the node would hold them back.
 * @typedef {Effects & { folder: string, missing: string[], force: boolean }} Deletion
 */

/** Longer lists of ids are folded, because a browser is slow to lay them out. */
const unfoldedIDs = 20;

/** @param {string} what @param {string[]} ids */
export function idList(what, ids) {
  if (ids.length === 0) return undefined;
  if (ids.length <= unfoldedIDs) return h("small", null, `${what}: ${ids.join(", ")}`);
  return h("details", null, h("summary", null, what), h("small", null, ids.join(", ")));
}

export class Agreement {
  /** Each effect on a document that the user has agreed to. @type {Set<string>} */
  #agreed = new Set();

  get isEmpty() {
    return this.#agreed.size === 0;
  }

  /**
   * Returns whether the user agrees to the effects of dry runs. It asks unless all of them are agreed already.
   * @param {[string, Effects & { ids: string[] }][]} uploads with their paths, in the order of the import
   * @param {Deletion[]} deletions
   */
  async covers(uploads, deletions) {
    /** @type {string[]} */
    const effects = [];
    const missing = new Set(deletions.flatMap((deletion) => deletion.missing));
    // No dry run sees the others' writes. So only the first one that reaches a document tells what becomes of it.
    const reached = new Set();
    const deleted = new Set();
    const written = new Set(uploads.flatMap(([, { would_replace = [] }]) => would_replace));
    /** @param {string} path @param {Effects & { ids?: string[] }} trial */
    function rowOf(path, { ids = [], would_replace = [], would_delete = [], would_lose_edits = [] }) {
      const [replaces, deletes, loses] = [would_replace, would_delete, would_lose_edits].map((list) =>
        list.filter((id) => !reached.has(id)),
      );
      for (const id of ids) reached.add(id);
      for (const id of replaces) effects.push(JSON.stringify(["replace", id, path]));
      for (const id of loses) effects.push(JSON.stringify(["lose", id]));
      for (const id of deletes) effects.push(JSON.stringify(["delete", id]));
      // A renamed file deletes the document of its old name. If a later file takes that name, it counts as replaced.
      const forGood = deletes.filter((id) => !written.has(id));
      for (const id of forGood) for (const set of [reached, deleted]) set.add(id);
      const unnamed = forGood.filter((id) => !missing.has(id)); // a missing file has its own row
      const lines = [
        idList(`Replaces ${counted(replaces.length, "document")}`, replaces),
        idList(`Deletes ${counted(unnamed.length, "document")}`, unnamed),
        idList(`Your own edits are lost in ${counted(loses.length, "document")}`, loses),
      ];
      return lines.some(Boolean) && h("li", null, path, lines);
    }
    const rows = [...uploads.map(([path, trial]) => rowOf(path, trial)), ...deletions.map((d) => rowOf(d.folder, d))];
    if (effects.every((effect) => this.#agreed.has(effect))) return true;

    // A name that ends with a slash stands for rows that a file gives up.
    const gone = [...missing].filter((path) => !path.endsWith("/"));
    /** @param {string} path */
    const goneRow = (path) =>
      h("li", null, path, h("small", null, "It is missing.", deleted.has(path) && " Its document is deleted."));
    const question = [
      !this.isEmpty && "This goes beyond what you have agreed to. ",
      gone.length > 0 && deletions.some(({ force }) => force)
        ? "Check that the folder is complete, and that the missing files aren't only left out."
        : "Check that these are new versions of the same files. If not, cancel, and name another source.",
      h("ul.files.bad", { tabindex: 0 }, gone.map(goneRow), rows),
    ];
    if (!(await confirm("Change these stored documents?", question, "Replace and delete"))) return false;
    for (const effect of effects) this.#agreed.add(effect);
    return true;
  }
}
