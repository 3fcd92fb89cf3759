// What a change does besides the obvious, as sentences that the user confirms before the console makes the change.
//
// The node is asked anew each time, because the page may have been open for long.

import { ask, at, documentKey, Failure, ownedBy, query } from "./api.js";
import { hasOwnVectors, loadSettings } from "./collections.js";
import { headline, isFact, loadFacts, loadFormerVersions } from "./facts.js";

/** @typedef {import("./api.js").Document} Document */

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
  const effects = [];
  if (fact?.replaced_by) {
    effects.push("This former version becomes current at once, beside the fact that has replaced it.");
    if (fact.expires_at) effects.push("If it expires with that fact, it gets its own lifetime back.");
  }
  if (fact?.verbatim) {
    effects.push(
      "An agent has remembered this fact. With a changed text, it counts as your own document: " +
        "if a newer fact replaces it and is then forgotten or expires, this text is current again.",
    );
    if (fact.snippet_count > 1) effects.push("While it has several snippets, no fact can replace it.");
  }
  return effects;
}

/**
 * The effects of forgetting a fact on its other versions.
 * @param {string} collection @param {Document} doc @returns {Promise<string[]>}
 */
export async function ofDeleting(collection, doc) {
  if (!isFact(doc)) return [];
  const own = (await loadFacts(collection, [doc])).get(documentKey(doc));
  if (own?.replaced_by && !own.waits) return ["Only this former version is deleted. The other versions stay."];
  return (await loadFormerVersions(collection, doc)).map((fact) =>
    fact.waits || !fact.verbatim
      ? `“${headline(fact.text)}” becomes current at once.`
      : `Its former version “${headline(fact.text)}” is deleted too, with all older ones.`,
  );
}
