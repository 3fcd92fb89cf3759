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
/** The encodings that the user can choose for a text that isn't UTF-8, by their labels. */
const encodings = {
  "windows-1252": "Western European, as from Excel",
  "windows-1250": "Central European",
  "windows-1251": "Cyrillic",
  "windows-1253": "Greek",
  "windows-1254": "Turkish",
  "windows-1255": "Hebrew",
  "windows-1256": "Arabic",
  shift_jis: "Japanese",
  gbk: "Simplified Chinese",
  big5: "Traditional Chinese",
  "euc-kr": "Korean",
  "utf-16le": "UTF-16",
};
/** The node's error about such a text has these words. */
const encodingError = "name its encoding";

/** The dropped folder that a path is in, if any. A browser knows only its name. @param {string} path */
const sourceOf = (path) => (path.includes("/") ? `console:${path.split("/")[0]}` : undefined);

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
  /** The files that would replace another file's text. @type {Remark[]} */
  const conflicts = [];
  /** The files that aren't UTF-8. @type {Remark[]} */
  const undecoded = [];
  let encoding = "windows-1252";
  /** The parameters that each file gets besides the usual ones. @type {Map<string, Record<string, string>>} */
  const parametersOf = new Map();
  /** The files that aren't stored in full. @type {Set<string>} */
  const failed = new Set();
  let total = 0;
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
    for (const remark of whySkipped()) leftOut.push(remark);
    await run(found.size, async () => {
      if (perOwner && isNew()) await ask(at(collection), { method: "PUT", json: { ids: "per_owner" } });
      const deletions = [];
      for (const source of new Set([...found.keys()].map(sourceOf)))
        if (sync && source) deletions.push(await askToDelete(source));
      await importFiles([...found.keys()]);
      for (const deletion of deletions) await deletion?.();
    });
  }

  /**
   * Asks whether to delete the documents of the files that a folder no longer has, and returns the function that does.
   * @param {string} source
   */
  async function askToDelete(source) {
    const paths = [...found.keys()].filter((path) => sourceOf(path) === source);
    const files = paths.filter((path) => found.get(path)?.size).map((path) => ({ path }));
    /** @param {object} options */
    const compare = (options) => {
      const json = { files, skipped: [...skipped.keys()], failed: paths.filter((path) => failed.has(path)), ...options };
      const target = at(collection, "sync") + query({ source });
      return ask(target, { method: "POST", json, signal: stop.signal, seconds: uploadSeconds });
    };
    let plan = await compare({});
    const force = plan.held_back > 0;
    if (force) plan = await compare({ force });
    /** @type {string[]} */
    const missing = plan.missing;
    if (missing.length === 0) return undefined;
    const names = missing.slice(0, shown).join(", ") + (missing.length > shown ? ", …" : "");
    const doubt = force ? " Check that the folder is complete, and that these files aren't only left out." : "";
    const title = `Delete the documents of ${counted(missing.length, "missing file")}?`;
    if (!(await confirm(title, `The folder no longer has ${names}.${doubt}`, "Delete"))) return undefined;
    for (const { path, takes_over } of plan.send) parametersOf.set(path, { takes_over });
    return async () => {
      const outcome = await compare({ force, delete: true });
      deleted += outcome.deleted;
      for (const note of outcome.notes) notes.push({ path: source, text: sentence(note) });
    };
  }

  /** Sends files again that were refused. @param {Remark[]} files @param {Record<string, string>} parameters */
  function retry(files, parameters) {
    const paths = files.splice(0).map(({ path }) => path);
    for (const path of paths) parametersOf.set(path, { ...parametersOf.get(path), ...parameters });
    void run(paths.length, () => importFiles(paths));
  }

  /** @param {string[]} paths */
  async function importFiles(paths) {
    for (const path of paths) {
      tools.redraw();
      await importFile(path, /** @type {File} */ (found.get(path)));
      sent++;
    }
  }

  /** Shows the progress of work that sends so many files. @param {number} files @param {() => Promise<void>} work */
  async function run(files, work) {
    [step, sent, total] = ["send", 0, files];
    try {
      await work();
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
      failed.add(path);
      return;
    }
    try {
      const result = await upload(path, file);
      deleted += result.deleted ?? 0;
      if (result.documents === 0) {
        leftOut.push({ path, text: sentence(result.notes?.join("; ") ?? "it has no text") });
        return;
      }
      applied += result.documents;
      stale += result.stale ?? 0;
      const failures = result.failures ?? [];
      if (result.failed > 0) failed.add(path);
      if (failures.some(({ detail }) => detail.includes(encodingError)))
        undecoded.push({ path, text: "Some of it is not valid text." });
      for (const { id, number, detail } of failures)
        refused.push({ path: `${path}: ${id ?? `document ${number}`}`, text: sentence(detail) });
      if (result.failed > failures.length)
        notes.push({ path, text: `${count(result.failed - failures.length)} more documents were refused.` });
      for (const note of result.notes ?? []) notes.push({ path, text: sentence(note) });
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      // After a file that exceeds a quota, a smaller one or a replacement may still fit.
      if (!fileRefused.includes(error.status) && error.code !== "quota_exceeded") throw error;
      failed.add(path);
      if (error.code === "source_conflict") conflicts.push({ path, text: error.message.replace(/ To keep both.*/, "") });
      else if (error.message.includes(encodingError)) undecoded.push({ path, text: "It is not valid text." });
      else leftOut.push({ path, text: error.message });
    }
  }

  /** @param {string} path @param {File} file @returns {Promise<import("./api.js").FileResult>} */
  async function upload(path, file) {
    const options = { method: "POST", type: "application/octet-stream", body: file, key: newKey() };
    const source = sourceOf(path);
    const parameters = { name: path, source, in_folder: source && "true", sync: sync ? "true" : undefined };
    const target = at(collection, "files") + query({ ...parameters, ...parametersOf.get(path) });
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
      h("p.hint", null, "A new name creates a collection. A new version of a file replaces its documents."),
      refusal && h("p.problem", { role: "alert" }, refusal),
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
    h("p", { role: "status" }, `${count(sent)} of ${counted(total, "file")}`),
    h("progress", { max: total, value: String(sent), "aria-label": "Import" }),
    h("div.actions", null, h("button", { type: "button", onclick: () => stop.abort() }, "Stop")),
  ];

  const result = () => [
    h("p", { role: "status" }, `${counted(applied, "document was", "documents were")} stored in ${collection}.`),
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
    problems(`${counted(conflicts.length, "file")} would replace other texts`, conflicts),
    conflicts.length > 0 && [
      h("p.hint", null, "To keep both, import into another collection, or drop one folder that has both files."),
      h("button.danger", { type: "button", onclick: () => retry(conflicts, { replace: "true" }) }, "Replace the texts"),
    ],
    problems(`${counted(undecoded.length, "file")} in another encoding`, undecoded),
    undecoded.length > 0 && [
      h("label", { for: "encoding" }, "Encoding"),
      h(
        "select",
        { id: "encoding", onchange: (event) => void (encoding = event.currentTarget.value) },
        Object.entries(encodings).map(([value, name]) =>
          h("option", { value, selected: value === encoding }, `${name} (${value})`),
        ),
      ),
      h("button", { type: "button", onclick: () => retry(undecoded, { encoding }) }, "Import with this encoding"),
    ],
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
