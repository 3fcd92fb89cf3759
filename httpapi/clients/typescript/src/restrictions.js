// The MCP server has the same lists, and ../../option-names.json tests both.

/** @param {string[]} lines of alternatives, separated by spaces */
const anyOf = (...lines) => lines.join(" ").replaceAll(" ", "|");

// These match anywhere in a name, so that it needs no separators.
const stems = anyOf(
  "limit ^max count offset cursor keep retain retention skip",
  "dry preview simulat pretend whatif noop only",
  "uuid identifier prefix except exclu includ",
  "owne user tenant agent scope namespace",
  "filter where meta query match condition criteri predicate select revision",
  "before after since until created updated modified older newer oldest newest latest expir cutoff timestamp",
);

// These match whole words, because they are also parts of harmless ones, as "id" is of "provider".
const words = anyOf(
  "n k max min top topk first last take most size cap num number",
  "test(run|mode)? check plan validate",
  "(doc|document|memory)?id(list)? key doc document",
  "tag if unless",
  "(start|end|from|to|date|min)?(time|date|age)(range)? at from to start end range period when ttl",
  "second minute hour day week month year",
);

const restrictingStem = new RegExp(stems, "i");
const restrictingWord = new RegExp(`^(${words})s?$`, "i");
// A switch that asks for the deletion if it is true, and forbids it otherwise.
const consent = /^(confirm|permanent|hard|commit|execute|apply)/i;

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
  const joined = parts.join("");
  return restrictingStem.test(joined) || [joined, ...parts].some((word) => restrictingWord.test(word));
}
