// A document with its snippets, to read, change and delete.
//
// Every change is for the revision that is on the page. If somebody else changed the document in between, the
// node refuses. Snippets have no ids, so the page can't know where one has gone: it shows the present version beside
// the user's text, and the user chooses the place. The page offers only the changes that it can make whole, and asks
// before one that has further effects.

import { at, documentKey, Failure, mayWrite, newKey, ownedBy, ownerIn, parse, query, send } from "./api.js";
import { hasPoints, loadSettings } from "./collections.js";
import { confirm } from "./dialog.js";
import { h } from "./draw.js";
import * as effects from "./effects.js";
import { hasLink, headline, isFact, isGenerated, loadFacts } from "./facts.js";
import { ago, counted, exactlyAhead, excerpt, moment, ownerName } from "./format.js";
import { address, wayBack } from "./hits.js";
import { hasPassedSince, pollMs, resting } from "./live.js";
import { isMarkdown, markdown } from "./markdown.js";
import { isObject, merge, parseExactly, print, userFields } from "./metadata.js";
import { listsPoints, noText, pointID, pointName, shownName } from "./points.js";
import { sendRead } from "./reads.js";

/** @typedef {import("./main.js").Page} Page */
/** @typedef {import("./main.js").Tools} Tools */
/** @typedef {import("./api.js").Document} Document */
/** @typedef {import("./api.js").Snippet} Snippet */

/** @typedef {import("./metadata.js").Details} Details */

/**
 * An edit of a snippet's text; `index` is -1 for a new snippet. `seen` has the snippets that the page showed when the
 * edit began, and `count` is how many the document had. `accepted` has the effects that the user has confirmed.
 * @typedef {{
 *   index: number, text: string, revision: number, seen: Snippet[], count: number, accepted?: string[],
 * } & Attempt} TextEdit
 */
/** @typedef {{ index?: undefined, before: Details, after: Details } & Attempt} DetailsEdit of title and metadata */
/**
 * `clashes` are the fields that somebody else has changed too, as the user has been shown them.
 * @typedef {{ unconfirmed?: Write, clashes?: string, error?: string, saving?: boolean }} Attempt
 */
/**
 * A request that saves an edit. After a repetition, `resume` turns the edit into one of what the request has stored,
 * and returns whether the user has typed nothing since.
 * @typedef {{
 *   path: string, options: import("./api.js").Options, resume: (reply: import("./api.js").Reply) => boolean,
 * }} Write
 */
/** @typedef {TextEdit | DetailsEdit} Edit */

