// The requests and results of an agent's memory. The nodes have the rules.
import { filterOf, fromJSON, toJSON } from "./documents.js";
import { idOf, idsOf } from "./values.js";

/** @import { CallOptions, Facts, ReadOptions, RecallOptions, RememberOptions, Remembered } from "./index.js" */

/** @param {string | readonly string[] | undefined} tags */
const tagsOf = (tags) => (typeof tags === "string" ? [tags] : tags);

/** @param {Omit<RememberOptions<object>, keyof CallOptions | "wait">} options */
export function rememberBody({ replaces, tags, id, new: absent, ...others }) {
  return {
    replaces: replaces === undefined ? undefined : idsOf(replaces),
    tags: tagsOf(tags),
    id: id === undefined ? undefined : idOf(id),
    if_absent: absent,
    ...toJSON(others),
  };
}

/**
 * @param {Record<string, any>} json
 * @returns {Remembered<any>}
 */
export function rememberedOf({ similar = [], lost, ...json }) {
  const result = fromJSON({ replaced: [], inherited: {}, notes: [], ...json });
  return { ...result, similar: similar.map(fromJSON), lost: lost && fromJSON(lost) };
}

/** @param {Omit<RecallOptions<any>, keyof ReadOptions>} options */
export function recallBody({ where, tags, ids, recency, bySaved, ...others }) {
  return {
    by_saved: bySaved || undefined, // older nodes refuse the field, even if it is false
    filter: where && JSON.parse(filterOf(where)),
    tags: tagsOf(tags),
    ids: ids && idsOf(ids),
    recency: typeof recency === "number" ? `${recency}ms` : recency,
    ...toJSON(others),
  };
}

/**
 * @param {Record<string, any>} json
 * @returns {Facts<any>}
 */
export function factsOf({ facts, more, next_cursor: nextCursor, warning, unembedded = 0, corrections = [] }) {
  // Not enumerable, because the result is compared and copied as a list.
  const about = Object.entries({ more, nextCursor, warning, unembedded, corrections });
  return Object.defineProperties(facts.map(fromJSON), Object.fromEntries(about.map(([n, value]) => [n, { value }])));
}
