// A document with its snippets, to read, change and delete.
//
// Every change is for the revision that is on the page. If somebody else changed the document in between, the
// node refuses, and the page shows both versions. The page offers only the changes that it can make whole, and asks
// before one that has further effects.

import { at, documentKey, Failure, newKey, ownedBy, ownerIn, parse, query, send } from "./api.js";
import { hasPoints, loadSettings } from "./collections.js";
import { confirm } from "./dialog.js";
import { h } from "./draw.js";
import * as effects from "./effects.js";
import { hasLink, headline, isGenerated, loadFacts, loadFormerVersions } from "./facts.js";
import { ago, counted, exactlyAhead, moment, ownerName } from "./format.js";
import { address } from "./hits.js";
import { markdown, mayBeMarkdown } from "./markdown.js";
import { isObject, parseExactly, patchFor, print, userFields } from "./metadata.js";
import { sendRead } from "./reads.js";

/** @typedef {import("./main.js").Page} Page */
/** @typedef {import("./main.js").Tools} Tools */
/** @typedef {import("./api.js").Document} Document */
/** @typedef {import("./api.js").Snippet} Snippet */

/**
 * What is being changed: the text of a snippet (`index` is -1 for a new one), or title and metadata.
 * `base` is the text or the metadata as it was at `revision`, and `theirs` what somebody else made of it since.
 * `key` makes it safe to save again after an unknown outcome. `accepted` has the effects that the user has confirmed.
 * @typedef {{
 *   index?: number, text: string, base: string, revision: number, title?: string, baseTitle?: string,
 *   metadata?: string, theirs?: string, error?: string, key: string, saving?: boolean, accepted?: string[],
 * }} Edit
 */

const perPage = 100;
const changedNow = "Somebody changed the document just now. Look at it again before you delete.";
/** How many times a document is read again if it keeps changing while it loads. */
const maxReads = 5;
/** How long the page waits for the collection's settings before it shows the document without them. */
const settingsWaitMs = 500;
/** The page lists so many fields of the metadata, and so many characters of each. A browser is slow to lay out more. */
const mostFields = 100;
const mostFieldChars = 2000;

/**
 * @param {string} collection
 * @param {string} id
 * @param {URLSearchParams} params
 * @param {Tools} tools
 * @returns {Page}
 */
