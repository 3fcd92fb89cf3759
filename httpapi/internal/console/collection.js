// A collection: its newest documents, or what a search finds in it.

import { at, documentKey, Failure, mayWrite, ownedBy, ownerIn, parse, query, session } from "./api.js";
import { hasOwnVectors, hasPoints, loadSettings, summary, vectors } from "./collections.js";
import { h } from "./draw.js";
import { currentOf, hasLink, headline, isGenerated, loadFacts, loadSuccessors, withHistories } from "./facts.js";
import * as filters from "./filter.js";
import { ago, count, counted, dayAt, duration, localNow, nameClass, ownerName } from "./format.js";
import { address, beginning, excerpts, lastSearches, lifetime, list, tagButtons } from "./hits.js";
import { hasPassedSince, pollMs, resting } from "./live.js";
import { parseExactly } from "./metadata.js";
import { listsPoints, noText, payload, pointID, pointName, shownName, storedID } from "./points.js";
import { read, sendRead } from "./reads.js";
import { requestAsCode } from "./request.js";
import { usage } from "./usage.js";

/** @typedef {import("./main.js").Page} Page */
/** @typedef {import("./main.js").Tools} Tools */
/** @typedef {import("./api.js").Document} Document */
/** @typedef {import("./api.js").Hit} Hit */
/** @typedef {import("./api.js").SearchRequest} SearchRequest */
/** @typedef {import("./api.js").SearchResult} SearchResult */

const perPage = 20;
/** Milliseconds without a key after which the typed text is searched. */
const debounce = 200;
/** The choices for the least relevance of hits. */
const thresholds = [0, 0.2, 0.4, 0.6, 0.8];

const modes = /** @type {Record<string, string>} */ ({
  hybrid: "Words and meaning",
  text: "Words",
  vector: "Meaning",
});

