// Lists the options of each call, and decides what happens to unknown options. Every call passes its options through an
// OptionCheck.
import { conditionNames } from "./conditions.js";
import { isObject, ownerOf } from "./documents.js";
import { isCondition, isForceOwner, isGuard, resemblesOwner, restricts } from "./restrictions.js";

/** @import { Owner } from "./index.js" */
/** @import { Warner } from "./documents.js" */

/**
 * What a client that isn't strict does with an unknown option: it throws, warns, says nothing, or lets the node judge.
 *
 * @typedef {"refuse" | "warn" | "ignore" | "send"} Verdict
 * @typedef {(name: string, value: unknown, owner?: Owner) => Verdict} Rule
 */

const common = ["timeout", "signal"];
const read = [...common, "consistency"];
const write = [...common, "wait"];
const presentation = ["order", "orderBy", "texts", "vectors", "partial", "onMissingShards"];
const paging = ["limit", "cursor"];
const counting = [...read, ...conditionNames, "owners"];
const ranking = ["ids", "limit", "minRelevance", "recency", "around", "now", "rerank", "neighbors"];
const appending = [...write, "vector", "vectors", "model", "split", "create"];
const upload = [...write, "owner", "forceOwner", "metadata", "expiresAt", "idPrefix"];
const settings = ["embedder", "analyzer", "metric", "dimension", "approximate", "alpha", "rerank", "quota"];
// These options don't affect which documents are selected, so a call that doesn't have them can ignore them. That lets
// a program pass the same options object to `list` and to another call.
const harmless = [...read, ...presentation];

/** @type {Rule} Sends an unknown option in the body, where the node refuses fields that it doesn't know. */
const leaveToNode = (_, value) => (value === null ? "ignore" : "send");

/** @type {Rule} */
function forRead(name, value, owner) {
  if (harmless.includes(name) || paging.includes(name) || excludesNothing(name, value, owner)) return "ignore";
  return isCondition(name) ? "refuse" : "warn";
}

/** @type {Rule} */
function forChange(name, value, owner) {
  const verdict = forRead(name, value, owner);
  return verdict === "warn" && isGuard(name) ? "refuse" : verdict;
}

/**
 * Like forChange, except that two options only cause a warning, because they aren't conditions in a write: `tags`,
 * which describe the document, and `ids` with a string value, which is a setting of the collection.
 *
 * @type {Rule}
 */
function forWrite(name, value, owner) {
  const describes = name === "tags" || (name === "ids" && typeof value === "string");
  return describes ? "warn" : forChange(name, value, owner);
}

/**
 * Leaves unknown settings for the node to check, but refuses conditions and misspellings of `owner` and `forceOwner`
 * at once. The node sees the settings only at the first write. Until then, reads could return other owners' documents.
 *
 * @type {Rule}
 */
function forSettings(name, value) {
  if (isForceOwner(name)) return "refuse";
  return forWrite(resemblesOwner(name) ? "owner" : name, value) === "refuse" ? "refuse" : "send";
}

/**
 * Refuses an unknown option that may be meant to restrict a deletion. Others only cause a warning, because existing
 * programs pass objects with descriptive fields, such as the `description` of a retention rule.
 *
 * @type {Rule}
 */
function allowLabels(name, value) {
  if (harmless.includes(name)) return "ignore";
  return restricts(name, value) || isCondition(name) ? "refuse" : "warn";
}

/** @type {Rule} */
const allowNone = (name) => (harmless.includes(name) ? "ignore" : "refuse");

/** @satisfies {Record<string, [known: string[], others: Rule]>} */
const calls = {
  Snipdb: [["endpoints", "token", "timeout", "fetch", "headers", "onRetry", "strict"], () => "ignore"],
  collections: [read, forRead],
  collection: [[...settings, "owner", "forceOwner", "ids", "createCollection"], forSettings],
  forOwner: [["forceOwner"], (name) => (isForceOwner(name) ? "refuse" : "warn")],
  create: [[...common, "revision", "absent"], forWrite],
  info: [common, forRead],
  configure: [[...common, "revision"], forWrite],
  reindex: [[...common, "revision"], forChange],
  reembed: [[...common, "revision", "dropFirst", "cancel", "confirm"], forChange],
  drop: [[...common, "revision"], forChange],
  put: [[...write, "new", "revision", "absent"], forWrite],
  append: [[...appending, "revision"], forWrite],
  "append with create": [[...appending, "metadata"], forWrite],
  putMany: [write, forWrite],
  putFile: [
    [...upload, "name", "idField", "titleField", "textFields", "vectorField", "ownerField", "dates", "decimals",
      "sync"],
    forWrite,
  ],
  putFolder: [[...upload, "skip", "noIgnore"], forWrite],
  batch: [write, forWrite],
  update: [[...write, "revision", "vectors"], forWrite],
  updateMany: [[...common, ...conditionNames, "metadata"], allowNone],
  delete: [[...common, ...conditionNames, "ids"], allowLabels],
  "delete by ids": [[...common, ...conditionNames, "ids"], forChange],
  get: [[...read, "vectors", "texts"], forRead],
  list: [[...counting, ...presentation, ...paging], forRead],
  page: [[...counting, ...presentation, ...paging], forRead],
  count: [counting, forRead],
  countBy: [[...counting, "limit"], forRead],
  usage: [read, forRead],
  usageByOwner: [read, forRead],
  changes: [[...read, "vectors", "cursor", "follow", "onCaughtUp", "maxWait"], forRead],
  search: [
    [...counting.filter((name) => name !== "owner"), ...ranking, "offset", "minSimilarity", "vector", "vectors", "mode",
      "syntax", "diversity", "groupBy", "alpha", "fusion", "typos", "understand", "partial", "highlight", "approximate",
      "exact"],
    leaveToNode,
  ],
  remember: [[...write, "replaces", "title", "tags", "metadata", "days", "keepPermanent", "id", "new"], leaveToNode],
  recall: [
    [...counting, ...ranking, "tags", "bySaved", "savedSince", "savedBefore", "history", "cursor", "allSnippets",
      "maxTextBytes", "understand"],
    leaveToNode,
  ],
  forget: [common, leaveToNode],
};

