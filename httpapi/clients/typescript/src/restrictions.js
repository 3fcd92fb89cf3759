// The MCP server has the same lists for `restricts`, and ../../option-names.json tests both.

/** @param {string[]} lines of alternatives, separated by spaces */
const anyOf = (...lines) => lines.join(" ").replaceAll(" ", "|");

// These match anywhere in a name, so that it needs no separators.
const stems = anyOf(
  "limit ^max count offset cursor keep retain retention skip amount quantity sample preserv protect",
  "dry preview simulat pretend whatif noop only rehears",
  "uuid ids$ identifier prefix except exclu includ without",
  "owne user tenant agent scope namespace",
  "filter where meta query match condition criteri predicate select revision contains pattern regex",
  "before after since until created updated modified older newer oldest newest latest expir cutoff timestamp",
  "earlier later between within recent stale",
);

// These match whole words, because they are also parts of harmless ones, as "id" is of "provider".
const words = anyOf(
  "n k max min top first last take most size cap num number page",
  "test testing trial fake mock check plan validate soft (no|not|dont|donot|never)delete",
  "id uid guid pk key doc document",
  "tag if unless not omit ignore search q",
  "time date age at from to start end range period window when ttl old asof",
  "second minute hour day week month year",
);

// These say nothing alone, but join those words in a name without separators, such as "batchsize".
const fillers = anyOf("is per up prior ago run mode batch list row item record session memory");

const restrictingStem = new RegExp(stems, "i");
const restrictingWord = new RegExp(`^(${fillers})*(${words})s?((${words}|${fillers})s?)*$`, "i");
// A switch that asks for the deletion if it is true, and forbids it otherwise.
const consent = /^(confirm|permanent|hard|commit|execute|apply)/i;
// These have a restricting word, but describe the request and not its documents.
const aboutRequest = /^((request|trace|span|correlation)id|idempotencykey|useragent|max(retries|attempts))$/;

/**
 * Returns a word, and its forms with one letter left out. A word and a typo of it have one of these in common.
 *
 * @param {string} word
 */
const variants = (word) => [word, ...Array.from(word, (_, i) => word.slice(0, i) + word.slice(i + 1))];
const typos = new Set(["where", "filter", "owner", "limit", "dryrun"].flatMap(variants));

/**
 * Reports whether an unknown option may be meant to restrict a deletion: its name speaks of a limit, a dry run, ids,
 * an owner, a filter or a time.
 *
 * @param {string} name
 * @param {unknown} value
 */
export function restricts(name, value) {
  if (consent.test(name) && value !== true) return true;
  const parts = name.match(/[A-Z]?[a-z]+|[A-Z]+s?/g) ?? [];
  const joined = parts.join("").toLowerCase();
  if (!joined) return true; // nothing shows that it is harmless: it may be an index in a list of ids
  if (aboutRequest.test(joined)) return false;
  if (variants(joined).some((variant) => typos.has(variant))) return true;
  return restrictingStem.test(joined) || [joined, ...parts].some((word) => restrictingWord.test(word));
}

/** @param {string} name */
export const resemblesOwner = (name) => variants(name).some((variant) => variants("owner").includes(variant));

/**
 * Returns a test for some names, in any case, with or without underscores, or with two adjacent letters swapped. Other
 * typos would also match ordinary words, such as "lower" for "owner".
 *
 * @param {string[]} names
 */
function matcherOf(names) {
  const swaps = (/** @type {string} */ word) =>
    Array.from(word, (letter, i) => word.slice(0, i) + word.charAt(i + 1) + letter + word.slice(i + 2));
  const forms = new Set([...names, ...names.flatMap(swaps)]);
  return (/** @type {string} */ name) => forms.has(name.replaceAll("_", "").toLowerCase());
}

/** Matches the conditions that some read obeys, in the client or in the HTTP API. */
export const isCondition = matcherOf([
  "ids", "tags", "where", "filter", "owner", "owners", "ownertype", "ownerid", "createdsince", "createdbefore",
  "updatedsince", "updatedbefore", "savedsince", "savedbefore",
]);

/** Matches the options that would hold a write back, but mean nothing to a read. */
export const isGuard = matcherOf(["revision", "dryrun"]);
