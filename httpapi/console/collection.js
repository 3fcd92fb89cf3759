// A collection: its newest documents, or what a search finds in it.

import { ask, at, Failure, query } from "./api.js";
import { loadOne, summary, vectors } from "./collections.js";
import { h } from "./draw.js";
import * as filters from "./filter.js";
import { ago, count, counted, duration } from "./format.js";
import { address, list } from "./hits.js";
import { resting } from "./live.js";

/** @typedef {import("./main.js").Page} Page */
/** @typedef {import("./main.js").Tools} Tools */
/** @typedef {import("./api.js").Document} Document */
/** @typedef {import("./api.js").Hit} Hit */

const perPage = 20;
/** Milliseconds between polls of the collection's status. */
const pause = 4000;

const modes = /** @type {Record<string, string>} */ ({
  hybrid: "Words and meaning",
  text: "Words",
  vector: "Meaning",
});

/** @param {string} name @param {URLSearchParams} params @param {Tools} tools @returns {Page} */
export function collectionPage(name, params, tools) {
  /** @type {import("./api.js").Collection | undefined} */
  let about;
  /** @type {Failure | undefined} */
  let failure;
  let text = "";
  let mode = "hybrid";
  /** @type {filters.Condition[]} */
  let conditions = [];
  let filtering = false;
  let busy = true;
  let more = false;
  /** @type {string | undefined} */
  let cursor;
  /** @type {Document[]} */
  let documents = [];
  /** @type {import("./api.js").SearchResult | undefined} */
  let result;
  /** @type {Set<string>} */
  const fields = new Set();
  let request = new AbortController();

  /** @param {URLSearchParams} next */
  function moved(next) {
    text = next.get("q") ?? "";
    mode = next.get("mode") ?? "hybrid";
    conditions = filters.parse(next.get("where"));
    filtering ||= conditions.length > 0;
    void load();
  }

  /** Puts the query into the URL, so that it can be shared and is in the browser's history. */
  function go() {
    const where = filters.print(conditions);
    const next = `#/${name}${query({ q: text, mode: mode === "hybrid" ? "" : mode, where })}`;
    if (next === location.hash) void load();
    else location.hash = next;
  }

  /** Searches, or lists the newest documents. `further` gets the next ones. @param {boolean} [further] */
  async function load(further = false) {
    request.abort();
    request = new AbortController();
    const { signal } = request;
    busy = true;
    tools.redraw();
    try {
      await (text.trim() ? search(further, signal) : browse(further, signal));
      failure = undefined;
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof Failure)) throw error;
      failure = error;
    }
    busy = false;
    tools.redraw();
  }

  /** @param {boolean} further @param {AbortSignal} signal */
  async function search(further, signal) {
    const owner = filters.owner(conditions);
    const before = further && result ? result.hits : [];
    const response = /** @type {import("./api.js").SearchResult} */ (
      await ask(at(name, "search"), {
        method: "POST",
        signal,
        json: {
          text,
          mode: mode === "hybrid" ? undefined : mode,
          highlight: true,
          limit: perPage,
          offset: before.length,
          filter: filters.filter(conditions),
          owners: owner && [owner],
        },
      })
    );
    more = response.hits.length === perPage && before.length + perPage < 1000;
    result = { ...response, hits: [...before, ...response.hits] };
    learn(response.hits);
  }

  /** @param {boolean} further @param {AbortSignal} signal */
  async function browse(further, signal) {
    const owner = filters.owner(conditions);
    const filter = filters.filter(conditions);
    const short = {
      order: "-updated_at",
      limit: perPage,
      cursor: further ? cursor : undefined,
      owner_type: owner?.type,
      owner_id: owner?.id,
    };
    const whole = query({ ...short, filter: filter && JSON.stringify(filter) });
    // Proxies refuse a request line of more than 8 KiB, so a long filter goes into the body.
    /** @type {import("./api.js").Page<Document>} */
    const page = await (whole.length <= 7000
      ? ask(at(name, "docs") + whole, { signal })
      : ask(at(name, "list") + query(short), { method: "POST", json: { filter }, signal }));
    result = undefined;
    cursor = page.next_cursor;
    more = cursor !== undefined;
    documents = further ? [...documents, ...page.items] : page.items;
    learn(page.items);
  }

  /** Remembers the fields that can be filtered by. @param {(Document | Hit)[]} found */
  function learn(found) {
    for (const one of found) for (const field of Object.keys(one.metadata ?? {})) fields.add(field);
  }

  /** @param {string} field @param {string} value */
  function narrow(field, value) {
    conditions = [...conditions.filter((c) => c.field !== field), { field, is: "eq", value }];
    filtering = true;
    go();
  }

  let asking = false;
  async function refresh() {
    if (asking) return;
    asking = true;
    try {
      about = await loadOne(name);
    } catch {
      // The documents below say what is wrong.
    }
    asking = false;
    tools.redraw();
  }
  void refresh();
  const timer = setInterval(() => {
    if (!resting() && (!about || about.embedding?.pending || about.indexing)) void refresh();
  }, pause);
  moved(params);

  const form = () =>
    h(
      "form.search",
      {
        role: "search",
        onsubmit: (event) => {
          event.preventDefault();
          text = /** @type {HTMLInputElement} */ (document.getElementById("search")).value;
          go();
        },
      },
      h("input", {
        id: "search",
        type: "search",
        value: text,
        dir: "auto",
        placeholder: "Search",
        "aria-label": `Search in ${name}`,
        autocomplete: "off",
        maxlength: 60000,
        oninput: (event) => {
          if (event.currentTarget.value !== "" || !text) return;
          text = ""; // cleared: back to the newest documents
          go();
        },
        onkeydown: (event) => {
          if (event.key !== "ArrowDown") return;
          event.preventDefault();
          /** @type {HTMLElement | null} */ (document.querySelector("a.hit"))?.focus();
        },
      }),
      h("button.main", { type: "submit" }, "Search"),
      h(
        "div.options",
        null,
        about?.embedder &&
          h(
            "fieldset.choice",
            null,
            h("legend.unseen", null, "Search by"),
            Object.entries(modes).map(([id, label]) =>
              h(
                "label",
                null,
                h("input", {
                  type: "radio",
                  name: "mode",
                  checked: mode === id,
                  onchange: () => {
                    mode = id;
                    text = /** @type {HTMLInputElement} */ (document.getElementById("search")).value;
                    go();
                  },
                }),
                h("span", null, label),
              ),
            ),
          ),
        h(
          "button.plain",
          {
            type: "button",
            "aria-expanded": String(filtering),
            onclick: () => {
              filtering = !filtering;
              if (filtering && conditions.length === 0) conditions = [{ field: "", is: "eq", value: "" }];
              tools.redraw();
            },
          },
          filtering ? "Hide filters" : "Filters",
        ),
      ),
      filtering &&
        filters.form(conditions, [...fields].sort(), (all, done) => {
          conditions = all;
          if (done && all.every((c) => !c.field || c.value || c.is === "any")) go();
          else tools.redraw();
        }),
    );

  const view = () => [
    h("h1", null, name),
    h("p.sub", null, about ? summary(about) : " "),
    about?.embedding && about.embedding.pending > 0 && vectors(about),
    about?.indexing &&
      h("p.note", null, `The text index is being rebuilt: ${Math.floor(about.indexing.done * 100)} %.`),
    form(),
    failure ? trouble(failure) : result ? found(result) : newest(),
    more &&
      !failure &&
      h(
        "button.more",
        { type: "button", disabled: busy, onclick: () => load(true) },
        busy ? "Reading …" : "Show more",
      ),
  ];

  /** @param {import("./api.js").SearchResult} response */
  function found(response) {
    const { hits } = response;
    const number = more ? `The best ${count(hits.length)} hits` : counted(hits.length, "hit");
    return h(
      "section",
      { "aria-busy": busy },
      h(
        "p.sub",
        { role: "status" },
        hits.length === 0 ? "Nothing found" : number,
        ` in ${duration(response.took_ms / 1000)}`,
      ),
      response.warning && h("p.note", null, response.warning),
      response.unembedded > 0 &&
        h(
          "p.note",
          null,
          `${counted(response.unembedded, "snippet has", "snippets have")} no vector yet, so their meaning is not found.`,
        ),
      hits.length > 0
        ? list(name, hits, narrow)
        : h(
            "p.empty",
            null,
            conditions.some((c) => c.field) ? "Try it without the filters." : "Try other words.",
          ),
    );
  }

  function newest() {
    if (documents.length === 0) {
      if (busy) return h("p.empty", null, "Reading …");
      if (conditions.some((c) => c.field)) return h("p.empty", null, "No document matches the filters.");
      return h("p.empty", null, "There are no documents here. Drop files on this page to import them.");
    }
    return h(
      "section",
      { "aria-busy": busy },
      h("h2", null, "Last changed"),
      h(
        "ul.documents",
        null,
        documents.map((one) =>
          h(
            "li",
            { key: one.id },
            h("a.hit", { href: address(name, one.id), dir: "auto" }, one.title || one.id),
            one.title && one.title !== one.id && h("small", null, one.id),
            h("small.number", null, `${counted(one.snippet_count, "snippet")} · ${ago(one.updated_at)}`),
          ),
        ),
      ),
    );
  }

  /** @param {Failure} error */
  function trouble(error) {
    if (error.code === "not_found") {
      return h(
        "div.empty",
        null,
        h("p", null, h("b", null, `There is no collection “${name}”.`)),
        h(
          "p",
          null,
          "Drop files on this page to create it, or go back to ",
          h("a", { href: "#/" }, "all collections"),
          ".",
        ),
      );
    }
    return h(
      "div.empty",
      { role: "alert" },
      h("p", null, error.message),
      h("button", { type: "button", onclick: () => load() }, "Try again"),
    );
  }

  return {
    title: name,
    trail: [h("a", { href: `#/${name}`, "aria-current": "page" }, name)],
    view,
    moved,
    search: () => {
      const field = /** @type {HTMLInputElement | null} */ (document.getElementById("search"));
      field?.focus();
      field?.select();
    },
    close: () => {
      clearInterval(timer);
      request.abort();
    },
  };
}
