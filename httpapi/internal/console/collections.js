// The collections that the node has, and how far their embedders are.

import { access, ask, at, Failure, mayWrite, query } from "./api.js";
import { h } from "./draw.js";
import { bytes, count, counted, span } from "./format.js";
import { live, pollMs, resting } from "./live.js";
import { shownName, storedName } from "./points.js";
import { read } from "./reads.js";

/** @typedef {import("./api.js").Collection} Collection */

const perPage = 1000;
/** How many rows are shown at first, and more at a time. */
const step = 50;
/** How many collections are polled one by one when the list is too long to fetch again. */
const most = 10;

export const collections = {
  /** @type {Map<string, Collection>} */
  all: new Map(),
  complete: false,
  /** @type {Failure | undefined} */
  failure: undefined,
};

/**
 * An earlier sample of each collection's pending count, to estimate the remaining time.
 * @type {Map<string, { time: number, pending: number }>}
 */
const before = new Map();

/** @param {Collection} one */
function keep(one) {
  collections.all.set(one.name, one);
  if (one.embedding && !before.has(one.name))
    before.set(one.name, { time: Date.now(), pending: one.embedding.pending });
}

/** Counts the requests for the list, so that a late response to an earlier request can be ignored. */
let times = 0;

/** Reads the whole list. `progress` is called after each page. @param {() => void} progress */
export async function load(progress) {
  const found = new Set();
  const time = ++times;
  try {
    for (let cursor; ;) {
      /** @type {import("./api.js").Page<Collection>} */
      const page = await read(`v1/collections${query({ limit: perPage, cursor })}`);
      if (time !== times) return;
      for (const one of page.items) {
        keep(one);
        found.add(one.name);
      }
      cursor = page.next_cursor;
      if (!cursor) break;
      progress();
    }
    for (const name of collections.all.keys()) if (!found.has(name)) collections.all.delete(name);
    collections.complete = true;
    collections.failure = undefined;
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    if (time !== times) return;
    collections.failure = error.status === 401 ? undefined : error; // the page asks for a token itself
  }
  progress();
}

/** Reads one collection. @param {string} name @returns {Promise<Collection>} */
async function loadOne(name) {
  const one = await read(at(name));
  keep(one);
  return one;
}

/** Fails with not_found unless the collection exists. It works with an owner's token too. @param {string} name */
export const probe = (name) => read(at(name, "docs") + query({ limit: 1 }));

/**
 * Reads a collection's settings, also with a token for one owner that may write.
 * @param {string} name @returns {Promise<Collection>}
 */
export async function loadSettings(name) {
  try {
    return await loadOne(name);
  } catch (error) {
    if (!(error instanceof Failure) || error.code !== "forbidden" || !mayWrite(name)) throw error;
  }
  // Such a token gets the settings only in response to a PUT. An empty one changes nothing, but would create a missing
  // collection, so a read has to succeed first.
  await probe(name);
  return { ...(await ask(at(name), { method: "PUT", json: {} })), uncounted: true };
}

/** Whether a collection holds points of Qdrant's API. @param {Collection | undefined} one */
export const hasPoints = (one) => one?.point_vector !== undefined;

/** A collection of points without vectors has this vector name, and a dimension that means nothing. */
const noVector = "_snipdb_none";

/** @param {Collection} one */
const hasDimension = (one) => one.dimension > 0 && one.point_vector !== noVector;

/** Whether only a program can make a collection's vectors. @param {Collection} one */
export const hasOwnVectors = (one) => hasDimension(one) && !one.embedder;

/** Polls the progress of the embedders. @param {string[]} shown */
async function refresh(shown) {
  if (collections.all.size < perPage) return load(() => {});
  const busy = shown.filter((name) => collections.all.get(name)?.embedding?.pending).slice(0, most);
  await Promise.all(busy.map((name) => loadOne(name).catch(() => undefined)));
}

/** How long the embedder still takes, in seconds; undefined: nobody knows. @param {Collection} one */
function left(one) {
  const change = one.embedding?.change;
  if (change) return change.needs_confirmation ? undefined : change.seconds_left;
  const pending = one.embedding?.pending ?? 0;
  const first = before.get(one.name);
  let speed = one.embedding?.per_second ?? 0;
  if (!speed && first) speed = ((first.pending - pending) * 1000) / (Date.now() - first.time);
  return speed > 0 ? pending / speed : undefined;
}

/** How the console can search a collection, and how far its embedder is. @param {Collection} one */
export function vectors(one) {
  const { embedding, embedded, snippets } = one;
  if (!one.embedder) return h("small", null, "by words only");
  const pending = embedding?.pending ?? 0;
  if (embedding && pending > 0) {
    const seconds = left(one);
    const done = embedding.change?.embedded ?? embedded;
    const share = Math.floor((100 * done) / snippets);
    return h(
      "div.progress",
      null,
      h("progress", { max: snippets, value: String(done), "aria-label": `Embedding of ${shownName(one.name)}` }),
      h("small", null, embedding.change && "New model: ", `${share} %`, seconds !== undefined && `, ${span(seconds)} left`),
      embedding.error && h("small.problem", null, embedding.error),
    );
  }
  const missing = embedded < snippets && `; ${count(embedded)} of ${count(snippets)} embedded`;
  return h("small", null, "by words and meaning", missing);
}

