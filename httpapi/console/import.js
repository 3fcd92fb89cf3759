// The window that imports files into a collection.

import { at, Failure, parse, send } from "./api.js";
import { collections } from "./collections.js";
import { dialog } from "./dialog.js";
import { h } from "./draw.js";
import { chosen, read } from "./files.js";
import { count, counted } from "./format.js";

/** @typedef {import("./files.js").Dropped} Dropped */
/** @typedef {import("./files.js").Read} Read */
/**
 * @typedef {{ line?: number, id?: string, detail?: string, done?: boolean, last_line?: number, applied?: number, failed?: number }} Line
 */

/** How much one request sends: little enough to see progress. */
const maxLines = 500;
const maxCharacters = 1 << 20;
/** How often in a row the node may break off before the import gives up. */
const maxTries = 5;
/** The statuses of transient failures; 0 means no response. Documents have ids, so a retry is safe. */
const passing = [0, 429, 503, 504];
/** How many problems are shown. */
const shown = 20;

/**
 * @param {string} collection
 * @param {Dropped[]} files
 * @param {import("./main.js").Tools & { close: () => void }} tools
 */
export function importing(collection, files, tools) {
  /** @type {Read[]} */
  let found = [];
  let reading = false;
  /** @type {"choose" | "send" | "done"} */
  let step = "choose";
  let sent = 0;
  let applied = 0;
  /** @type {string[]} */
  let refused = [];
  /** @type {string | undefined} */
  let broke;
  const stop = new AbortController();

  /** @param {Dropped[]} more */
  async function add(more) {
    reading = true;
    tools.redraw();
    for (const file of more) {
      const one = await read(file);
      found = [...found.filter((f) => f.path !== one.path), one];
      tools.redraw();
    }
    reading = false;
    tools.redraw();
  }
  if (files.length > 0) void add(files);

  const documents = () => found.flatMap((file) => file.documents);

  async function start() {
    step = "send";
    tools.redraw();
    const lines = documents().map((one) => JSON.stringify(one));
    try {
      for (let tries = 0; sent < lines.length;) {
        const before = sent;
        /** @type {Failure | undefined} */
        let failure;
        try {
          sent += await chunk(lines.slice(sent, sent + maxLines));
        } catch (error) {
          if (!(error instanceof Failure) || !passing.includes(error.status)) throw error;
          failure = error;
        }
        tries = sent > before ? 0 : tries + 1;
        if (tries === maxTries)
          throw failure ?? new Failure("overloaded", "The node takes no more documents now.");
        if (tries > 0) await new Promise((resolve) => setTimeout(resolve, 1000 * tries));
        tools.redraw();
      }
    } catch (error) {
      if (!(error instanceof Failure) && !stop.signal.aborted) throw error;
      broke = stop.signal.aborted ? "You stopped it." : /** @type {Error} */ (error).message;
    }
    step = "done";
    tools.redraw();
  }

  /** Sends some lines, and returns how many of them are done. @param {string[]} lines */
  async function chunk(lines) {
    let size = 0;
    const some = lines.filter((line, i) => (size += line.length) <= maxCharacters || i === 0);
    const response = await send(`${at(collection, "import")}?results=errors`, {
      method: "POST",
      type: "application/x-ndjson",
      body: some.join("\n"),
      signal: stop.signal,
      seconds: 120,
    });
    /** @type {Line[]} */
    const results = response.text.split("\n").filter(Boolean).map(parse);
    const end = results.find((line) => line.done);
    const last = end?.last_line ?? 0;
    for (const line of results) {
      if (!line.done && (line.line ?? 0) <= last)
        refused.push(`${line.id ?? `Document ${sent + (line.line ?? 0)}`}: ${line.detail}`);
    }
    applied += last - results.filter((line) => !line.done && (line.line ?? 0) <= last).length;
    return last;
  }

  const close = () => {
    stop.abort();
    tools.close();
  };

  const choose = () => {
    const ready = documents().length;
    const good = found.filter((file) => !file.problem);
    const bad = found.filter((file) => file.problem);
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
        h(
          "small",
          null,
          "Text, Markdown, JSON and NDJSON. ",
          h("code", null, "snipctl import"),
          " takes PDF, HTML, CSV, e-mail and more.",
        ),
        h("input", {
          type: "file",
          multiple: true,
          onchange: (event) => add(chosen(event.currentTarget.files)),
        }),
      ),
      good.length > 0 &&
        h(
          "ul.files",
          null,
          good
            .slice(0, shown)
            .map((file) =>
              h(
                "li",
                { key: file.path },
                h("span", null, file.path),
                h("small", null, counted(file.documents.length, "document")),
              ),
            ),
          good.length > shown &&
            h("li", null, h("small", null, `and ${count(good.length - shown)} more files`)),
        ),
      bad.length > 0 && h("h3", null, `${counted(bad.length, "file")} left out`),
      bad.length > 0 &&
        h(
          "ul.files.bad",
          null,
          bad
            .slice(0, shown)
            .map((file) =>
              h("li", { key: file.path }, h("span", null, file.path), h("small", null, file.problem)),
            ),
          bad.length > shown &&
            h("li", null, h("small", null, `and ${count(bad.length - shown)} more files`)),
        ),
      h("label", { for: "into" }, "Into the collection"),
      h(
        "datalist",
        { id: "names" },
        [...collections.all.keys()].slice(0, 1000).map((name) => h("option", { key: name, value: name })),
      ),
      h("input", {
        id: "into",
        value: collection,
        list: "names",
        required: true,
        pattern: "[A-Za-z0-9_][A-Za-z0-9_.\\-]{0,127}",
        title: "Letters, digits, _, - and .",
        spellcheck: "false",
        autocomplete: "off",
        oninput: (event) => void (collection = event.currentTarget.value.trim()),
      }),
      h("p.hint", null, "A new name creates a collection. Documents with the same id are replaced."),
      h(
        "div.actions",
        null,
        h("button", { type: "button", onclick: close }, "Cancel"),
        h(
          "button.main",
          { type: "submit", disabled: reading || ready === 0 },
          reading ? "Reading …" : ready > 0 ? `Import ${counted(ready, "document")}` : "Import",
        ),
      ),
    );
  };

  const progress = () => {
    const all = documents().length;
    return [
      h("p", { role: "status" }, `${count(sent)} of ${counted(all, "document")}`),
      h("progress", { max: all, value: String(sent), "aria-label": "Import" }),
      h("div.actions", null, h("button", { type: "button", onclick: () => stop.abort() }, "Stop")),
    ];
  };

  const result = () => [
    h("p", { role: "status" }, `${counted(applied, "document is", "documents are")} in ${collection}.`),
    broke &&
      h(
        "p.problem",
        { role: "alert" },
        `The import ended early: ${broke} Import the same files again to go on.`,
      ),
    refused.length > 0 && h("h3", null, `${counted(refused.length, "document")} refused`),
    refused.length > 0 &&
      h(
        "ul.files.bad",
        null,
        refused.slice(0, shown).map((text, i) => h("li", { key: String(i) }, h("small", null, text))),
      ),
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