export function documentPage(collection, id, params, tools) {
  const { redraw, say } = tools;
  const wanted = Number(params.get("snippet") ?? -1);
  /** The owner in the address, and once the document is read, its own. */
  let owner = ownerIn(params);
  /**
   * The documents with the id, if the address names no owner and several have one.
   * @type {Document[]}
   */
  let candidates = [];
  /** @type {Document | undefined} */
  let doc;
  /**
   * If the document is a former version of a fact, this holds both that version and the current version.
   * @type {import("./facts.js").Facts}
   */
  let versions = new Map();
  /**
   * The facts that are current again when the document expires.
   * @type {import("./facts.js").Fact[]}
   */
  let returning = [];
  /**
   * The collection's settings. A token for one owner gets them only if it may write.
   * @type {import("./api.js").Collection | undefined}
   */
  let settings;
  /** Why the settings are unknown. @type {Failure | undefined} */
  let settingsFailure;
  /** A point's program reads the payload and has made the vector, so a change here would leave them out of step. */
  const mayEdit = () => settings !== undefined && !hasPoints(settings);
  const mayOnlyRead = () => settingsFailure?.code === "forbidden";
  /** Counts the replacements of `doc`, so that a late response to an earlier request can be ignored. */
  let version = 0;
  /** @type {Snippet[]} */
  let snippets = [];
  /** @type {string | undefined} */
  let cursor;
  /** @type {Failure | undefined} */
  let failure;
  let busy = false;
  /** Whether the user wants to see the texts as they are stored, and not as rendered Markdown. */
  let source = false;
  /** Whether the user wants to see all of the metadata, although it is too large for the list. */
  let wholeMetadata = false;
  /** Whether the page is still shown. */
  let open = true;
  /** @type {Edit | undefined} */
  let edit;
  /**
   * The index of what was edited last: its button gets the focus back.
   * @type {number | undefined | null}
   */
  let last = null;

  /** The path of the document, or of something in it. @param {(string | number)[]} rest */
  const pathOf = (...rest) => at(collection, "docs", id, ...rest) + query(ownedBy(owner));

  /** Ends the edit. */
  function end() {
    last = edit?.index;
    edit = undefined;
    redraw();
  }

  /** @param {number} [index] */
  const refocus = (index) => (/** @type {HTMLElement} */ button) => {
    if (last !== index) return;
    last = null;
    button.focus();
  };

  /** Reads the document and its first snippets, at least up to `last`. @param {number} [last] */
  async function load(last = Math.max(wanted, edit?.index ?? 0)) {
    busy = true;
    redraw();
    try {
      for (let reads = 1; !(await read(last, reads === maxReads)); reads++);
      failure = undefined;
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      failure = error;
    }
    busy = false;
    redraw();
  }

  /**
   * Returns false if the document changed in the meantime, unless `anyway`.
   * @param {number} last @param {boolean} anyway
   */
  async function read(last, anyway) {
    const before = version;
    const head = await find();
    owner = head.owner;
    /** @type {Snippet[]} */
    const all = [];
    /** @type {string | undefined} */
    let from;
    do {
      const page = await piece(from, Math.max(perPage, Math.min(1000, last + 1)));
      if (page.revision !== head.revision && !anyway) return false;
      all.push(...page.items);
      from = page.next_cursor;
    } while (from && all.length <= last);
    const patience = new Promise((resolve) => setTimeout(resolve, settingsWaitMs));
    await Promise.all([readVersions(head), Promise.race([readSettings(), patience])]);
    if (version !== before && !anyway) return false;
    [doc, snippets, cursor] = [head, all, from];
    version++;
    return true;
  }

  /** @param {Document} head */
  async function readVersions(head) {
    versions = await loadFacts(collection, [head].filter(hasLink));
    const former = head.expires_at ? await loadFormerVersions(collection, head) : [];
    returning = former.filter((one) => one.returns_at);
  }

  /** The document can be read without the settings, for example while another shard is down. */
  async function readSettings() {
    try {
      settings ??= await loadSettings(collection);
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      settingsFailure = error;
    }
    if (open) redraw();
  }

  /** Reads the document without its snippets. */
  async function find() {
    const response = await sendRead(at(collection, "docs") + query({ id, ...ownedBy(owner) }));
    /** @type {import("./api.js").Page<Document>} */
    const { items } = parse(response.text, parseExactly);
    // A page that has shown an ownerless document must never turn to an owner's document with the same id.
    const matching = doc && !owner ? items.filter((one) => !one.owner) : items;
    const head = matching.length === 1 ? matching[0] : matching.find((one) => !one.owner);
    if (head) return head;
    candidates = matching;
    const whose = owner ? ` of ${ownerName(owner)}` : "";
    throw new Failure(
      "not_found",
      matching.length > 0
        ? `Several owners have a document “${id}” in ${collection}.`
        : `There is no document “${id}”${whose} in ${collection}.`,
    );
  }

  /** Reads some snippets. @param {string | undefined} from @param {number} limit */
  async function piece(from, limit) {
    const parameters = { ...ownedBy(owner), limit, cursor: from };
    const response = await sendRead(at(collection, "docs", id, "snippets") + query(parameters));
    const page = /** @type {import("./api.js").Page<Snippet>} */ (response.json());
    return { ...page, revision: revisionOf(response) };
  }

  async function further() {
    busy = true;
    redraw();
    try {
      const page = await piece(cursor, perPage);
      if (page.revision === doc?.revision) {
        snippets = [...snippets, ...page.items];
        cursor = page.next_cursor;
      } else {
        await load(snippets.length + perPage - 1);
      }
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      say(error.message);
    }
    busy = false;
    redraw();
  }

  /** @param {Edit} next */
  async function begin(next) {
    if (
      edit &&
      changed(edit) &&
      !(await confirm("Discard what you changed?", "You have not saved it.", "Discard"))
    )
      return;
    edit = next;
    redraw();
  }

  async function cancel() {
    if (
      edit &&
      changed(edit) &&
      !(await confirm("Discard what you changed?", "You have not saved it.", "Discard"))
    )
      return;
    end();
  }

  /** Saves what is being changed. */
  async function save() {
    if (!edit || !doc || edit.saving) return;
    const mine = edit;
    mine.saving = true;
    mine.error = undefined;
    redraw();
    try {
      if (await isAccepted(mine, doc)) {
        if (mine.index === undefined) await saveDetails(mine);
        else await saveSnippet(mine, mine.index, doc);
        if (edit === mine) end();
        say("Saved");
      }
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      mine.error = error.maybe
        ? `${error.message} It may have been saved or not: save again to be sure.`
        : error.message;
      if (!error.maybe) mine.key = newKey();
      if (error.code === "revision_mismatch") await compare(mine);
    }
    mine.saving = false;
    redraw();
  }

  /**
   * Asks the user about the effects of an edit, unless they have confirmed them before.
   * @param {Edit} mine @param {Document} now
   */
  async function isAccepted(mine, now) {
    if (mine.index === undefined) return true;
    const keepsText = mine.index >= 0 && mine.text === (mine.theirs ?? mine.base);
    const all = keepsText ? [] : await effects.ofSaving(collection, now, mine.index);
    if (all.every((effect) => mine.accepted?.includes(effect))) return true;
    if (edit === mine && (await confirm("Save this text?", all.join("\n\n"), "Save anyway"))) {
      mine.accepted = all;
      return true;
    }
    // The dialog can't give the focus back to the Save button, which is disabled.
    requestAnimationFrame(() => /** @type {HTMLElement | null} */ (document.querySelector(".edit textarea"))?.focus());
    return false;
  }

  /** @param {Edit} mine @param {number} index @param {Document} now */
  async function saveSnippet(mine, index, now) {
    if (index < 0) {
      await send(pathOf("snippets"), {
        method: "POST",
        key: mine.key,
        json: { content: [mine.text] },
      });
      await load();
      return;
    }
    const response = await send(pathOf("snippets", index), {
      method: "PATCH",
      key: mine.key,
      revision: mine.revision,
      json: { content: withLineEndsOf(mine.base, mine.text) },
    });
    const saved = /** @type {Snippet} */ (response.json());
    doc = { ...now, revision: revisionOf(response), updated_at: new Date().toISOString() };
    version++;
    snippets = snippets.map((s) => (s.index === index ? saved : s));
    if (hasLink(now)) await load(); // a former version is now current, and may have another expiry
  }

  /** @param {Edit} mine */
  async function saveDetails(mine) {
    const saved = await askExactly(pathOf(), {
      method: "PATCH",
      key: mine.key,
      revision: mine.revision,
      json: { title: mine.title, metadata: patchFor(mine.base, mine.metadata ?? "") },
    });
    version++;
    if (saved.incomplete) await load(); // this was a retry, and the title or the metadata has changed since
    else doc = saved;
  }

  /**
   * Handles a concurrent change: shows the other version, or saves anyway if another part of the document changed.
   * @param {Edit} mine
   */
  async function compare(mine) {
    const before = doc;
    await load();
    if (!doc || failure) {
      mine.error =
        failure?.code === "not_found"
          ? "Somebody deleted the document. Your text is still here to copy."
          : failure?.message;
      return;
    }
    mine.error = undefined;
    mine.revision = doc.revision;
    if (mine.index === undefined) {
      const base = print(userFields(doc.metadata));
      if (doc.title === mine.baseTitle && base === mine.base) return again(mine);
      [mine.baseTitle, mine.base] = [doc.title, base];
      mine.theirs = `${doc.title}\n\n${base}`;
      return;
    }
    const now = snippets[mine.index];
    const moved = now?.content === mine.base ? now : snippets.find((s) => s.content === mine.base);
    if (moved) {
      mine.index = moved.index;
      return again(mine);
    }
    if (now && doc.snippet_count === before?.snippet_count) {
      mine.theirs = now.content;
      return;
    }
    mine.index = -1;
    mine.error = "Somebody deleted this snippet. If you save, yours is added at the end.";
  }

  /** @param {Edit} mine */
  async function again(mine) {
    mine.saving = false;
    if (edit === mine) await save();
  }

  /** @param {Snippet} snippet */
  async function removeSnippet(snippet) {
    if (!doc) return;
    // A fact without a text would still be current, and hide the facts that it has replaced.
    if (doc.snippet_count === 1 && doc.metadata.text_sha256) return removeDocument();
    const what = h("bdi", null, excerpt(snippet.content));
    if (!(await confirmDeletion("Delete this snippet?", what, effects.onFact(collection, doc)))) return;
    // What was saved or read while the question was open may have moved it.
    if (snippets[snippet.index]?.content !== snippet.content) return say(changedNow);
    await remove(pathOf("snippets", snippet.index), async () => {
      say("Snippet deleted");
      await load();
      if (edit?.index !== undefined && edit.index > snippet.index) edit.index--;
    });
  }

  async function removeDocument() {
    if (!doc) return;
    const what = [
      h("b", null, h("bdi", null, doc.title || id)),
      `\nIt has ${counted(doc.snippet_count, "snippet")}. There is no undo.`,
    ];
    if (!(await confirmDeletion("Delete this document?", what, effects.ofDeleting(collection, doc)))) return;
    await remove(pathOf(), async () => {
      say("Document deleted");
      edit = undefined;
      if (open) location.hash = `#/${collection}`;
    });
  }

  /** @param {string} question @param {import("./draw.js").Child} what @param {Promise<string[]>} further its effects */
  async function confirmDeletion(question, what, further) {
    try {
      const paragraphs = (await further).map((effect) => `\n\n${effect}`);
      return open && (await confirm(question, [what, paragraphs], "Delete"));
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      say(error.message);
      return false;
    }
  }

  /** @param {string} path @param {() => Promise<void>} done */
  async function remove(path, done) {
    try {
      await send(path, { method: "DELETE", revision: doc?.revision, key: newKey() });
      await done();
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      if (error.code === "revision_mismatch") {
        await load();
        say(changedNow);
      } else {
        say(error.message);
      }
    }
  }

  void load();

  const view = () => {
    if (!doc || (failure?.code === "not_found" && !edit)) {
      if (!failure) return h("p.empty", null, "Reading …");
      return h(
        "div.empty",
        { role: "alert" },
        h("p", null, failure.message),
        candidates.map(
          (one) => one.owner && h("p", null, h("a", { href: address(collection, one) }, ownerName(one.owner))),
        ),
        failure.code === "not_found"
          ? h("a", { href: `#/${collection}` }, `Back to ${collection}`)
          : h("button", { type: "button", onclick: () => load() }, "Try again"),
      );
    }
    return h(
      "article.document",
      { "aria-busy": busy },
      edit && edit.index === undefined ? details(edit) : heading(doc),
      !mayEdit() && h("p.readonly", null, whyNoEdits()),
      snippets.map((s) =>
        h(
          "section.snippet",
          {
            key: `${s.index}`,
            class: s.index === wanted ? "wanted" : "",
            "aria-label": `Snippet ${s.index + 1}`,
            made: (/** @type {HTMLElement} */ element) =>
              s.index === wanted && wanted > 0 && element.scrollIntoView({ block: "center" }),
          },
          edit?.index === s.index ? editor(edit) : snippet(s),
        ),
      ),
      cursor &&
        h(
          "button.more",
          { type: "button", disabled: busy, onclick: further },
          busy ? "Reading …" : "Show more snippets",
        ),
      edit?.index === -1
        ? h("section.snippet", { "aria-label": "New snippet" }, editor(edit))
        : mayEdit() &&
            h(
              "button",
              {
                type: "button",
                made: refocus(-1),
                onclick: () => begin({ index: -1, text: "", base: "", revision: 0, key: newKey() }),
              },
              "Add a snippet",
            ),
    );
  };

  function whyNoEdits() {
    if (settings) return "This is a point of Qdrant's API. Change it in its program, which also makes its vector.";
    if (!settingsFailure) return "Reading the collection's settings …";
    if (mayOnlyRead()) return "Your token may only read.";
    const retry = h("button.link", { type: "button", onclick: () => load() }, "Try again");
    return [`Editing needs the collection's settings. ${settingsFailure.message} `, retry];
  }

  /** @param {Document} now */
  function titleOf(now) {
    if (now.title) return now.title;
    if (hasPoints(settings)) return `Point ${id.replace(/^#0*(?=\d+$)/, "")}`;
    return (isGenerated(id) && headline(snippets[0]?.content ?? "")) || id;
  }

  /** @param {Document} now */
  function changeDetails(now) {
    const metadata = print(userFields(now.metadata));
    const { revision, title } = now;
    return begin({ text: "", base: metadata, revision, title, baseTitle: title, metadata, key: newKey() });
  }

  /** @param {Document} now */
  const heading = (now) =>
    h(
      "div.heading",
      null,
      h("h1", { dir: "auto" }, titleOf(now)),
      h(
        "div.actions",
        null,
        mayBeMarkdown(now.metadata) &&
          h(
            "button.plain",
            {
              type: "button",
              onclick: () => {
                source = !source;
                redraw();
              },
            },
            source ? "Render Markdown" : "Show source",
          ),
        mayEdit() &&
          h(
            "button",
            { type: "button", made: refocus(), onclick: () => changeDetails(now) },
            "Edit title and metadata",
          ),
        !mayOnlyRead() && h("button.danger", { type: "button", onclick: removeDocument }, "Delete"),
      ),
      h(
        "dl.facts",
        null,
        lifetime(now),
        fact("Id", id),
        now.owner && fact("Owner", ownerName(now.owner)),
        fact(
          "Changed",
          h("time", { datetime: now.updated_at, title: moment(now.updated_at) }, ago(now.updated_at)),
        ),
        fact(
          "Created",
          h("time", { datetime: now.created_at, title: moment(now.created_at) }, ago(now.created_at)),
        ),
        metadataFacts(now),
      ),
    );

  /** @param {Document} now */
  function metadataFacts(now) {
    // A point's payload has the text, which the snippet shows below.
    const isText = (/** @type {unknown} */ value) => hasPoints(settings) && value && value === snippets[0]?.content;
    const all = Object.entries(userFields(now.metadata));
    const listed = all.slice(0, mostFields).map(([name, value]) => {
      if (isText(value)) return { name, text: "the text below", tag: "span.quiet" };
      // The importer's own fields, such as _import, aren't worth several lines.
      if (isObject(value) && !name.startsWith("_")) return { name, text: print(value), tag: "pre.code" };
      return { name, text: typeof value === "string" ? value : JSON.stringify(value), tag: "span" };
    });
    const isCut =
      all.length > mostFields || listed.some(({ name, text }) => Math.max(name.length, text.length) > mostFieldChars);
    const toggle = () => {
      wholeMetadata = !wholeMetadata;
      redraw();
    };
    return [
      ...listed.map(({ name, text, tag }) =>
        fact(excerpt(name, mostFieldChars), h(tag, null, excerpt(text, mostFieldChars))),
      ),
      isCut &&
        h(
          "div.whole",
          null,
          h("dt", null, "The metadata is shortened here"),
          h(
            "dd",
            null,
            h("button", { type: "button", onclick: toggle }, wholeMetadata ? "Hide all metadata" : "Show all metadata"),
            wholeMetadata &&
              h("textarea.code", {
                "aria-label": "All metadata",
                value: print(now.metadata),
                readonly: true,
                rows: 24,
              }),
          ),
        ),
    ];
  }

  /** What has replaced the document, when it returns or expires, and what returns after it. @param {Document} now */
  function lifetime(now) {
    const own = versions.get(documentKey(now));
    const current = own?.replaced_by && { id: own.current_id ?? own.replaced_by, owner };
    /** @param {{ id: string, owner?: import("./api.js").Owner, text?: string }} one */
    const link = (one) => h("a", { href: address(collection, one) }, headline(one.text ?? "") || one.id);
    const when = (/** @type {string} */ time) => h("time", { datetime: time }, exactlyAhead(time));
    return [
      current && fact("Former version of", link(versions.get(documentKey(current)) ?? current)),
      own?.returns_at && fact("Returns", when(own.returns_at)),
      now.expires_at && fact("Expires", when(now.expires_at)),
      returning.length > 0 && fact("Then current again", returning.map((one) => h("p", null, link(one)))),
    ];
  }

  /** @param {string} name @param {import("./draw.js").Child} value */
  const fact = (name, value) => h("div", null, h("dt", null, name), h("dd", { dir: "auto" }, value));

  /** @param {Snippet} s */
  const change = (s) =>
    begin({ index: s.index, text: s.content, base: s.content, revision: doc?.revision ?? 0, key: newKey() });

  /** @param {Snippet} s */
  const snippet = (s) =>
    h(
      "div",
      null,
      h(
        "div.actions",
        null,
        h(
          "small",
          { title: s.embedded ? "It has a vector" : "It has no vector" },
          `${s.index + 1}`,
          s.embedded ? " · embedded" : " · words only",
        ),
        mayEdit() && [
          h(
            "button.plain",
            {
              type: "button",
              "aria-label": `Edit snippet ${s.index + 1}`,
              made: refocus(s.index),
              onclick: () => change(s),
            },
            "Edit",
          ),
          h(
            "button.plain",
            { type: "button", "aria-label": `Delete snippet ${s.index + 1}`, onclick: () => removeSnippet(s) },
            "Delete",
          ),
        ],
      ),
      source || !mayBeMarkdown(doc?.metadata)
        ? h("p.text", { dir: "auto" }, s.content)
        : h("div.markdown", null, rendered(s)),
    );

  /** The keys of both editors. @param {KeyboardEvent} event */
  const keys = (event) => {
    if (event.key === "Escape") {
      event.stopPropagation();
      void cancel();
    } else if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) {
      event.preventDefault();
      void save();
    }
  };

  /** @param {Edit} mine @param {import("./draw.js").Child[]} inputs */
  const editing = (mine, ...inputs) =>
    h(
      "form.edit",
      {
        onkeydown: keys,
        onsubmit: (event) => {
          event.preventDefault();
          void save();
        },
      },
      inputs,
      mine.error && h("p.problem", { role: "alert" }, mine.error),
      mine.theirs !== undefined &&
        h(
          "div.theirs",
          { role: "alert" },
          h("p", null, h("b", null, "Somebody else changed this in the meantime. It is now:")),
          h("p.text", { dir: "auto" }, mine.theirs),
        ),
      h(
        "div.actions",
        null,
        h(
          "button.main",
          { type: "submit", disabled: mine.saving },
          mine.saving ? "Saving …" : mine.theirs === undefined ? "Save" : "Replace it with mine",
        ),
        h(
          "button",
          { type: "button", onclick: cancel },
          mine.theirs === undefined ? "Cancel" : "Keep theirs",
        ),
      ),
    );

  /** @param {Edit} mine */
  const editor = (mine) =>
    editing(
      mine,
      h("textarea", {
        value: mine.text,
        readonly: mine.saving,
        dir: "auto",
        rows: Math.min(24, Math.max(4, mine.text.split("\n").length + 1)),
        "aria-label":
          mine.index === -1 ? "Text of the new snippet" : `Text of snippet ${(mine.index ?? 0) + 1}`,
        made: (/** @type {HTMLTextAreaElement} */ field) => field.focus(),
        oninput: (event) => void (mine.text = event.currentTarget.value),
      }),
    );

  /** @param {Edit} mine */
  const details = (mine) =>
    editing(
      mine,
      h("label", { for: "title" }, "Title"),
      h("input", {
        id: "title",
        value: mine.title,
        readonly: mine.saving,
        dir: "auto",
        made: (/** @type {HTMLInputElement} */ field) => field.focus(),
        oninput: (event) => void (mine.title = event.currentTarget.value),
      }),
      h("label", { for: "metadata" }, "Metadata, as JSON"),
      h("textarea.code", {
        id: "metadata",
        value: mine.metadata,
        readonly: mine.saving,
        spellcheck: "false",
        rows: Math.min(24, (mine.metadata ?? "").split("\n").length + 1),
        oninput: (event) => void (mine.metadata = event.currentTarget.value),
      }),
    );

  /** @param {Edit} mine */
  const changed = (mine) =>
    mine.index === undefined
      ? mine.metadata !== mine.base || mine.title !== mine.baseTitle
      : mine.text !== mine.base;

  return {
    title: id,
    trail: [
      h("a", { href: `#/${collection}` }, collection),
      h("a", { href: location.hash, "aria-current": "page", dir: "auto" }, id),
    ],
    view,
    dirty: () => edit !== undefined && changed(edit),
    close: () => {
      open = false;
      edit = undefined;
    },
  };
}

