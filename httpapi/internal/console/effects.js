// What a change does besides the obvious, as sentences that the user confirms before the console makes the change.
//
// The node is asked anew each time, because the page or the question may have been open for long.

import { ask, at, documentKey, Failure, ownedBy, query } from "./api.js";
import { hasOwnVectors, loadSettings } from "./collections.js";
import { confirm } from "./dialog.js";
import { headline, loadFacts, recall } from "./facts.js";

/** @typedef {import("./api.js").Document} Document */
/** @typedef {{ title: string, what?: import("./draw.js").Child, yes: string }} Question */

/** How many of the versions that a deletion erases are named, and how many of those that it brings back. */
const mostNamed = 5;

/**
 * Asks until the user has confirmed the effects that a change has now, and returns them. It returns undefined if the
 * user cancels, or has left before a question. The first question is skipped only if the effects are `accepted`.
 * @param {Question} question @param {() => Promise<string[]>} read
 * @param {{ isWanted: () => boolean, accepted?: string[] }} options
 */
export async function confirmAll({ title, what, yes }, read, { isWanted, accepted }) {
  for (let isRepeated = false; ; isRepeated = true) {
    const all = await read();
    // A missing effect is news too, such as a fact that no longer returns, unless the change has none left at all.
    if (accepted && (all.length === 0 || all.join() === accepted.join())) return all;
    const paragraphs = [isRepeated ? "The effects have changed, so nothing was done yet." : "", what, ...all];
    const text = paragraphs.filter(Boolean).map((paragraph, i) => [i > 0 && "\n\n", paragraph]);
    if (!isWanted() || !(await confirm(title, text, yes))) return undefined;
    accepted = all;
  }
}

/**
 * The effects of saving a snippet's text.
 * @param {string} collection @param {Document} doc @param {number} index -1 for a new snippet
 * @returns {Promise<string[]>}
 */
export async function ofSaving(collection, doc, index) {
  try {
    return (await Promise.all([onVector(collection, doc, index), onFact(collection, doc)])).flat();
  } catch (error) {
    // Somebody has deleted the snippet. The write fails too, and the page then says what has happened.
    if (error instanceof Failure && error.status === 404) return [];
    throw error;
  }
}

/** @param {string} collection @param {Document} doc @param {number} index @returns {Promise<string[]>} */
async function onVector(collection, doc, index) {
  const settings = await loadSettings(collection);
  const unfound = "Searches by vector don't find this text until your program sends one.";
  if (index < 0) return hasOwnVectors(settings) ? [`The new snippet has no vector. ${unfound}`] : [];
  // Only a response with the vector says who has made it.
  const parameters = { ...ownedBy(doc.owner), with_embeddings: "true" };
  /** @type {import("./api.js").Snippet} */
  const snippet = await ask(at(collection, "docs", doc.id, "snippets", index) + query(parameters));
  if (!snippet.embedded) return [];
  if (!settings.embedder) return [`Saving drops the snippet's vector, and the console can't make another. ${unfound}`];
  if (snippet.embedded_by === "embedder") return [];
  return [`Saving drops the vector that your program has sent. The embedder ${settings.embedder} makes another.`];
}

/**
 * The effects of any change of a document's text on its place among the versions of a fact.
 * @param {string} collection @param {Document} doc @returns {Promise<string[]>}
 */
export async function onFact(collection, doc) {
  const fact = (await loadFacts(collection, [doc])).get(documentKey(doc));
  if (!fact?.replaced_by) return [];
  return ["This former version becomes current at once, beside the fact that has replaced it."];
}

/**
 * The effects of forgetting a fact on its other versions, and the ids of the versions that become current.
 * @param {string} collection @param {Document} doc @returns {Promise<{ all: string[], kept: string[] }>}
 */
export async function ofDeleting(collection, doc) {
  const { id, owner } = doc;
  /** @type {{ former_versions?: number, former_version_ids?: string[], kept?: string[] }} */
  const preview = await ask(at(collection, "forget"), { method: "POST", json: { ids: [id], owner, dry_run: true } });
  const { former_versions: deleted = 0, former_version_ids: deletedIDs = [], kept = [] } = preview;
  const [keptIDs, erasedIDs] = [kept.slice(0, mostNamed), deletedIDs.slice(0, mostNamed)];
  const ids = [...keptIDs, ...erasedIDs];
  if (ids.length === 0) return { all: ["No other version is deleted, and none becomes current."], kept };
  const facts = await recall(collection, { ids, owner, history: true });
  const named = (/** @type {string} */ one) => {
    const fact = facts.find((other) => documentKey(other) === documentKey({ id: one, owner }));
    return `“${headline(fact?.text ?? "") || one}”`;
  };
  const all = [
    ...keptIDs.map((one) => `${named(one)} becomes current at once.`),
    ...(kept.length > mostNamed ? [`In all, ${kept.length} versions become current.`] : []),
    ...erasedIDs.map((one) => `Its former version ${named(one)} is deleted too.`),
    ...(deleted > mostNamed ? [`In all, ${deleted} former versions are deleted.`] : []),
  ];
  return { all, kept };
}
