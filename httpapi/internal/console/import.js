// The window that imports files into a collection. upload.js does the work.

import { idList } from "./agreement.js";
import { access, Failure } from "./api.js";
import { newChoice } from "./choices.js";
import { collections, hasOwnVectors, hasPoints, loadSettings, probe } from "./collections.js";
import { confirm, dialog } from "./dialog.js";
import { h } from "./draw.js";
import { chosen } from "./files.js";
import { bytes, count, counted } from "./format.js";
import { folderOf, Upload } from "./upload.js";

/** @typedef {import("./files.js").Dropped} Dropped */
/** @typedef {import("./upload.js").Remark} Remark */

/** How many files of a list are shown at first. */
const shown = 20;
const sameNameAdvice = "To keep different files with one name, drop their folders, or rename them.";
const takenOff = "You took it off the list.";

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
  /** The files that were chosen before another one with the same name, which has taken their place. @type {Remark[]} */
  const superseded = [];
  /** @type {string | undefined} */
  let broke;
  let isClosed = false;
  /** The source's name for each folder, and under "" for single files. @type {Map<string, string>} */
  const sources = new Map();
  /** @type {Upload} */
  let upload;
  /** @type {Map<string, ReturnType<typeof newChoice>>} */
  const choices = new Map();
  /** The names of the lists that are shown in full. @type {Set<string>} */
  const unfolded = new Set();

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
      skipped.delete(path);
      const folder = folderOf(path);
      if (!sources.has(folder)) sources.set(folder, folder && `console:${folder}`);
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
      unused = undefined;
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
    if (isClosed || !hasOwnVectors(settings)) return true;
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
    if (!suitable || isClosed) return;
    const removed = [...skipped.values()].filter((each) => each.skipped === takenOff).map(({ path }) => path);
    const paths = { files: found, skipped: [...skipped.keys()], removed };
    upload = new Upload({ collection, ...paths, sources, sync, isNew: isNew(), perOwner }, tools.redraw);
    upload.leftOut = whySkipped();
    await run([...found.keys()], () => ({}));
  }

  /** @param {string[]} paths @param {(path: string) => Record<string, string>} parametersOf */
  async function run(paths, parametersOf) {
    const before = step;
    step = "send";
    broke = undefined;
    tools.redraw();
    try {
      const hasRun = await upload.run(new Map(paths.map((path) => [path, parametersOf(path)])));
      step = hasRun ? "done" : before;
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      broke = error.message;
      step = "done";
    }
    tools.redraw();
  }

  /** @param {Remark} refusal */
  function choiceFor(refusal) {
    const { path, field, text } = refusal;
    const key = JSON.stringify([path, field, text]);
    const choice = choices.get(key) ?? newChoice(refusal, /** @type {File} */ (found.get(path)), tools.redraw);
    choices.set(key, choice);
    return choice;
  }

  function importAsChosen() {
    const decided = upload.undecided.filter((refusal) => choiceFor(refusal).value);
    const parameters = new Map(decided.map((each) => [each.path, { [each.field ?? ""]: choiceFor(each).value }]));
    void run([...parameters.keys()], (path) => parameters.get(path) ?? {});
  }

  /** @param {Remark[]} refusals */
  const pathsOf = (refusals) => refusals.map(({ path }) => path);

  /** @param {Remark[]} refusals */
  const keepBoth = (refusals) => run(pathsOf(refusals), (path) => ({ id_prefix: upload.ownPrefix(path) }));

  /** A file needs a prefix only if the labelled documents are in its way although nothing is to be deleted. */
  async function keepLabelled() {
    const asked = upload.questions;
    if (upload.endSync()) {
      await run(pathsOf(asked), () => ({}));
      const isCancelled = upload.questions === asked || broke;
      if (isCancelled || upload.questions.length === 0) return;
    }
    await keepBoth(upload.questions);
  }

  /** Takes a file off the list. It doesn't count as missing. @param {string} path */
  function remove(path) {
    found.delete(path);
    skipped.set(path, { path, skipped: takenOff });
    document.getElementById("into")?.focus(); // the button that had the focus goes away
    tools.redraw();
  }

  const close = () => {
    isClosed = true;
    tools.close();
  };

  /** @param {import("./draw.js").Props} kind */
  const picker = (kind) =>
    h("input", { type: "file", ...kind, onchange: (event) => void chosen(event.currentTarget.files).then(add) });

  /** @param {string} folder */
  const sourceField = (folder) =>
    h(
      "label.source",
      { key: folder },
      folder ? `Source of ${folder}` : "Source of the single files",
      h("input", {
        value: sources.get(folder),
        required: folder !== "",
        spellcheck: "false",
        oninput: (event) => void sources.set(folder, event.currentTarget.value),
      }),
    );

  /** @param {string} path */
  const removeButton = (path) =>
    h("button.plain", { type: "button", "aria-label": `Remove ${path}`, onclick: () => remove(path) }, "Remove");

  /**
   * @param {string} tag @param {string} name @param {Remark[]} all
   * @param {(path: string) => import("./draw.js").Child} [action]
   */
  function remarks(tag, name, all, action) {
    const some = unfolded.has(name) ? all : all.slice(0, shown);
    /** @param {Remark} remark */
    const row = ({ path, part, text }) =>
      h("li", null, h("span", null, part ? `${path}: ${part}` : path), h("small", null, text), action?.(path));
    /** @param {MouseEvent} event */
    function unfold(event) {
      /** @type {HTMLElement} */ (event.currentTarget).closest("ul")?.focus(); // the button goes away
      unfolded.add(name);
      tools.redraw();
    }
    const more = `Show ${count(all.length - some.length)} more`;
    const rest = h("li", { key: "more" }, h("button.plain", { type: "button", onclick: unfold }, more));
    return h(tag, { tabindex: 0 }, some.map(row), some.length < all.length && rest);
  }

  /** @param {string} title @param {Remark[]} all */
  const problems = (title, all) => all.length > 0 && [h("h3", null, title), remarks("ul.files.bad", title, all)];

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
      sizes.length > 0 && remarks("ul.files", "chosen", sizes, removeButton),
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
      h("p.hint", null, "A new name creates a collection."),
      [...new Set([...found.keys()].map(folderOf))].map(sourceField),
      found.size > 0 && h("p.hint", null, "A file replaces what a file of the same name and source has stored."),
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

  const progress = ({ verb, done, total } = upload.progress) => [
    h("p", { role: "status" }, `${verb}: ${count(done)} of ${counted(total, "file")}`),
    h("progress", { max: total, value: String(done), "aria-label": "Import" }),
    h("div.actions", null, h("button", { type: "button", onclick: () => upload.stop() }, "Stop")),
  ];

  /** @param {string} tag @param {string} label @param {() => unknown} act */
  const button = (tag, label, act) => h(tag, { type: "button", onclick: () => void act() }, label);

  const isWaiting = () => upload.conflicts.length + upload.questions.length + upload.undecided.length > 0;

  /** The refused files that have a way out. */
  function decisions({ conflicts, questions, undecided } = upload) {
    // Not even on request does a file replace another owner's document.
    const replaceable = pathsOf(conflicts.filter(({ code }) => code === "source_conflict"));
    const canKeep = questions.some(({ path }) => !upload.isKeptApart(path));
    return [
      undecided.length > 0 && [
        h("h3", null, `Choose how to read ${counted(undecided.length, "file")}`),
        h("ul.files.bad.encodings", null, undecided.map((refusal) => choiceFor(refusal).view())),
        undecided.some((refusal) => choiceFor(refusal).value) &&
          h("div.actions", null, button("button.main", "Import as previewed", importAsChosen)),
      ],
      conflicts.length > 0 && [
        problems(`${counted(conflicts.length, "file")} would replace other texts`, conflicts),
        h(
          "p.hint",
          null,
          `"Keep both" stores the whole file with a prefix, such as “${upload.ownPrefix(conflicts[0].path)}”. `,
          "All stored documents stay, even those that came from this file.",
        ),
        h(
          "div.actions",
          null,
          replaceable.length > 0 &&
            button("button.danger", "Replace the texts", () => run(replaceable, () => ({ replace: "true" }))),
          button("button.main", "Keep both", () => keepBoth(conflicts)),
        ),
      ],
      questions.length > 0 && [
        problems(`${counted(questions.length, "file")} may need labels of other documents`, questions),
        h(
          "p.hint",
          null,
          canKeep
            ? `"Keep old and new" stores the whole file beside the old documents, if need be with a prefix.`
            : "To keep the old and the new documents, close this window, and import with another source.",
        ),
        h(
          "div.actions",
          null,
          button("button.danger", "Import without those labels", () =>
            run(pathsOf(questions), () => ({ drop_added: "true" })),
          ),
          canKeep && button("button.main", "Keep old and new", keepLabelled),
        ),
      ],
    ];
  }

  function result({ counts, added, unchanged, deleted, dropped, stale, missing, leftOut, refused } = upload) {
    const stored = [...counts.values()].reduce((sum, { written }) => sum + written, 0);
    const same = [...counts.values()].reduce((sum, { documents }) => sum + documents, 0) - stored;
    return [
      h("p", { role: "status" }, `${counted(stored, "document was", "documents were")} stored in ${collection}.`),
      // A deleted document leaves no trace by which to tell it from a new one.
      added.length > 0 &&
        !isNew() &&
        h("div.text", null, idList(`${count(added.length)} of them new, or returned after a deletion`, added)),
      unchanged > 0 && h("p", null, `${counted(unchanged, "file is", "files are")} unchanged.`),
      same > 0 && h("p", null, `${counted(same, "document is", "documents are")} unchanged.`),
      deleted > 0 && h("p", null, `${counted(deleted, "document was", "documents were")} deleted.`),
      dropped > 0 && h("p", null, `${counted(dropped, "document has", "documents have")} lost labels.`),
      stale > 0 &&
        h("p", null, `${counted(stale, "document is", "documents are")} still stored, but no longer in these files.`),
      broke &&
        h("p.problem", { role: "alert" }, `The import ended early: ${broke} Import the same files again to go on.`),
      decisions(),
      problems("Files with the same name", superseded),
      problems(`${counted(missing.length, "file is", "files are")} missing`, missing),
      problems(`${counted(leftOut.length, "file")} left out`, leftOut),
      problems(`${counted(refused.length, "document")} refused`, refused),
      problems("Notes", upload.notes),
      h(
        "div.actions",
        null,
        button("button", "Close", close),
        !isWaiting() && h("a.button.main", { href: `#/${collection}`, onclick: close }, `Open ${collection}`),
      ),
    ];
  }

  const outcome = () => (broke || isWaiting() || upload.hasFailures ? "Import incomplete" : "Import finished");

  const view = () =>
    dialog(
      "import",
      () => step !== "send" && close(),
      h("h2", { id: "import-title" }, step === "done" ? outcome() : "Import files"),
      h("div.step", { key: step }, step === "choose" ? choose() : step === "send" ? progress() : result()),
    );
  return { view, add };
}