/**
 * Caches the rendered snippets, because the page is drawn again with every poll of the cluster's status.
 * @type {WeakMap<Snippet, import("./draw.js").Child>}
 */
const renderings = new WeakMap();

/** @param {Snippet} snippet */
function rendered(snippet) {
  const elements = renderings.get(snippet) ?? markdown(snippet.content).map((block) => block.element);
  renderings.set(snippet, elements);
  return elements;
}

/** @param {import("./api.js").Reply} response */
const revisionOf = (response) => Number(/\d+/.exec(response.headers.get("ETag") ?? "")?.[0] ?? 0);

/** Like `ask`, for a response with metadata. @param {string} path @param {import("./api.js").Options} [options] */
const askExactly = async (path, options) => parse((await send(path, options)).text, parseExactly);

/**
 * A text field turns all line ends into "\n", so this puts them back. An unchanged line gets its own end again.
 * @param {string} base @param {string} text
 */
function withLineEndsOf(base, text) {
  const isWindows = base.includes("\r\n") && !/(?<!\r)\n/.test(base);
  const plain = (/** @type {string} */ line) => line.replace(/\r\n?$/, "\n");
  const linesOf = (/** @type {string} */ whole) => whole.match(/[^\r\n]*(\r\n?|\n|$)/g) ?? [];
  /** Equal lines may have different ends, which are used in their order. @type {Map<string, string[]>} */
  const originals = new Map();
  for (const line of linesOf(base).reverse()) {
    const equal = originals.get(plain(line)) ?? [];
    equal.push(line);
    originals.set(plain(line), equal);
  }
  return linesOf(text)
    .map(plain)
    .map((line) => originals.get(line)?.pop() ?? (isWindows ? line.replace("\n", "\r\n") : line))
    .join("");
}

/** @param {string} text */
const excerpt = (text, most = 200) => (text.length > most ? `${text.slice(0, most)} …` : text);