/** @typedef {keyof typeof calls} Call */

export class OptionCheck {
  #strict;
  #warner;

  /**
   * @param {boolean} strict every unknown option is refused
   * @param {Warner} warner
   */
  constructor(strict, warner) {
    this.#strict = strict;
    this.#warner = warner;
  }

  /**
   * Returns the options that a call is to use, or throws a TypeError. The ignored ones are left out, so that an option
   * such as `query` can't replace a part of the request.
   *
   * @template {object} Options
   * @param {Call} call
   * @param {Options | undefined} options
   * @param {Owner} [owner] of the collection
   * @returns {Options}
   */
  accepted(call, options, owner) {
    const [known, rule] = calls[call];
    /** @type {any} */
    const accepted = {};
    // Look up the known names too, because Object.keys misses inherited properties and the getters of a class.
    for (const name of new Set([...known, ...Object.keys(options ?? {})])) {
      const value = /** @type {any} */ (options)?.[name];
      if (value === undefined) continue;
      if (known.includes(name)) {
        accepted[name] = value;
        continue;
      }
      const isRedundant = name === "owner" && isSameOwner(value, owner);
      const verdict = this.#judge(call, name, isRedundant ? "ignore" : rule(name, value, owner));
      if (verdict === "send") accepted[name] = value;
      if (verdict !== "refuse") continue;
      const advice = name === "owner" ? "; for one owner's documents, use forOwner" : "";
      throw new TypeError(`snipdb: ${call} has no option "${name}"; it has ${known.join(", ")}${advice}`);
    }
    return accepted;
  }

  /**
   * Throws if a call that takes only one argument was given conditions in a second one, where they would be ignored.
   * The mistake is easy to make, because other calls take their options as the second argument.
   *
   * @param {Call} call
   * @param {unknown} argument
   */
  refuseMisplaced(call, argument) {
    const [, rule] = calls[call];
    for (const [name, value] of Object.entries(argument ?? {})) {
      if (value === undefined || this.#judge(call, name, rule(name, value)) !== "refuse") continue;
      throw new TypeError(`snipdb: ${call} takes one object, so "${name}" can't be in a second argument`);
    }
  }

  /**
   * Returns the final verdict on an unknown option, and shows its warning.
   *
   * @param {Call} call
   * @param {string} name
   * @param {Verdict} lenient
   */
  #judge(call, name, lenient) {
    if (this.#strict) return "refuse";
    if (lenient === "warn") {
      const advice = "To refuse unknown options, create the client with strict: true";
      this.#warner.warnOnce(`${call} has no option "${name}", and ignores it. ${advice}`);
    }
    return lenient;
  }
}

/**
 * Reports whether an option is safe to ignore because it wouldn't narrow the selection, such as `where: {}`.
 *
 * @param {string} name
 * @param {any} value
 * @param {Owner | undefined} owner of the collection
 */
export function excludesNothing(name, value, owner) {
  if (value === null || value === false) return true;
  if (name === "owner") return isSameOwner(value, owner);
  if (name === "owners") return Boolean(owner) && Array.isArray(value) && value.every((one) => isSameOwner(one, owner));
  if (name === "tags") return value.length === 0;
  if (name !== "where" && name !== "filter") return false;
  return value === "" || (value.constructor === Object && Object.keys(value).length === 0);
}

/**
 * @param {any} value
 * @param {Owner | undefined} owner
 */
const isSameOwner = (value, owner) =>
  (isObject(value) || Array.isArray(value)) && JSON.stringify(ownerOf(value)) === JSON.stringify(owner);