const perPage = 100;
const changedNow = "Somebody changed the document just now. Look at it again before you delete.";
/** How many times a document is read or saved if it keeps changing meanwhile. */
const maxTries = 5;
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
  const collectionName = shownName(collection);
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
   * @type {{ id: string, text: string }[]}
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
  const mayEdit = () => mayWrite(collection) && settings !== undefined && !hasPoints(settings);
  let holdsPoints = false;
  const showsPoint = () => holdsPoints && isGenerated(id);
  /** A point's payload is its program's, whatever the names of its fields. @param {Document} one */
  const showsFact = (one) => !holdsPoints && isFact(one);
  /** Counts the replacements of `doc`, so that a late response to an earlier request can be ignored. */
  let version = 0;
  /** @type {Snippet[]} */
  let snippets = [];
  /** @type {string | undefined} */
  let cursor;
  /** @type {Failure | undefined} */
  let failure;
  let busy = false;
  let readAt = 0;
  /** Whether the user wants rendered Markdown. Until they choose, the format decides. @type {boolean | undefined} */
  let wantsMarkdown;
  const rendersMarkdown = () => wantsMarkdown ?? isMarkdown(doc?.metadata);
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
  async function load(last = Math.max(wanted, snippets.length - 1)) {
    busy = true;
    readAt = Date.now();
    redraw();
    try {
      for (let reads = 1; !(await read(last, reads === maxTries)); reads++);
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
      // No write may pass for a newer revision than the one that the user has seen.
      head.revision = Math.min(head.revision, page.revision);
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
    versions = await loadFacts(collection, hasLink(head) || (head.expires_at && isFact(head)) ? [head] : []);
    returning = versions.get(documentKey(head))?.will_return ?? [];
  }

  /** The document can be read without the settings, for example while another shard is down. */
  async function readSettings() {
    try {
      settings ??= await loadSettings(collection);
      holdsPoints = hasPoints(settings);
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      settingsFailure = error;
      if (error.code === "forbidden") holdsPoints = await listsPoints(collection);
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
        ? `Several owners have a document “${id}” in ${collectionName}.`
        : `There is no document “${pointID(id)}”${whose} in ${collectionName}.`,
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

  async function mayDiscard() {
    const state = edit?.unconfirmed || edit?.saving ? "It may have been saved or not." : "You have not saved it.";
    return !edit || !changed(edit) || confirm("Discard what you changed?", state, "Discard");
  }

  /** @param {Edit} next */
  async function begin(next) {
    const former = edit;
    if (await mayDiscard()) edit = next;
    redraw();
    if (edit !== former && former?.unconfirmed) await load();
  }

  async function cancel() {
    if (!(await mayDiscard())) return;
    end();
    await load(); // the document may have been changed or deleted during the edit
  }

  /**
   * Whether the snippets have changed during an edit, so that its index may now be that of another snippet. A change of
   * title or metadata, or a snippet that is added at the end, moves none.
   * @param {Edit | undefined} mine
   */
  function lostItsPlace(mine) {
    if (mine?.index === undefined || mine.index < 0 || mine.revision === doc?.revision) return false;
    // Among equal texts, a deletion may show only beyond the snippets that the page has read.
    return (doc?.snippet_count ?? 0) < mine.count || mine.seen.some((s) => snippets[s.index]?.content !== s.content);
  }

  /**
   * Sends a write, and keeps it in `unconfirmed` if its outcome is unknown. Until `settle` has cleared that, the edit
   * offers only Save, because the repetition would carry out the user's earlier choice in a conflict, not a new one.
   * @param {Edit} mine @param {Write} write
   */
  async function store(mine, write) {
    write.options.key ??= newKey();
    try {
      return await send(write.path, write.options);
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      // If the cluster or a proxy turns a repetition away, that says nothing about the first request.
      const isVerdict = error.status >= 400 && error.status < 500 && error.status !== 429 && error.code !== "unknown";
      if (error.maybe) Object.assign(mine, { unconfirmed: write, clashes: undefined });
      else if (isVerdict) mine.unconfirmed = undefined;
      throw error;
    }
  }

  /**
   * Repeats an unconfirmed write with its idempotency key, so it is stored once, and returns whether the edit is saved.
   * What the user has typed since must wait until the page shows the write, or it would seem to need a new place.
   * @param {Edit} mine @param {Write} write
   */
  async function settle(mine, write) {
    const reply = await store(mine, write);
    const isSaved = write.resume(reply);
    await load(Math.max(mine.index ?? 0, snippets.length - 1));
    const isShown = doc && doc.revision >= revisionOf(reply);
    if (!isSaved && !isShown) throw failure ?? new Failure("behind", "The node still shows an older version.");
    mine.unconfirmed = undefined;
    return isSaved;
  }

  /**
   * Runs `write`, which returns whether it has saved the edit. If the document has changed, it reads it again, and lets
   * `write` judge the present version.
   * @param {Edit} mine @param {(now: Document) => Promise<boolean>} write
   */
  async function attempt(mine, write) {
    if (mine.saving) return;
    mine.saving = true;
    mine.error = undefined;
    say(""); // an earlier "Saved" must not be taken for this one's
    for (let tries = 1; doc && edit === mine; tries++) {
      try {
        const isSaved = mine.unconfirmed && (await settle(mine, mine.unconfirmed));
        if (isSaved || (await write(doc))) {
          if (edit === mine) end();
          say("Saved");
        }
        break;
      } catch (error) {
        if (!(error instanceof Failure)) throw error;
        const isOutdated = error.code === "revision_mismatch";
        if (isOutdated) await load();
        if (isOutdated && !failure && tries < maxTries) continue;
        const advice = mine.unconfirmed ? " It may have been saved or not: save again to be sure." : "";
        mine.error = ((isOutdated && failure) || error).message + advice;
        break;
      }
    }
    mine.saving = false;
    redraw();
  }

  /** @param {Edit} mine */
  function save(mine) {
    if (mine.index === undefined) return saveDetails(mine, "mine");
    return attempt(mine, async (now) => !lostItsPlace(mine) && saveText(mine, mine.index, now));
  }

  /**
   * Saves a text in the place that the user has chosen in the version `shown`.
   * @param {TextEdit} mine @param {number} index @param {Document} shown
   */
  const saveAt = (mine, index, shown) =>
    attempt(mine, async (now) => {
      if (now.revision === shown.revision) return saveText(mine, index, now);
      mine.error = "The document has changed again. Look at it, and choose the place once more.";
      return false;
    });

  /** @param {TextEdit} mine @param {number} index @param {Document} now */
  async function saveText(mine, index, now) {
    const stored = snippets[index]?.content;
    const content = withLineEndsOf(stored ?? "", mine.text);
    if (content !== stored && !(await isAccepted(mine, index, now))) return false;
    const others = snippets.filter((s) => s.index !== index);
    const sent = mine.text;
    /** @param {import("./api.js").Reply} reply */
    function resume(reply) {
      const place = index < 0 ? reply.json().snippet_count - 1 : index;
      const seen = [...others, { index: place, content, embedded: false }];
      const count = Math.max(now.snippet_count, place + 1);
      Object.assign(mine, { index: place, revision: revisionOf(reply), seen, count });
      return mine.text === sent;
    }
    const append = { path: pathOf("snippets"), options: { method: "POST", json: { content: [content] } } };
    const options = { method: "PATCH", revision: now.revision, json: { content } };
    await store(mine, { ...(index < 0 ? append : { path: pathOf("snippets", index), options }), resume });
    await load(index < 0 ? Infinity : undefined);
    return true;
  }

  /**
   * Asks the user about the effects of an edit, unless they have confirmed them before.
   * @param {TextEdit} mine @param {number} index @param {Document} now
   */
  async function isAccepted(mine, index, now) {
    const question = { title: "Save this text?", yes: "Save anyway" };
    const options = { isWanted: () => edit === mine, accepted: mine.accepted ?? [] };
    mine.accepted = await effects.confirmAll(question, () => effects.ofSaving(collection, now, index), options);
    if (mine.accepted) return true;
    // The dialog can't give the focus back to the Save button, which is disabled.
    requestAnimationFrame(() => /** @type {HTMLElement | null} */ (document.querySelector(".edit textarea"))?.focus());
    return false;
  }

  /** @param {DetailsEdit} mine @param {"mine" | "theirs"} winner of the clashes that the user has been shown */
  const saveDetails = (mine, winner) =>
    attempt(mine, async (now) => {
      const merged = merge(mine.before, mine.after, now);
      const areNew = merged.clashes !== "" && merged.clashes !== mine.clashes;
      mine.clashes = merged.clashes;
      if (areNew) return false;
      const options = { method: "PATCH", revision: now.revision, json: merged[winner] };
      const sent = { ...mine.after };
      function resume() {
        mine.before = sent;
        return !changed(mine);
      }
      if (Object.keys(options.json).length > 0) await store(mine, { path: pathOf(), options, resume });
      await load();
      return true;
    });

  /** @param {Snippet} snippet @param {Document} shown */
  async function removeSnippet(snippet, shown) {
    // A fact without a text would still be current, and hide the facts that it has replaced.
    if (shown.snippet_count === 1 && showsFact(shown)) return removeDocument(shown);
    const what = h("bdi", null, excerpt(snippet.content));
    const question = { title: "Delete this snippet?", what, yes: "Delete" };
    await remove(question, () => effects.onFact(collection, shown), async () => {
      await send(pathOf("snippets", snippet.index), { method: "DELETE", revision: shown.revision, key: newKey() });
      say("Snippet deleted");
      await load();
    });
  }

  /** @param {Document} shown */
  async function removeDocument(shown) {
    const forgets = showsFact(shown);
    const what = [
      h("b", null, h("bdi", null, (forgets && headline(snippets[0]?.content ?? "")) || titleOf(shown))),
      shown.snippet_count > 1 ? `\nIt has ${counted(shown.snippet_count, "snippet")}. ` : "\n",
      "There is no undo.",
    ];
    const [title, yes] = forgets ? ["Forget this fact?", "Forget"] : ["Delete this document?", "Delete"];
    const json = { ids: [id], owner, must_keep: /** @type {string[] | undefined} */ (undefined) };
    async function readEffects() {
      if (!forgets) return [];
      // Forget takes no revision, so the page compares it whenever it reads the effects.
      const [{ all, kept }, now] = await Promise.all([effects.ofDeleting(collection, shown), find()]);
      if (now.revision !== shown.revision) throw new Failure("revision_mismatch", changedNow);
      json.must_keep = kept.length > 0 ? kept : undefined;
      return all;
    }
    await remove({ title, what, yes }, readEffects, async () => {
      if (forgets) await send(at(collection, "forget"), { method: "POST", key: newKey(), json });
      else await send(pathOf(), { method: "DELETE", revision: shown.revision, key: newKey() });
      say(forgets ? "Fact forgotten" : "Document deleted");
      edit = undefined;
      if (open) location.hash = wayBack(collection, id);
    }, forgets ? "forgotten" : "deleted");
  }

  /**
   * Runs a deletion once the user has confirmed it with its effects.
   * @param {effects.Question} question @param {() => Promise<string[]>} readEffects
   * @param {() => Promise<void>} deletion
   */
  async function remove(question, readEffects, deletion, done = "deleted") {
    let isConfirmed = false;
    try {
      isConfirmed = Boolean(await effects.confirmAll(question, readEffects, { isWanted: () => open }));
      if (isConfirmed) await deletion();
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      const isOutdated = error.code === "revision_mismatch";
      const maybe = isConfirmed && error.maybe;
      if (isOutdated || maybe || error.code === "not_found") await load();
      say(isOutdated ? changedNow : error.message + (maybe ? ` It may have been ${done}.` : ""));
    }
  }

  /** Reads the document again if it has changed without a write: a lifetime has ended, or a vector has come. */
  async function poll() {
    if (!doc || edit || busy || resting()) return;
    const ends = [doc.expires_at, versions.get(documentKey(doc))?.returns_at];
    const waiting = settings?.embedder && snippets.find((s) => !s.embedded);
    const reply = waiting ? await sendRead(pathOf("snippets", waiting.index)).catch(() => undefined) : undefined;
    const isOutdated = ends.some((time) => hasPassedSince(time, readAt)) || reply?.json().embedded;
    if (isOutdated && open && !edit) await load();
  }
  const timer = setInterval(poll, pollMs);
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
          ? h("a", { href: wayBack(collection, id) }, `Back to ${collectionName}`)
          : h("button", { type: "button", onclick: () => load() }, "Try again"),
      );
    }
    const now = doc;
    const text = edit?.index === undefined ? undefined : edit;
    const homeless = lostItsPlace(text) ? text : undefined;
    const sections = snippets.map((s) =>
      h(
        "section.snippet",
        {
          key: `${s.index}`,
          class: s.index === wanted ? "wanted" : "",
          "aria-label": `Snippet ${s.index + 1}`,
          made: (/** @type {HTMLElement} */ element) =>
            s.index === wanted && wanted > 0 && element.scrollIntoView({ block: "center" }),
        },
        text?.index === s.index && !homeless ? editor(text) : snippet(s, now, homeless),
      ),
    );
    const more =
      cursor &&
      h("button.more", { type: "button", disabled: busy, onclick: further }, busy ? "Reading …" : "Show more snippets");
    return h(
      "article.document",
      { "aria-busy": busy },
      edit && edit.index === undefined ? details(edit) : heading(now),
      failure && !edit && h("p.problem", { role: "alert" }, `This page may be out of date. ${failure.message}`),
      !mayEdit() && h("p.readonly", null, whyNoEdits()),
      h(
        "div",
        { class: homeless ? "conflict" : "" },
        homeless && conflict(homeless, now),
        h("div", null, homeless && h("h2", null, "The document now"), sections, more),
      ),
      text?.index === -1
        ? h("section.snippet", { "aria-label": "New snippet" }, editor(text))
        : mayEdit() &&
            !homeless &&
            h("button", { type: "button", made: refocus(-1), onclick: () => changeText(-1, now) }, "Add a snippet"),
    );
  };

  function whyNoEdits() {
    if (!mayWrite(collection)) return "Your token may only read.";
    if (settings) return "This is a point of Qdrant's API. Change it in its program, which also makes its vector.";
    if (!settingsFailure) return "Reading the collection's settings …";
    const retry = h("button.link", { type: "button", onclick: () => load() }, "Try again");
    return [`Editing needs the collection's settings. ${settingsFailure.message} `, retry];
  }

  /** @param {Document} now */
  function titleOf(now) {
    if (now.title) return now.title;
    if (showsPoint()) return pointName(id);
    return (isGenerated(id) && headline(snippets[0]?.content ?? "")) || id;
  }

  /** @param {Document} now */
  function changeDetails(now) {
    const before = { title: now.title, metadata: print(userFields(now.metadata)) };
    return begin({ before, after: { ...before } });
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
        h(
          "button.plain",
          {
            type: "button",
            onclick: () => {
              wantsMarkdown = !rendersMarkdown();
              redraw();
            },
          },
          rendersMarkdown() ? "Show source" : "Render Markdown",
        ),
        mayEdit() &&
          h(
            "button",
            { type: "button", made: refocus(), onclick: () => changeDetails(now) },
            "Edit title and metadata",
          ),
        mayWrite(collection) &&
          h(
            "button.danger",
            { type: "button", onclick: () => removeDocument(now) },
            showsFact(now) ? "Forget" : "Delete",
          ),
      ),
      h(
        "dl.facts",
        null,
        lifetime(now),
        fact("Id", showsPoint() ? pointID(id) : id),
        now.owner && fact("Owner", ownerName(now.owner)),
        fact(
          "Changed",
          h("time", { datetime: now.updated_at, title: moment(now.updated_at) }, ago(now.updated_at)),
        ),
        fact(
          "Created",
          h("time", { datetime: now.created_at, title: moment(now.created_at) }, ago(now.created_at)),
        ),
        !holdsPoints && fileOf(now) && fact("File", fileOf(now)),
        metadataFacts(now),
      ),
    );

  /** @param {Document} now */
  function metadataFacts(now) {
    // A point's payload has the text, which the snippet shows below.
    const isText = (/** @type {unknown} */ value) => showsPoint() && value !== noText && value === snippets[0]?.content;
    const all = Object.entries(showsPoint() ? now.metadata : userFields(now.metadata));
    const listed = all.slice(0, mostFields).map(([name, value]) => {
      if (isText(value)) return { name, text: "the text below", tag: "span.quiet" };
      if (isObject(value)) return { name, text: print(value), tag: "pre.code" };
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
      returning.length > 0 && fact("Then current again", returning.map((one) => h("p", null, link({ ...one, owner })))),
    ];
  }

  /** @param {string} name @param {import("./draw.js").Child} value */
  const fact = (name, value) => h("div", null, h("dt", null, name), h("dd", { dir: "auto" }, value));

  /** @param {number} index @param {Document} now */
  function changeText(index, { revision, snippet_count: count }) {
    const text = snippets[index]?.content ?? "";
    return begin({ index, text, revision, seen: snippets, count });
  }

  /** @param {Snippet} s @param {Document} now @param {TextEdit} [homeless] an edit that needs a place */
  const snippet = (s, now, homeless) =>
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
        homeless
          ? !homeless.unconfirmed &&
            action(`Replace with mine: snippet ${s.index + 1}`, "Replace with mine", () =>
              saveAt(homeless, s.index, now),
            )
          : mayEdit() && [
              action(`Edit snippet ${s.index + 1}`, "Edit", () => changeText(s.index, now), refocus(s.index)),
              // A deletion would take its place from the snippet that is being edited.
              (edit?.index ?? -1) < 0 && action(`Delete snippet ${s.index + 1}`, "Delete", () => removeSnippet(s, now)),
            ],
      ),
      body(s),
    );

  /** @param {Snippet} s */
  function body(s) {
    if (showsPoint() && s.content === noText) return h("p.quiet", null, "The payload has no text.");
    if (!rendersMarkdown()) return h("p.text", { dir: "auto" }, s.content);
    return h("div.markdown", null, rendered(s));
  }

  /**
   * The form of an edit.
   * @param {Edit} mine @param {import("./draw.js").Child} inputs @param {import("./draw.js").Child} [choices]
   */
  const editing = (mine, inputs, choices) =>
    h(
      "form.edit",
      {
        onkeydown: (event) => {
          if (event.key === "Escape") {
            event.stopPropagation();
            void cancel();
          } else if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) {
            event.preventDefault();
            void save(mine);
          }
        },
        onsubmit: (event) => {
          event.preventDefault();
          void save(mine);
        },
      },
      inputs,
      mine.error && h("p.problem", { role: "alert" }, mine.error),
      h(
        "div.actions",
        null,
        (!mine.unconfirmed && choices) || submit(mine, "Save"),
        h("button", { type: "button", onclick: cancel }, "Cancel"),
      ),
    );

  /** @param {Edit} mine @param {string} label */
  const submit = (mine, label) =>
    h("button.main", { type: "submit", disabled: mine.saving }, mine.saving ? "Saving …" : label);

  /** @param {TextEdit} mine @param {string} label */
  const textField = (mine, label) =>
    h("textarea", {
      value: mine.text,
      readonly: mine.saving,
      dir: "auto",
      rows: Math.min(24, Math.max(4, mine.text.split("\n").length + 1)),
      "aria-label": label,
      made: (/** @type {HTMLTextAreaElement} */ field) => field.focus(),
      oninput: (event) => void (mine.text = event.currentTarget.value),
    });

  /** @param {TextEdit} mine */
  const editor = (mine) =>
    editing(mine, textField(mine, mine.index < 0 ? "Text of the new snippet" : `Text of snippet ${mine.index + 1}`));

  /** The user's side of a conflict. @param {TextEdit} mine @param {Document} now */
  const conflict = (mine, now) =>
    editing(
      mine,
      [
        h("h2", null, "Your text"),
        !mine.unconfirmed &&
          h(
            "p.theirs",
            { role: "alert" },
            "Somebody else changed this document in the meantime, so your text isn't saved yet. Choose its place.",
          ),
        textField(mine, "Your text"),
        h("small", null, `You began with snippet ${mine.index + 1}: `, h("bdi", null, excerpt(originalOf(mine)))),
      ],
      h("button", { type: "button", disabled: mine.saving, onclick: () => saveAt(mine, -1, now) }, "Add at the end"),
    );

  /** @param {DetailsEdit} mine */
  const details = (mine) =>
    editing(
      mine,
      [
        h("label", { for: "title" }, "Title"),
        h("input", {
          id: "title",
          value: mine.after.title,
          readonly: mine.saving,
          dir: "auto",
          made: (/** @type {HTMLInputElement} */ field) => field.focus(),
          oninput: (event) => void (mine.after.title = event.currentTarget.value),
        }),
        h("label", { for: "metadata" }, "Metadata, as JSON"),
        h("textarea.code", {
          id: "metadata",
          value: mine.after.metadata,
          readonly: mine.saving,
          spellcheck: "false",
          rows: Math.min(24, mine.after.metadata.split("\n").length + 1),
          oninput: (event) => void (mine.after.metadata = event.currentTarget.value),
        }),
        mine.clashes &&
          h(
            "div.theirs",
            { role: "alert" },
            h("p", null, "Somebody else changed the same fields in the meantime. They are now:"),
            h("p.text.code", null, mine.clashes),
            h("p", null, "Your changes to other fields are saved with either choice."),
          ),
      ],
      mine.clashes && [
        submit(mine, "Replace them with mine"),
        h(
          "button",
          { type: "button", disabled: mine.saving, onclick: () => saveDetails(mine, "theirs") },
          "Keep theirs",
        ),
      ],
    );

  return {
    title: pointID(id),
    trail: [
      h("a", { href: `#/${collection}`, dir: "auto" }, collectionName),
      h("a", { href: location.hash, "aria-current": "page", dir: "auto" }, pointID(id)),
    ],
    view,
    unsaved: () => {
      if (!edit || !changed(edit)) return undefined;
      return edit.index === undefined ? `${edit.after.title}\n\n${edit.after.metadata}` : edit.text;
    },
    close: () => {
      clearInterval(timer);
      open = false;
      edit = undefined;
    },
  };
}

/** The file that a document was imported from, or "". @param {Document} one */
const fileOf = ({ metadata: { _import } }) =>
  isObject(_import) && typeof _import.file === "string" ? _import.file : "";

/** @param {TextEdit} mine */
const originalOf = (mine) => mine.seen.find((s) => s.index === mine.index)?.content ?? "";

/** @param {Edit} mine */
const changed = (mine) =>
  mine.index === undefined ? print(mine.before) !== print(mine.after) : mine.text !== originalOf(mine);

/**
 * A button of a snippet. `name` is for screen readers, and says which snippet.
 * @param {string} name @param {string} label @param {() => void} onclick @param {(button: HTMLElement) => void} [made]
 */
const action = (name, label, onclick, made) =>
  h("button.plain", { key: label, type: "button", "aria-label": name, made, onclick }, label);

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
