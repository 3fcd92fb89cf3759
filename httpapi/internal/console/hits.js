// What a search found, and why.

import { documentKey, ownedBy, query } from "./api.js";
import { h } from "./draw.js";
import { metadataField, ownerField } from "./filter.js";
import { headline, isGenerated, linkFields, tagsOf } from "./facts.js";
import { ago, ahead, moment, nameClass, ownerName } from "./format.js";
import { formatOf, inline, isMarkdown, markdown } from "./markdown.js";
import { isObject } from "./metadata.js";
import { noText, payload, pointName } from "./points.js";
import { explanation, relevance } from "./scores.js";

/** @typedef {import("./api.js").Hit} Hit */

/** How many characters of a plain text are shown, rounded up to whole sentences. */
const shown = 360;
/** How many characters of Markdown are rendered, rounded up to whole blocks. */
const rendered = 600;
/** How many lines of source code are shown. */
const codeLines = 8;
/** The maximum number of tags shown. The same limit applies to the other metadata fields. */
const mostTags = 5;
/** Finds signs of Markdown: a heading, a list, a quote, a table, code, bold text or a link. */
const markup = /^(#{1,6}|[-*>]|\d+\.) \S|^\||`|\*\*\S|\]\(/m;

/**
 * The address of a document's page, or of a snippet there.
 * @param {string} collection
 * @param {{ id: string, owner?: import("./api.js").Owner, index?: number }} target
 */
export function address(collection, { id, owner, index }) {
  return `#/${collection}/${encodeURIComponent(id)}${query({ ...ownedBy(owner), snippet: index || undefined })}`;
}

/** The address of each collection's last search or listing. @type {Map<string, string>} */
export const lastSearches = new Map();

/**
 * The address that leads back from a document that is gone. A search for what is similar to that document would fail,
 * so it keeps only its filters.
 * @param {string} collection @param {string} id
 */
export function wayBack(collection, id) {
  const params = new URLSearchParams(lastSearches.get(collection)?.split("?")[1]);
  if (params.get("like") === id) for (const name of ["like", "owner_type", "owner_id", "snippet"]) params.delete(name);
  return `#/${collection}${query(Object.fromEntries(params))}`;
}

const entities = /** @type {Record<string, string>} */ ({
  "&lt;": "<",
  "&gt;": ">",
  "&amp;": "&",
  "&#34;": '"',
  "&#39;": "'",
});

/**
 * Splits the excerpts of the API, which are HTML with the found words in <em>, into plain and marked parts.
 * @param {Hit} hit
 */
export function excerpts(hit) {
  const html = (hit.highlights ?? [])
    .join(" ")
    .replace(/\n\s*\n/g, "\n")
    .replace(/…\s+…/g, "…")
    .replace(/…\s*\n/g, "… ");
  return html.split(/<\/?em>/).map((part, i) => ({
    text: part.replace(/&(?:lt|gt|amp|#34|#39);/g, (entity) => entities[entity] ?? entity),
    marked: i % 2 === 1,
  }));
}

/**
 * Returns a function that splits a text at the found words of a hit. These are at the odd indexes of its result.
 * @param {Hit} hit @returns {(text: string) => string[]}
 */
function wordSplitter(hit) {
  const words = new Set(excerpts(hit).flatMap((part) => (part.marked && part.text ? [part.text] : [])));
  if (words.size === 0) return (text) => [text];
  const patterns = [...words]
    .sort((a, b) => b.length - a.length)
    .map(
      (word) =>
        (/^\p{Ll}/u.test(word) ? "(?<![\\p{Ll}\\p{Lu}])" : "") +
        RegExp.escape(word) +
        (/[\p{Ll}\p{Lu}]$/u.test(word) ? "(?!\\p{Ll})" : ""),
    );
  const pattern = new RegExp(`(${patterns.join("|")})`, "u");
  return (text) => text.split(pattern);
}

/**
 * Separates the text of a hit from the path of headings with which the importer begins it. In a PDF file, that is the
 * page.
 * @param {Hit} hit
 */
function read({ content, metadata }) {
  const format = formatOf(metadata);
  const [first = "", path = ""] = (format !== undefined && /^#{1,6} +(\S.*)\n\n(?=[^])/.exec(content)) || [];
  const page = format === "pdf" ? /^Page (\d+)$/.exec(path)?.[1] : undefined;
  return { page, headings: path && !page ? path.split(" > ") : [], text: content.slice(first.length) };
}

/**
 * Returns the pieces around the one with the most different found words, up to a total weight, the index of the first
 * of them, and whether others come before and after them.
 * @template T
 * @param {T[]} pieces @param {(piece: T) => string[]} split @param {(piece: T) => number} weight @param {number} limit
 */
function around(pieces, split, weight, limit) {
  const words = (/** @type {T} */ piece) => split(piece).flatMap((part, i) => (i % 2 === 1 ? part.toLowerCase() : []));
  const found = pieces.map((piece) => new Set(words(piece)).size);
  let start = Math.max(0, found.indexOf(Math.max(...found)));
  let [end, size] = [start, 0];
  while (end < pieces.length && size < limit) size += weight(pieces[end++]);
  while (start > 0 && size + weight(pieces[start - 1]) <= limit) size += weight(pieces[--start]);
  return { kept: pieces.slice(start, end), start, before: start > 0, after: end < pieces.length };
}

const gap = () => h("p.quiet", null, "…");

/** @typedef {(text: string) => string[]} Split */
/**
 * The part of a snippet that is shown, and how many lines come before it. The file may have another number of lines
 * there, because the importer evens out the gaps between blocks, and repeats the head of a table or of code.
 * @typedef {{ element: import("./draw.js").Child, linesBefore: number, isExact: boolean }} Passage
 */

/** @param {Split} split @returns {import("./markdown.js").Show} */
const marking = (split) => (text) => split(text).map((part, i) => (i % 2 === 1 ? h("mark", null, part) : part));

/** Renders the best blocks of Markdown. @param {string} text @param {Split} split @returns {Passage} */
function markdownPassage(text, split) {
  const { kept, before, after } = around(
    markdown(text, marking(split)),
    (block) => split(block.source),
    (block) => block.source.length,
    rendered,
  );
  const element = h("div.markdown", null, before && gap(), kept.map((block) => block.element), after && gap());
  return { element, linesBefore: kept[0]?.linesBefore ?? 0, isExact: !before };
}

/**
 * Renders the best lines of source code, with their numbers if the first is known.
 * @param {string} code @param {Split} split @param {number | undefined} first @returns {Passage}
 */
function codePassage(code, split, first) {
  const lines = code.split("\n").map((text, i) => ({ text, number: first && first + i }));
  const { kept, start, before, after } = around(lines, (line) => split(line.text), () => 1, codeLines);
  const rows = kept.map(({ text, number }) => h("span", { "data-line": number }, marking(split)(text), "\n"));
  const element = h("div.markdown", null, before && gap(), h("pre", null, h("code", null, rows)), after && gap());
  return { element, linesBefore: start, isExact: !before || first !== undefined };
}

/** Renders the best sentences of a plain text. @param {string} text @param {Split} split @returns {Passage} */
function plainPassage(text, split) {
  // A long line that is followed by lower case is wrapped prose. A text without sentences is cut between words.
  const prose = text.replace(/(?<=.{60})\n(?=\p{Ll})/gu, " ");
  const sentences = prose.match(/[^]{1,200}?(?:[.!?]\s|[\n。]|$)|[^]{1,200}\s|[^]{1,200}/gu) ?? [];
  const { kept, start, before, after } = around(sentences, split, (sentence) => sentence.length, shown);
  const [, emptyLines = "", rest = ""] = /^(\s*\n)?([^]*)/.exec(kept.join("")) ?? [];
  const skipped = text.slice(0, sentences.slice(0, start).join("").length + emptyLines.length);
  const words = marking(split)(rest.replace(/\n\s*\n/g, "\n").trimEnd());
  const element = h("p.text", { dir: "auto" }, before && "… ", words, after && " …");
  return { element, linesBefore: skipped.split("\n").length - 1, isExact: !/\n\n|^(\||```|~~~)/m.test(skipped) };
}

/** @param {Hit} hit @param {string} text @param {Split} split */
function passage(hit, text, split) {
  const [, , code] = (hit.metadata?.format === "code" && /^(`{3,})\w*\n([^]*)\n\1$/.exec(text)) || [];
  if (code) {
    // Two parts of a definition may share a snippet. The number of empty lines between them is unknown.
    const joined = code.replace(/\n`{3,}\n+`{3,}\w*\n/g, "\n\n");
    return codePassage(joined, split, joined === code ? hit.line : undefined);
  }
  // One block of a very long snippet may be longer than the page.
  const isRendered = isMarkdown(hit.metadata) && text.length <= 8 * rendered && markup.test(text);
  return isRendered ? markdownPassage(text, split) : plainPassage(text, split);
}

/**
 * Where the passage of a hit is: its file, its line or page, and its headings.
 * @param {Hit} hit @param {Split} split @param {Passage} passage
 */
function place(hit, split, { linesBefore, isExact }) {
  const { page = hit.page, headings } = read(hit);
  const name = hit.title || hit.id;
  const { id, file } = hit;
  const showsID = id !== name && !(file && id.includes(file));
  const source = [file !== name && file, showsID && `id ${id}`];
  const line = hit.line && `${isExact ? "" : "near "}line ${hit.line + linesBefore}`;
  const where = [...source, line, page && `page ${page}`].filter(Boolean);
  const path = beginning(headings.slice(headings[0] === hit.title ? 1 : 0).join(" › "));
  return (
    (where.length > 0 || path !== "") &&
    h(
      "p.place",
      null,
      where.length > 0 && h("bdi", null, where.join(", ")),
      where.length > 0 && path !== "" && " · ",
      h("bdi", null, isMarkdown(hit.metadata) ? inline(path, marking(split)) : marking(split)(path)),
    )
  );
}

/**
 * Caches the texts of hits, because the page is drawn again with every key and every poll of the cluster's status.
 * @type {WeakMap<Hit, import("./draw.js").Child[]>}
 */
const texts = new WeakMap();

/** @param {Hit} hit @param {boolean} isNamedByHeadings */
function textOf(hit, isNamedByHeadings) {
  if (!texts.has(hit)) {
    const split = wordSplitter(hit);
    const best = passage(hit, read(hit).text, split);
    texts.set(hit, [place(hit, split, best), best.element]);
  }
  const [where, text] = texts.get(hit) ?? [];
  return [!isNamedByHeadings && where, text];
}

/** @param {string} text */
export function beginning(text) {
  text = text.replace(/\n\s*\n/g, "\n");
  if (text.length <= shown) return text;
  return `${text.slice(0, shown).replace(/\s+\S*$/, "")} …`;
}

/**
 * Whether a hit has no title and only a generated id, as is usual for a fact or a point.
 * @param {Hit} hit
 */
const isNameless = (hit) => !hit.title && isGenerated(hit.id);

/**
 * The heading of a hit, and whether that is its whole text. A nameless hit is named by its text if that fits into a
 * line, or else by the heading with which its text begins. Without either, its name is empty.
 * @param {Hit} hit
 */
function nameOf(hit) {
  const text = hit.content.trim();
  if (!isNameless(hit)) return { name: hit.title || hit.id, isText: text === hit.title };
  if (headline(text) === text && !isMarkdown(hit.metadata)) return { name: text || hit.id, isText: true };
  return { name: headline(read(hit).headings.join(" › ")), isText: false };
}

/**
 * Says that a document is a former version, with a link to its successor, and when it returns or expires.
 * @param {string} collection @param {Hit | import("./api.js").Document} one @param {import("./facts.js").Facts} facts
 */
export function lifetime(collection, one, facts) {
  const { replaced_by: successor, returns_at: returns } = facts.get(documentKey(one)) ?? {};
  const href = successor && address(collection, { id: successor, owner: one.owner });
  /** @param {string} verb @param {string} time */
  const when = (verb, time) => h("time.state", { datetime: time, title: moment(time) }, `${verb} ${ahead(time)}`);
  return (
    (href || one.expires_at) &&
    h(
      "span.states",
      null,
      href && h("a.state", { href, title: "Show what has replaced it" }, "Former version"),
      returns && when("Returns", returns),
      one.expires_at && when("Expires", one.expires_at),
    )
  );
}

/**
 * What the list of hits needs of its page. `explained` has the open explanations by the position of their hit, and
 * `similar` returns the address of "More like this".
 * @typedef {{
 *   narrow: (field: string, value: string) => void, explained: Map<number, Hit | string>,
 *   explain: (position: number) => void, similar: (hit: Hit) => string, isPoint: (id: string) => boolean,
 * }} Controls
 */

/** @param {string} collection @param {Hit[]} hits @param {Controls} controls */
export function list(collection, hits, { narrow, explained, explain, similar, isPoint }) {
  /** @param {Hit} hit @param {number} position */
  function item(hit, position) {
    const reasons = explained.get(position);
    const key = `${documentKey(hit)}/${hit.index}`;
    const point = !hit.title && isPoint(hit.id);
    const { name, isText } = point ? { name: pointName(hit.id), isText: false } : nameOf(hit);
    const href = address(collection, hit);
    const label = !point && (isText || isNameless(hit)) ? marking(wordSplitter(hit))(name) : name;
    return h(
      "li",
      { key },
      h(
        "div",
        null,
        lifetime(collection, hit, new Map()),
        name && h("h3", { dir: "auto", class: isText ? "" : nameClass(hit) }, h("a.hit", { href }, label)),
        point && hit.content === noText ? payload(hit) : !isText && textOf(hit, !point && isNameless(hit)),
        tags(hit, narrow),
      ),
      h(
        "div.why",
        null,
        relevance(hit, reasons !== undefined, () => explain(position)),
        h("p", null, h("a", { href: similar(hit) }, "More like this"), !name && [" · ", h("a.hit", { href }, "Open")]),
      ),
      reasons && explanation(reasons),
    );
  }
  return h("ol.hits", null, hits.map(item));
}

/**
 * The owner and the metadata, which can be clicked to see only such documents.
 * @param {Hit} hit
 * @param {(field: string, value: string) => void} narrow
 */
function tags(hit, narrow) {
  const { owner, metadata } = hit;
  const hidden = [...linkFields, "tags"];
  const simple = Object.entries(metadata ?? {}).flatMap(([name, value]) => {
    const isSimple = value !== null && !isObject(value) && !Array.isArray(value);
    if (!isSimple || hidden.includes(name) || value === hit.content) return [];
    const text = typeof value === "string" ? value : JSON.stringify(value);
    return text.length <= 40 ? [tagButton(metadataField(name), text, `${name}: ${text}`, narrow)] : [];
  });
  if (owner) simple.unshift(tagButton(ownerField, ownerName(owner), `owner: ${ownerName(owner)}`, narrow));
  const buttons = [...tagButtons(hit, narrow), ...simple.slice(0, mostTags)];
  const time = times(hit);
  return (buttons.length > 0 || time) && h("div.tags", null, buttons, time);
}

/**
 * When a hit's document was created, which is when a chat took place, and its last change if that reads differently.
 * An imported file with a title has only a date of its own, because the time of an upload says little about its text.
 * @param {Hit} hit
 */
function times({ title, file, created_at: created, updated_at: updated }) {
  if (!created || !updated || (title && file && ago(created) === ago(updated))) return false;
  const text = ago(created) === ago(updated) ? ago(created) : `Created ${ago(created)} · changed ${ago(updated)}`;
  return h("small", { title: `Created ${moment(created)}` }, text);
}

/** @param {Hit | import("./api.js").Document} one @param {(field: string, value: string) => void} narrow */
export const tagButtons = (one, narrow) =>
  [...new Set(tagsOf(one))].slice(0, mostTags).map((tag) => tagButton("tags", tag, headline(tag), narrow));

/**
 * @param {string} field @param {string} value @param {string} label
 * @param {(field: string, value: string) => void} narrow
 */
const tagButton = (field, value, label, narrow) =>
  h(
    "button.tag",
    {
      key: `${field}: ${value}`,
      type: "button",
      title: `Only documents with ${field}: ${value}`,
      onclick: () => narrow(field, value),
    },
    label,
  );
