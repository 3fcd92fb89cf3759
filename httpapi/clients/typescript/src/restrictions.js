// Guesses from an unknown option's name whether it is meant to restrict a call. The MCP server has a copy of the word
// lists that `restricts` uses. Both copies are tested against ../../option-names.json.

/** @param {string[]} lines of alternatives, separated by spaces */
const anyOf = (...lines) => lines.join(" ").replaceAll(" ", "|");

// These stems match anywhere in an option's name, even if the name doesn't separate its words.
const stems = anyOf(
  "limit ^max count offset cursor keep retain retention skip amount quantity sample preserv protect",
  "dry preview simulat pretend whatif noop only rehears",
  "uuid ids$ identifier prefix except exclu includ without",
  "owne user tenant agent scope namespace",
  "filter where meta query match condition criteri predicate select revision contains pattern regex",
  "before after since until created updated modified older newer oldest newest latest expir cutoff timestamp",
  "earlier later between within recent stale",
);

// These match only as whole words, because they also occur inside harmless words, like "id" in "provider".
const words = anyOf(
  "n k max min top first last take most size cap num number page",
  "test testing trial fake mock check plan validate soft (no|not|dont|donot|never)delete",
  "id uid guid pk key doc document",
  "tag if unless not omit ignore search q",
  "time date age at from to start end range period window when ttl old asof",
  "second minute hour day week month year",
);

// These words don't suggest a restriction on their own. They are listed so that `words` are also recognized in
// compounds without separators, such as "batchsize" ("batch" + "size").
const fillers = anyOf("is per up prior ago run mode batch list row item record session memory");

const restrictingStem = new RegExp(stems, "i");
const restrictingWord = new RegExp(`^(${fillers})*(${words})s?((${words}|${fillers})s?)*$`, "i");
// Options such as `confirm`. Any value other than true means "don't really delete", and must not be ignored.
const consent = /^(confirm|permanent|hard|commit|execute|apply)/i;
// These names contain a restricting word, like "id" in "requestid", but are harmless: they describe the request, and
// don't select documents.
const aboutRequest = /^((request|trace|span|correlation)id|idempotencykey|useragent|max(retries|attempts))$/;

/**
 * Returns a word and all its variants with one letter left out. Two words that differ by one typo share a variant.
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
  // A name without letters may be an array index, if the caller has passed a list of ids as the options.
  if (!joined) return true;
  if (aboutRequest.test(joined)) return false;
  if (variants(joined).some((variant) => typos.has(variant))) return true;
  return restrictingStem.test(joined) || [joined, ...parts].some((word) => restrictingWord.test(word));
}

/** @param {string} name */
export const resemblesOwner = (name) => variants(name).some((variant) => variants("owner").includes(variant));

/**
 * Returns a function that tests whether a name is one of `names`. It ignores case and underscores, and tolerates two
 * swapped adjacent letters. It tolerates no other typos, because ordinary words would then match, such as "lower" for
 * "owner".
 *
 * @param {string[]} names
 */
function matcherOf(names) {
  const swaps = (/** @type {string} */ word) =>
    Array.from(word, (letter, i) => word.slice(0, i) + word.charAt(i + 1) + letter + word.slice(i + 2));
  const forms = new Set([...names, ...names.flatMap(swaps)]);
  return (/** @type {string} */ name) => forms.has(name.replaceAll("_", "").toLowerCase());
}

/** Matches the names of options that select documents in at least one read, in this client or in the HTTP API. */
export const isCondition = matcherOf([
  "ids", "tags", "where", "filter", "owner", "owners", "ownertype", "ownerid", "createdsince", "createdbefore",
  "updatedsince", "updatedbefore", "savedsince", "savedbefore",
]);

/** Matches the names of options that are meant to keep a write from being applied. A read can ignore them. */
export const isGuard = matcherOf(["revision", "dryrun"]);

/** Matches other spellings of forceOwner, such as force_owner. */
export const isForceOwner = matcherOf(["forceowner"]);