/** @param {string} name @param {URLSearchParams} params @param {Tools} tools @returns {Page} */
export function collectionPage(name, params, tools) {
  /** @type {import("./api.js").Collection | undefined} */
  let about;
  let holdsPoints = false;
  const isPoint = (/** @type {string} */ id) => holdsPoints && isGenerated(id);
  const title = shownName(name);
  /** @type {Failure | undefined} */
  let failure;
  let text = "";
  /** Whether the user is typing: the text was changed, and not yet submitted. */
  let typing = false;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let typingTimer;
  /**
   * The snippet of "More like this", which replaces the text as the query.
   * @type {import("./api.js").Example | undefined}
   */
  let like;
  /** The text of that snippet. */
  let likeText = "";
  let mode = "hybrid";
  let minRelevance = 0;
  let typos = true;
  let operators = true;
  /** The conditions of the requests and of the address. @type {filters.Condition[]} */
  let conditions = [];
  /** The conditions in the form, which apply once all are complete. @type {filters.Condition[]} */
  let draft = [];
  /** Why a condition leaves out documents that seem to match. @type {string[]} */
  let hints = [];
  let readAt = 0;
  let filtering = false;
  let busy = true;
  let more = false;
  /** @type {string | undefined} */
  let cursor;
  /** @type {Document[]} */
  let documents = [];
  /** @type {import("./facts.js").Facts} */
  let facts = new Map();
  /** @type {SearchResult | undefined} */
  let result;
  /**
   * The request for the first page of `result`.
   * @type {SearchRequest | undefined}
   */
  let sent;
  /**
   * The facts that `result` lacks or ranks too low, because only their former versions match.
   * @type {import("./facts.js").Fact[]}
   */
  let successors = [];
  /** The documents whose id is the text of the search. @type {Document[]} */
  let named = [];
  /** The offset of the next page of hits. */
  let offset = 0;
  let showsRequest = false;
  /** @type {import("./hits.js").Controls["explained"]} */
  const explained = new Map();
  /** @type {Set<string>} */
  const fields = new Set();
  let request = new AbortController();
  const owners = usage(name, tools.redraw, (owner) => narrow("owner", owner));

  /** @param {URLSearchParams} next */
  function moved(next) {
    text = next.get("q") ?? "";
    typing = false;
    const id = next.get("like");
    like = id ? { id, owner: ownerIn(next), index: Number(next.get("snippet")) || 0 } : undefined;
    mode = next.get("mode") ?? "hybrid";
    minRelevance = Number(next.get("relevance")) || 0;
    typos = next.get("typos") !== "off";
    operators = next.get("operators") !== "off";
    const where = filters.parse(next.get("where"));
    if (filters.print(where) !== filters.print(conditions)) draft = where;
    conditions = where;
    filtering ||= conditions.length > 0;
    void load();
  }

  /** The query is in the URL, so that it can be shared and is in the browser's history. */
  const hash = (q = text, example = like) =>
    `#/${name}${query({
      q,
      like: example?.id,
      ...ownedBy(example?.owner),
      snippet: example?.index,
      mode: mode === "hybrid" ? "" : mode,
      relevance: minRelevance || "",
      typos: typos ? "" : "off",
      operators: operators ? "" : "off",
      where: filters.print(conditions),
    })}`;

  function go() {
    typing = false;
    if (hash() === location.hash) void load();
    else location.hash = hash();
  }

  /** Searches when the user pauses. All that is typed in one go gets one entry in the history. @param {string} value */
  function typed(value) {
    if (!typing) history.pushState(session, "", location.hash);
    [text, typing, like, typos, operators] = [value, true, undefined, true, true];
    clearTimeout(typingTimer);
    typingTimer = setTimeout(() => {
      history.replaceState(session, "", hash());
      void load();
    }, debounce);
  }

  /** Searches, or lists the newest documents. `further` gets the next ones. @param {boolean} [further] */
  async function load(further = false) {
    clearTimeout(typingTimer);
    request.abort();
    request = new AbortController();
    const { signal } = request;
    busy = true;
    if (!further) {
      lastSearches.set(name, hash());
      readAt = Date.now();
    }
    tools.redraw();
    try {
      const hinting = further ? hints : filters.typeHints(name, conditions, signal);
      await (like || text.trim() ? search(further, signal) : browse(further, signal));
      const newHints = await hinting;
      signal.throwIfAborted();
      hints = newHints;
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
    const before = further && result ? result.hits : [];
    /** @type {SearchResult} */
    let response;
    if (further && sent) {
      response = await find({ ...sent, offset }, signal);
      offset += perPage;
    } else {
      const [asked, first] = await (like ? findSimilar(like, signal) : findText(signal));
      const hasOperators = Boolean(first.required?.length || first.excluded?.length); // recall knows none
      successors = like || hasOperators ? [] : await loadSuccessors(name, { ...asked, text }, first.hits, signal);
      named = await findByID(signal);
      [sent, response] = [asked, first];
      offset = perPage;
      explained.clear();
    }
    more = response.hits.length === perPage && offset < 1000;
    result = { ...response, hits: [...before, ...response.hits] };
    learn(response.hits);
  }

  /** @param {SearchRequest} json @param {AbortSignal} [signal] @returns {Promise<SearchResult>} */
  async function find(json, signal) {
    const response = await sendRead(at(name, "search"), { method: "POST", signal, json });
    /** @type {SearchResult} */
    const found = response.json();
    // Metadata keeps all digits of its numbers. Scores must stay numbers that can be computed with.
    const exact = parse(response.text, parseExactly).hits;
    return { ...found, hits: found.hits.map((hit, i) => ({ ...hit, metadata: exact[i].metadata })) };
  }

  /** The node searches only texts, but a program knows a point by its id. @param {AbortSignal} signal */
  async function findByID(signal) {
    const id = like ? undefined : storedID(text.trim());
    if (!id) return [];
    return (await read(at(name, "docs") + query({ id, ...ownedBy(filters.owner(conditions)) }), { signal })).items;
  }

  /** The fields of every search. */
  function common() {
    const owner = filters.owner(conditions);
    return {
      filter: filters.filter(conditions),
      owners: owner && [owner],
      min_relevance: minRelevance || undefined,
      limit: perPage,
    };
  }

  /**
   * Searches for the text. While the user types, its last word is taken as a prefix, unless no hit has such a word.
   * @param {AbortSignal} signal @returns {Promise<[SearchRequest, SearchResult]>}
   */
  async function findText(signal) {
    const whole = {
      text,
      syntax: operators ? "operators" : "plain",
      mode: mode === "hybrid" ? undefined : mode,
      typos: typos ? undefined : false,
      highlight: true,
      now: localNow(),
      ...common(),
    };
    const prefix = typing && mode !== "vector" ? unfinishedWord(text) : undefined;
    if (prefix) {
      const completing = { ...whole, text: `${text}*` };
      const response = await find(completing, signal);
      if (response.hits.some((hit) => hasPrefix(hit, prefix))) return [completing, response];
    }
    return [whole, await find(whole, signal)];
  }

  /**
   * @param {import("./api.js").Example} example @param {AbortSignal} signal
   * @returns {Promise<[SearchRequest, SearchResult]>}
   */
  async function findSimilar(example, signal) {
    const similar = { like: example, ...common() };
    const path = at(name, "docs", example.id, "snippets", example.index) + query(ownedBy(example.owner));
    const [snippet, response] = await Promise.all([read(path, { signal }), find(similar, signal)]);
    likeText = snippet.content;
    return [similar, response];
  }

  /** @param {boolean} further @param {AbortSignal} signal */
  async function browse(further, signal) {
    const owner = filters.owner(conditions);
    const filter = filters.filter(conditions);
    const short = {
      order: "-updated_at",
      limit: perPage,
      cursor: further ? cursor : undefined,
      ...ownedBy(owner),
    };
    const whole = query({ ...short, filter: filter && JSON.stringify(filter) });
    // Proxies refuse a request line of more than 8 KiB, so a long filter goes into the body.
    const response = await (whole.length <= 7000
      ? sendRead(at(name, "docs") + whole, { signal })
      : sendRead(at(name, "list") + query(short), { method: "POST", json: { filter }, signal }));
    /** @type {import("./api.js").Page<Document>} */
    const page = parse(response.text, parseExactly);
    const loaded = await loadFacts(name, page.items.filter((one) => !one.title || hasLink(one)), filter, signal);
    facts = new Map([...(further ? facts : []), ...loaded]);
    result = undefined;
    cursor = page.next_cursor;
    more = cursor !== undefined;
    documents = further ? [...documents, ...page.items] : page.items;
    learn(page.items);
  }

  /** Remembers the fields that can be filtered by. @param {(Document | Hit)[]} found */
  function learn(found) {
    const mostFields = 1000; // they are only suggestions, and one document may have 100,000
    for (const one of found) {
      for (const field of Object.keys(one.metadata ?? {})) if (fields.size < mostFields) fields.add(field);
    }
  }

  /** @param {string} field @param {string} value */
  function narrow(field, value) {
    // A document may have several tags, but only one owner.
    const isReplaced = (/** @type {filters.Condition} */ c) =>
      c.field === field && (field === filters.ownerField || (c.is === "eq" && c.value === value));
    conditions = [...conditions.filter((c) => !isReplaced(c)), { field, is: "eq", value }];
    draft = conditions;
    filtering = true;
    go();
  }

  /** Shows or hides why a hit has its place. Its page is searched again, with `explain`. @param {number} position */
  async function explain(position) {
    const [asked, hit] = [sent, result?.hits[position]];
    tools.redraw();
    if (explained.delete(position) || !asked || !hit) return;
    explained.set(position, "Reading …");
    let reasons;
    try {
      const { hits } = await find({ ...asked, explain: true, offset: position - (position % perPage) });
      reasons = hits.find((one) => documentKey(one) === documentKey(hit) && one.index === hit.index);
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      reasons = error.message;
    }
    if (asked !== sent || !explained.has(position)) return;
    explained.set(position, reasons ?? "The hits have changed. Search again.");
    tools.redraw();
  }

  let asking = false;
  let forbidden = false;
  async function refresh() {
    if (asking || forbidden) return;
    asking = true;
    try {
      about = await loadSettings(name);
      holdsPoints = hasPoints(about);
    } catch (error) {
      // The documents below say what is wrong. Asking again after a refusal would only fill the node's log.
      forbidden = error instanceof Failure && error.code === "forbidden";
      if (forbidden) holdsPoints = await listsPoints(name);
    }
    asking = false;
    tools.redraw();
  }

  /** Reads as much as is shown again, once a lifetime in it has ended. */
  async function dropExpired() {
    const listed = () => result?.hits ?? documents;
    const ends = [...listed().map((one) => one.expires_at), ...[...facts.values()].map((fact) => fact.returns_at)];
    const isIdle = () => !busy && !failure;
    if (!isIdle() || !ends.some((time) => hasPassedSince(time, readAt))) return;
    const { length } = listed();
    await load();
    while (isIdle() && more && listed().length < length) await load(true);
  }

  void refresh();
  const timer = setInterval(() => {
    if (resting()) return;
    if (!about || about.embedding?.pending || about.indexing) void refresh();
    void dropExpired();
  }, pollMs);
  moved(params);

  const form = () =>
    h(
      "form.search",
      {
        role: "search",
        onsubmit: (event) => {
          event.preventDefault();
          go();
        },
      },
      h("input", {
        id: "search",
        type: "search",
        value: text,
        dir: "auto",
        placeholder: about && !about.embedder ? "Search by words" : "Search",
        "aria-label": `Search in ${title}`,
        autocomplete: "off",
        maxlength: 60000,
        oninput: (event) => typed(event.currentTarget.value),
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
          !like &&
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
              if (filtering && draft.length === 0) draft = [{ field: "", is: "eq", value: "" }];
              tools.redraw();
            },
          },
          filtering ? "Hide filters" : `Filters${conditions.length > 0 ? ` (${conditions.length})` : ""}`,
        ),
        h(
          "select",
          {
            value: String(minRelevance),
            "aria-label": "Least relevance",
            onchange: (event) => {
              minRelevance = Number(event.currentTarget.value);
              go();
            },
          },
          [...new Set([...thresholds, minRelevance])]
            .sort()
            .map((value) =>
              h("option", { value: String(value) }, value ? `Relevance ${value} or more` : "Any relevance"),
            ),
        ),
      ),
      filtering &&
        filters.form(draft, [...fields].sort(), (all) => {
          draft = all;
          tools.redraw();
          if (!isDraftChanged() || !all.every(filters.isComplete)) return;
          conditions = filters.parse(filters.print(all)); // without the blank ones
          go();
        }),
      isDraftChanged() &&
        h("p.hint", { role: "status" }, "The changed filters apply once each has a field and a value."),
    );

  const isDraftChanged = () => filters.print(draft) !== filters.print(conditions);

  const mayImport = () => mayWrite(name) && !hasPoints(about);
  /** @type {import("./hits.js").Controls} */
  const controls = {
    narrow,
    explained,
    explain,
    similar: (hit) => hash("", hit),
    isPoint,
  };

  const view = () => [
    h(
      "div.bar",
      null,
      h("h1", { dir: "auto" }, title),
      mayImport() && h("button", { type: "button", onclick: tools.add }, "Import files"),
    ),
    h("p.sub", null, about && `${summary(about)} · `, owners.button()),
    owners.view(about?.quota),
    about?.embedding && about.embedding.pending > 0 && vectors(about),
    about?.indexing &&
      h("p.note", null, `The text index is being rebuilt: ${Math.floor(about.indexing.done * 100)} %.`),
    about?.suggest_approximate &&
      mayWrite(name) &&
      h(
        "p.note",
        null,
        "Searches of the whole collection are several times faster if they may miss about 1 % of the nearest vectors: ",
        h("code", null, `snipctl collection update ${name} --approximate`),
      ),
    form(),
    !failure && hints.map((hint) => h("p.note", null, hint)),
    failure ? trouble(failure) : result ? found(result) : newest(),
    more &&
      !failure &&
      h(
        "button.more",
        { type: "button", disabled: busy, onclick: () => load(true) },
        busy ? "Reading …" : "Show more",
      ),
  ];

  /** @param {SearchResult} response */
  function found(response) {
    const { hits } = response;
    const hasLinks = successors.length + named.length > 0;
    const number = more ? `The best ${count(hits.length)} hits` : counted(hits.length, "hit");
    return h(
      "section",
      { "aria-busy": busy },
      sent?.like &&
        h(
          "p.like",
          { dir: "auto" },
          "Similar to ",
          h("a", { href: address(name, sent.like) }, pointID(sent.like.id)),
          likeText !== noText && `: ${beginning(likeText.replace(/^(#+ |```.*)/gm, ""))}`,
        ),
      h(
        "div.bar",
        null,
        h(
          "p.sub",
          { role: "status" },
          hits.length > 0 ? number : hasLinks ? "Searched" : "Nothing found",
          ` in ${duration(response.took_ms / 1000)}`,
        ),
        h(
          "button.link",
          {
            type: "button",
            "aria-expanded": String(showsRequest),
            onclick: () => {
              showsRequest = !showsRequest;
              tools.redraw();
            },
          },
          showsRequest ? "Hide the request" : "Show the request",
        ),
      ),
      showsRequest && sent && requestAsCode(name, sent, tools),
      signed(response),
      corrected(response.corrections ?? []),
      response.understood && h("p.corrections", null, understood(response.understood, sent?.now)),
      response.warning && h("p.note", null, response.warning),
      response.unembedded > 0 &&
        h(
          "p.note",
          null,
          `${counted(response.unembedded, "snippet has", "snippets have")} no vector yet, so their meaning is not found.`,
        ),
      successors.map((fact) =>
        h(
          "p.note.successor",
          { dir: "auto" },
          "A former version matches. It has been replaced by ",
          h("a", { href: address(name, fact) }, headline(fact.text) || fact.id),
        ),
      ),
      named.map((one) =>
        h(
          "p.note.named",
          { dir: "auto" },
          "This is the id of ",
          h("a", { href: address(name, one) }, one.title || (isPoint(one.id) ? pointName(one.id) : "a document")),
          one.owner && ` of ${ownerName(one.owner)}`,
        ),
      ),
      hits.length > 0 ? list(name, hits, controls) : !hasLinks && h("p.empty", null, advice()),
    );
  }

  /** What to try when a search finds nothing. */
  function advice() {
    if (minRelevance > 0) return "Try it with any relevance.";
    if (conditions.some((c) => c.field)) return "Try it without the filters.";
    const isByWords = about && hasOwnVectors(about);
    return isByWords ? "Try other words. Only its program can search this collection by meaning." : "Try other words.";
  }

  /** @param {import("./api.js").Understood} found @param {string} [now] that of the request */
  function understood({ speakers = [], around }, now) {
    const parts = speakers.map((name) => `the speaker ${name}`);
    if (around) {
      const firstDay = dayAt(Date.parse(around.from), now);
      const lastDay = dayAt(Date.parse(around.to) - 1, now);
      parts.push(`the period ${firstDay} to ${lastDay}`);
    }
    return `Understood ${parts.join(" and ")}.`;
  }

  /** Shows what + and - have done, because a pasted text may have them by chance. @param {SearchResult} found */
  function signed({ required = [], excluded = [] }) {
    if (required.length + excluded.length === 0) return false;
    const sentence = (/** @type {string} */ verb, /** @type {string[]} */ words) =>
      words.length > 0 && [verb, words.map((word, i) => [i > 0 && ", ", h("b", null, h("bdi", null, word))]), ". "];
    return h("p.corrections", null, sentence("Required ", required), sentence("Excluded ", excluded), asPlainText());
  }

  function asPlainText() {
    const onclick = () => {
      operators = false;
      go();
    };
    return h("button.link", { type: "button", onclick }, "Search as plain text");
  }

  /** @param {{ from: string, to: string }[]} corrections */
  const corrected = (corrections) =>
    corrections.length > 0 &&
    h(
      "p.corrections",
      null,
      "Searched for ",
      corrections.map(({ from, to }, i) => [
        i > 0 && ", ",
        h("b", null, h("bdi", null, to)),
        " instead of ",
        h("bdi", null, from),
      ]),
      ". ",
      h(
        "button.link",
        {
          type: "button",
          onclick: () => {
            typos = false;
            go();
          },
        },
        "Search as typed",
      ),
    );

  function newest() {
    if (documents.length === 0) {
      if (busy) return h("p.empty", null, "Reading …");
      if (conditions.some((c) => c.field)) return h("p.empty", null, "No document matches the filters.");
      if (hasPoints(about)) return h("p.empty", null, "There are no points here.");
      return h("p.empty", null, "There are no documents here.", mayImport() && " Drop files on this page to add some.");
    }
    return h(
      "section",
      { "aria-busy": busy },
      h("h2", null, "Last changed"),
      h(
        "ul.documents",
        null,
        withHistories(documents, facts, (current) => ({ title: "", revision: 0, ...current })).map(row),
      ),
    );
  }

  /** @param {Document} one */
  function row(one) {
    const fact = facts.get(documentKey(one));
    const point = isPoint(one.id);
    const content = point && fact?.text === noText ? "" : (fact?.text ?? "");
    const label = one.title || headline(content) || (point ? pointName(one.id) : one.id);
    return h(
      "li",
      { key: documentKey(one), class: currentOf(one, facts) ? "former" : "" },
      lifetime(name, one, facts),
      h("a.hit", { href: address(name, one), dir: "auto", class: nameClass({ id: one.id, title: label }) }, label),
      label !== one.id && !isGenerated(one.id) && h("small", null, one.id),
      point && content && h("small", null, pointName(one.id)),
      one.owner && h("small", { dir: "auto" }, ownerName(one.owner)),
      tagButtons(one, narrow),
      h("small.number", null, !point && `${counted(one.snippet_count, "snippet")} · `, ago(one.updated_at)),
      point && payload(one, content),
      // The versions of a fact often share their title.
      !point && one.title && content && h("p.payload", { dir: "auto" }, headline(content)),
    );
  }

  /** @param {Failure} error */
  function trouble(error) {
    if (error.code === "not_found" && !like) {
      return h(
        "div.empty",
        null,
        h("p", null, h("b", null, `There is no collection “${title}”.`)),
        h(
          "p",
          null,
          mayImport() ? "Drop files on this page to create it, or go back to " : "Go back to ",
          h("a", { href: "#/" }, "all collections"),
          ".",
        ),
      );
    }
    if (error.field === "syntax") {
      const why = "A search by meaning alone can't require or exclude words with + and -. Choose another mode.";
      return h("div.empty", { role: "alert" }, h("p", null, why), asPlainText());
    }
    return h(
      "div.empty",
      { role: "alert" },
      h("p", null, error.message),
      error.code !== "invalid_field" && h("button", { type: "button", onclick: () => load() }, "Try again"),
    );
  }

  return {
    title,
    trail: [h("a", { href: `#/${name}`, "aria-current": "page", dir: "auto" }, title)],
    view,
    moved,
    search: () => {
      const field = /** @type {HTMLInputElement | null} */ (document.getElementById("search"));
      field?.focus();
      field?.select();
    },
    close: () => {
      clearInterval(timer);
      clearTimeout(typingTimer);
      request.abort();
    },
  };
}

/** The word at the end of a query, unless it is part of a phrase or an operator. @param {string} text */
function unfinishedWord(text) {
  const inPhrase = text.split('"').length % 2 === 0;
  return inPhrase ? undefined : /(?:^|\s)([\p{L}\p{N}]{2,40})$/u.exec(text)?.[1];
}

/** Whether a word with this prefix was found in the hit's text or title. @param {Hit} hit @param {string} prefix */
function hasPrefix(hit, prefix) {
  const words = excerpts(hit).flatMap((part) => (part.marked ? [part.text] : []));
  if (hit.title_matched) words.push(...hit.title.split(/[^\p{L}\p{N}]+/u));
  /** @param {string} word */
  const folded = (word) => word.normalize("NFKD").replace(/\p{M}/gu, "").toLowerCase();
  return words.some((word) => folded(word).startsWith(folded(prefix)));
}
