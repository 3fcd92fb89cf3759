// The window that imports files into a collection. It uploads each file as it is, and the node parses it.

import { access, ask, at, Failure, newKey, query, sentence } from "./api.js";
import { collections, hasOwnVectors, hasPoints, loadSettings, probe } from "./collections.js";
import { confirm, dialog } from "./dialog.js";
import { h } from "./draw.js";
import { chosen } from "./files.js";
import { bytes, count, counted } from "./format.js";

/** @typedef {import("./files.js").Dropped} Dropped */
/** @typedef {{ path: string, text: string }} Remark something to say about a file */

/** How often a file is sent before the import gives up. */
const maxTries = 5;
/** The statuses of transient failures; 0 means no response. An upload has an idempotency key, so a retry is safe. */
const transient = [0, 429, 503, 504];
/** The statuses with which the node refuses one file. After any other failure, the next file would fare no better. */
const fileRefused = [400, 409, 413, 415, 422];
/** The largest file that a node accepts. It closes the connection of a larger one, which hides its response. */
const maxFileBytes = 64 << 20;
/** Seconds to wait for the response to an upload: more than the node's own timeout. */
const uploadSeconds = 90;
/** How many files of a list are shown. */
const shown = 20;
const sameNameAdvice = "To keep different files with one name, drop their folders, or rename them.";
const sameIDAdvice = "To keep both, give the records different ids, or use snipctl import.";

/**
 * @param {string} collection
 * @param {Dropped[]} files
 * @param {import("./main.js").Tools & { close: () => void }} tools
 */