/** The part of the first page with the collections. @param {() => void} redraw @param {() => void} add */
export function list(redraw, add) {
  let part = "";
  let rows = step;
  let open = true;
  /** @type {Collection[]} */
  let found = [];

  const loop = async () => {
    await load(redraw);
    while (open) {
      await new Promise((resolve) => setTimeout(resolve, pollMs));
      if (!open || resting()) continue;
      await refresh(found.slice(0, rows).map((one) => one.name));
      redraw();
    }
  };
  void loop();

  const find = () =>
    h("input", {
      id: "find",
      type: "search",
      placeholder: "Find a collection",
      "aria-label": "Find a collection",
      spellcheck: "false",
      autocomplete: "off",
      oninput: (event) => {
        part = event.currentTarget.value.trim().toLowerCase();
        rows = step;
        redraw();
      },
      onkeydown: (event) => {
        const first = found[0];
        if (event.key === "Enter" && part && first) location.hash = `#/${first.name}`;
      },
    });

  const view = () => {
    const { all, complete, failure } = collections;
    found = [...all.values()]
      .filter(({ name }) => [name, shownName(name)].some((each) => each.toLowerCase().includes(part)))
      .sort((a, b) => (shownName(a.name) < shownName(b.name) ? -1 : 1));
    const total = complete || all.size > 0 ? count(all.size) : "";
    return h(
      "section",
      { "aria-labelledby": "collections" },
      h(
        "div.bar",
        null,
        h("h1", { id: "collections" }, "Collections"),
        h("span.total", null, total),
        all.size > 0 && find(),
        mayWrite() && h("button", { type: "button", onclick: add }, "Import files"),
      ),
      failure && failure.code !== "forbidden" && !live.failure && h("p.problem", { role: "alert" }, failure.message),
      // The list needs all shards, but the documents of a healthy one can be read.
      failure && (failure.code === "forbidden" || (all.size === 0 && !live.failure)) && byName(failure),
      !failure && !complete && all.size === 0 && !live.failure && h("p.empty", null, "Reading …"),
      complete && all.size === 0 && nothing(add),
      all.size > 0 && found.length === 0 && h("p.empty", null, `No collection has “${part}” in its name.`),
      found.length > 0 && table(found.slice(0, rows)),
      found.length > rows &&
        h(
          "button.more",
          {
            type: "button",
            onclick: () => {
              rows += step * 4;
              redraw();
            },
          },
          `Show more of ${count(found.length)}`,
        ),
    );
  };
  return { view, close: () => void (open = false) };
}

/** @param {string} name */
const link = (name) => h("a", { href: `#/${name}`, dir: "auto" }, shownName(name));

/** @param {Collection[]} shown */
function table(shown) {
  return h(
    "table.collections",
    null,
    h(
      "thead",
      null,
      h(
        "tr",
        null,
        h("th", { scope: "col" }, "Name"),
        h("th.number", { scope: "col" }, "Documents"),
        h("th.number", { scope: "col" }, "Snippets"),
        h("th.number", { scope: "col" }, "Dimension"),
        h("th", { scope: "col" }, "Distance"),
        h("th", { scope: "col" }, "Search here"),
      ),
    ),
    h(
      "tbody",
      null,
      shown.map((one) =>
        h(
          "tr",
          { key: one.name },
          h("th", { scope: "row" }, link(one.name)),
          h("td.number", { "data-label": "Documents" }, count(one.documents)),
          h("td.number", { "data-label": "Snippets" }, count(one.snippets)),
          h("td.number", { "data-label": "Dimension" }, hasDimension(one) ? count(one.dimension) : "–"),
          h("td", { "data-label": "Distance" }, hasDimension(one) ? one.metric : "–"),
          h("td", { "data-label": "Search here" }, vectors(one)),
        ),
      ),
    ),
  );
}

/** @param {() => void} add */
function nothing(add) {
  const choose = h("button.link", { type: "button", onclick: add }, "choose some");
  return h(
    "div.empty",
    null,
    h("p", null, h("b", null, "There are no collections yet.")),
    mayWrite() && h("p", null, "Drop text, Markdown or JSON files on this page, or ", choose, "."),
  );
}

/** For a token that may use some collections, but not list them. */
function byName(/** @type {Failure} */ failure) {
  const links = access.rights?.collections?.map((name) => h("li", null, link(name)));
  if (links) return h("ul.documents", null, links);
  const why = failure.code === "forbidden" && "Your token is for one owner, so there is no list. ";
  return h(
    "form.byname",
    {
      onsubmit: (event) => {
        event.preventDefault();
        const field = /** @type {HTMLInputElement} */ (document.getElementById("name"));
        location.hash = `#/${storedName(field.value.trim())}`;
      },
    },
    h("p", null, why, "Which collection do you want to open?"),
    h("label", { for: "name" }, "Collection"),
    h("input", { id: "name", required: true, spellcheck: "false", autocomplete: "off" }),
    h("button.main", { type: "submit" }, "Open"),
  );
}

/** What a collection is, in a line. @param {Collection} one */
export function summary(one) {
  const { documents, bytes: size } = one.quota ?? {};
  const limits = [documents && counted(documents, "document"), size && bytes(size)].filter(Boolean);
  return [
    !one.uncounted && counted(one.documents, hasPoints(one) ? "point" : "document"),
    !one.uncounted && !hasPoints(one) && counted(one.snippets, "snippet"),
    hasDimension(one) && `${counted(one.dimension, "dimension")}, ${one.metric}`,
    one.embedder ? `embedder ${one.embedder}` : hasOwnVectors(one) ? "its program's own vectors" : "words only",
    one.ids === "per_owner" && "ids per owner",
    limits.length > 0 && `at most ${limits.join(" and ")} for each owner`,
  ]
    .filter(Boolean)
    .join(" · ");
}