export function importing(collection, files, tools) {
  /** @type {Map<string, File>} */
  const found = new Map();
  /** What is left out before anything is sent, by path. @type {Map<string, import("./files.js").Skipped>} */
  const skipped = new Map();
  /** Whether the ignored files are being listed, or the collection is being checked. */
  let busy = false;
  /** Why the import hasn't begun. */
  let refusal = "";
  /** @type {"choose" | "send" | "done"} */
  let step = "choose";
  /** Whether a new collection gets ids per owner. */
  let perOwner = false;
  /** The name that the node has last reported as unused. @type {string | undefined} */
  let unused;
  const isNew = () => collection === unused;
  /** Not every token can list the collections, so this asks the node. @param {string} name */
  async function lookUp(name) {
    const failure = name && (await probe(name).catch((error) => error));
    if (name === collection) unused = failure?.code === "not_found" ? name : undefined;
    tools.redraw();
  }
  void lookUp(collection);
  /** Whether to delete the documents of earlier uploads that the files no longer have. */
  let sync = false;
  let sent = 0;
  let applied = 0;
  let stale = 0;
  let deleted = 0;
  /** @type {Remark[]} */
  const leftOut = [];
  /** @type {Remark[]} */
  const refused = [];
  /** @type {Remark[]} */
  const notes = [];
  /** The files that were chosen before another one with the same name, which has taken their place. @type {Remark[]} */
  const superseded = [];
  /** @type {Remark[]} */
  const replaced = [];
  /** The path of the file that has stored each document, by id and owner. @type {Map<string, string>} */
  const fileOf = new Map();
  /** @type {string | undefined} */
  let broke;
  const stop = new AbortController();

  /** @param {Dropped[]} more */
  function add(more) {
    if (step !== "choose") return;
    for (const each of more) {
      if ("skipped" in each) {
        skipped.set(each.path, each);
        continue;
      }
      const { path, file } = each;
      const earlier = found.get(path);
      if (earlier && (earlier.size !== file.size || earlier.lastModified !== file.lastModified))
        superseded.push({ path, text: `Only the last one is imported. ${sameNameAdvice}` });
      found.set(path, file);
    }
    tools.redraw();
  }
  add(files);

  async function addIgnored() {
    busy = true;
    tools.redraw();
    const ignored = [...skipped.values()].filter((each) => each.list);
    /** @type {Dropped[][]} */
    const lists = [];
    for (const each of ignored) lists.push((await each.list?.()) ?? []);
    for (const { path } of ignored) skipped.delete(path);
    busy = false;
    add(lists.flat());
    document.getElementById("into")?.focus(); // the button that had the focus goes away
  }

  /** The ignored files come first, because only they can be added. @returns {Remark[]} */
  const whySkipped = () =>
    [...skipped.values()]
      .sort((a, b) => Number(!a.list) - Number(!b.list))
      .map((each) => ({ path: each.path, text: each.skipped }));

  /** Whether the files may go into the collection. If they would lack its program's vectors, the user decides. */
  async function isSuitable() {
    let settings;
    try {
      settings = await loadSettings(collection);
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      if (error.code === "not_found") unused = collection;
      else refusal = error.message;
      return !refusal;
    }
    if (hasPoints(settings)) {
      refusal =
        `${collection} holds points of Qdrant's API, and their program couldn't read these files. ` +
        "Choose another collection. To restore an export of points, use snipctl import.";
      return false;
    }
    if (stop.signal.aborted || !hasOwnVectors(settings)) return true;
    const warning =
      `A program makes the vectors of ${collection}. Unless the files have vectors, searches by vector don't find ` +
      "their texts, and a document that they replace may lose its vectors.";
    return confirm("Import without the program's vectors?", warning, "Import");
  }

  async function start() {
    if (busy) return;
    [busy, refusal] = [true, ""];
    tools.redraw();
    const suitable = await isSuitable();
    busy = false;
    tools.redraw();
    if (!suitable || stop.signal.aborted) return;
    step = "send";
    for (const remark of whySkipped()) leftOut.push(remark);
    try {
      if (perOwner && isNew()) await ask(at(collection), { method: "PUT", json: { ids: "per_owner" } });
      for (const [path, file] of found) {
        tools.redraw();
        await importFile(path, file);
        sent++;
      }
    } catch (error) {
      if (!(error instanceof Failure) && !stop.signal.aborted) throw error;
      broke = stop.signal.aborted ? "You stopped it." : /** @type {Error} */ (error).message;
    }
    step = "done";
    tools.redraw();
  }

  /** @param {string} path @param {File} file */
  async function importFile(path, file) {
    if (file.size > maxFileBytes) {
      leftOut.push({ path, text: `It is larger than ${bytes(maxFileBytes)}. Use snipctl import.` });
      return;
    }
    try {
      const result = await upload(path, file);
      if (result.documents === 0) {
        leftOut.push({ path, text: sentence(result.notes?.join("; ") ?? "it has no text") });
        return;
      }
      const groups = result.by_owner ?? [{ owner: undefined, ids: result.ids }];
      const keys = groups.flatMap(({ owner, ids }) => ids.map((id) => JSON.stringify([id, owner])));
      const shared = keys.filter((key) => fileOf.has(key));
      applied += result.documents - shared.length;
      stale += result.stale ?? 0;
      deleted += result.deleted ?? 0;
      if (shared[0] !== undefined) {
        const what = `${counted(shared.length, "document")} of this import, such as “${JSON.parse(shared[0])[0]}”`;
        replaced.push({ path, text: `It has replaced ${what} of ${fileOf.get(shared[0])}. ${sameIDAdvice}` });
      } else if (result.replaced) {
        const text = `Another text was stored under this name, or under the ids of its records. ${sameNameAdvice}`;
        replaced.push({ path, text });
      }
      for (const key of keys) fileOf.set(key, path);
      const failures = result.failures ?? [];
      for (const { id, number, detail } of failures)
        refused.push({ path: `${path}: ${id ?? `document ${number}`}`, text: sentence(detail) });
      if (result.failed > failures.length)
        notes.push({ path, text: `${count(result.failed - failures.length)} more documents were refused.` });
      for (const note of result.notes ?? []) notes.push({ path, text: sentence(note) });
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      // After a file that exceeds a quota, a smaller one or a replacement may still fit.
      if (!fileRefused.includes(error.status) && error.code !== "quota_exceeded") throw error;
      leftOut.push({ path, text: error.message });
    }
  }

  /** @param {string} path @param {File} file @returns {Promise<import("./api.js").FileResult>} */
  async function upload(path, file) {
    const options = { method: "POST", type: "application/octet-stream", body: file, key: newKey() };
    const inFolder = path.includes("/") ? "true" : undefined;
    const allIDs = found.size > 1 ? "true" : undefined; // to compare them with those of the other files
    const parameters = { name: path, sync: sync ? "true" : undefined, in_folder: inFolder, all_ids: allIDs };
    const target = at(collection, "files") + query(parameters);
    for (let tries = 1; ; tries++) {
      try {
        return await ask(target, { ...options, signal: stop.signal, seconds: uploadSeconds });
      } catch (error) {
        if (!(error instanceof Failure) || !transient.includes(error.status) || tries === maxTries) throw error;
      }
      await new Promise((resolve) => setTimeout(resolve, 1000 * tries));
    }
  }

  const close = () => {
    stop.abort();
    tools.close();
  };

  /** @param {import("./draw.js").Props} kind */
  const picker = (kind) =>
    h("input", { type: "file", ...kind, onchange: (event) => void chosen(event.currentTarget.files).then(add) });

  const choose = () => {
    const sizes = [...found].map(([path, file]) => ({ path, text: bytes(file.size) }));
    return h(
      "form",
      {
        onsubmit: (event) => {
          event.preventDefault();
          void start();
        },
      },
      h(
        "label.drop",
        null,
        h("span", null, h("b", null, "Choose files"), " or drop them on the page"),
        h("small", null, "Markdown, text, PDF, Word, Excel, HTML, CSV, JSON, e-mail, source code and more"),
        picker({ multiple: true }),
      ),
      h("label.drop.folder", null, h("b", null, "Choose a folder"), picker({ webkitdirectory: true })),
      sizes.length > 0 && remarks("ul.files", sizes),
      problems("Files with the same name", superseded),
      problems("Left out", whySkipped()),
      [...skipped.values()].some((each) => each.list) &&
        h("button", { type: "button", disabled: busy, onclick: () => void addIgnored() }, "Add the ignored files"),
      h("label", { for: "into" }, "Into the collection"),
      h(
        "datalist",
        { id: "names" },
        (access.rights?.collections ?? [...collections.all.keys()].slice(0, 1000)).map((value) => h("option", { value })),
      ),
      h("input", {
        id: "into",
        value: collection,
        readonly: busy,
        list: "names",
        required: true,
        pattern: "[A-Za-z0-9_][A-Za-z0-9_.\\-]{0,127}",
        title: "Letters, digits, _, - and .",
        spellcheck: "false",
        autocomplete: "off",
        oninput: (event) => {
          collection = event.currentTarget.value.trim();
          void lookUp(collection);
        },
      }),
      h("p.hint", null, "A new name creates a collection. Documents with the same id are replaced whole, with their vectors."),
      refusal && h("p.problem", { role: "alert" }, refusal),
      // A new collection needs this too: rows with ids of their own are only found later if this upload marks them.
      h(
        "label",
        null,
        h("input", {
          type: "checkbox",
          checked: sync,
          onchange: (event) => void (sync = event.currentTarget.checked),
        }),
        " Delete documents that these files no longer have",
      ),
      isNew() &&
        h(
          "label",
          null,
          h("input", {
            type: "checkbox",
            checked: perOwner,
            onchange: (event) => void (perOwner = event.currentTarget.checked),
          }),
          " Each owner has its own ids",
        ),
      h(
        "div.actions",
        null,
        h("button", { type: "button", onclick: close }, "Cancel"),
        h(
          "button.main",
          { type: "submit", disabled: found.size === 0 || busy },
          found.size > 0 ? `Import ${counted(found.size, "file")}` : "Import",
        ),
      ),
    );
  };

  const progress = () => [
    h("p", { role: "status" }, `${count(sent)} of ${counted(found.size, "file")}`),
    h("progress", { max: found.size, value: String(sent), "aria-label": "Import" }),
    h("div.actions", null, h("button", { type: "button", onclick: () => stop.abort() }, "Stop")),
  ];

  const result = () => [
    h("p", { role: "status" }, `${counted(applied, "document is", "documents are")} in ${collection}.`),
    deleted > 0 && h("p", null, `${counted(deleted, "document was", "documents were")} deleted.`),
    stale > 0 &&
      h("p", null, `${counted(stale, "document is", "documents are")} still stored, but no longer in these files.`),
    broke &&
      h(
        "p.problem",
        { role: "alert" },
        `The import ended early: ${broke} Import the same files again to go on.`,
      ),
    problems("Files with the same name", superseded),
    problems(`${counted(replaced.length, "file")} replaced`, replaced),
    problems(`${counted(leftOut.length, "file")} left out`, leftOut),
    problems(`${counted(refused.length, "document")} refused`, refused),
    problems("Notes", notes),
    h(
      "div.actions",
      null,
      h("button", { type: "button", onclick: close }, "Close"),
      h("a.button.main", { href: `#/${collection}`, onclick: close }, `Open ${collection}`),
    ),
  ];

  const view = () =>
    dialog(
      "import",
      () => step !== "send" && close(),
      h("h2", { id: "import-title" }, step === "done" ? "Import finished" : "Import files"),
      h("div.step", { key: step }, step === "choose" ? choose() : step === "send" ? progress() : result()),
    );
  return { view, add };
}

/** @param {string} tag @param {Remark[]} all */
const remarks = (tag, all) =>
  h(
    tag,
    { tabindex: 0 },
    all.slice(0, shown).map(({ path, text }) => h("li", null, h("span", null, path), h("small", null, text))),
    all.length > shown && h("li", null, h("small", null, `and ${count(all.length - shown)} more`)),
  );

/** @param {string} title @param {Remark[]} all */
const problems = (title, all) => all.length > 0 && [h("h3", null, title), remarks("ul.files.bad", all)];
