// The rules of .gitignore files, as `snipctl import` applies them. See gitignore(5). Paths have slashes.
//
// The TypeScript client and the console share this file, so it imports nothing and reads no files. Edit it in
// clients/typescript/src, from where build.sh copies it to the console.

/**
 * @typedef {object} Rule
 * @property {string} folder
 * @property {RegExp} pattern for the path below the folder
 * @property {boolean} negated
 * @property {boolean} foldersOnly
 */

/** The size of the largest file with rules that is read. */
export const maxRulesBytes = 1 << 20;

// One part of a pattern: ** as a folder's name, stars, a set of characters, an escaped character, or any other.
const parts = /(?<![^/])\*{2,}(?:\/|$)|\*+|\[(?:[!^]|(?![!^]))(?:\\.|[^\\])(?:\\.|[^\]\\])*\]|\\.|./gsu;
// One member of a set: a character or a range.
const members = /\\?(.)(?:-\\?(.))?/gsu;

/**
 * Returns the rules of a file in a folder. Like git, it goes on without a pattern that is malformed.
 *
 * @param {string} folder
 * @param {Uint8Array} content
 * @returns {Rule[]}
 */
export function parseRules(folder, content) {
  return decode(content).split(/[\r\n]/).flatMap((line) => {
    const text = line.replace(/(?<!\\) +$/, "");
    if (text === "" || text.startsWith("#")) return [];
    const glob = text.replace(/^!|\/$/g, "");
    const anchored = glob.includes("/") ? glob.replace(/^\//, "") : `**/${glob}`;
    try {
      const pattern = new RegExp(`^${anchored.replace(parts, translate)}$`, "su");
      return [{ folder, pattern, negated: text.startsWith("!"), foldersOnly: text.endsWith("/") }];
    } catch {
      return [];
    }
  });
}

/**
 * Tells whether the last rule that matches a file or a folder leaves it out.
 *
 * @param {Rule[]} rules
 * @param {string} path
 * @param {boolean} isFolder
 */
export function isIgnored(rules, path, isFolder) {
  const matching = rules.filter(
    ({ folder, pattern, foldersOnly }) => (isFolder || !foldersOnly) && pattern.test(path.slice(folder.length + 1)),
  );
  return matching.at(-1)?.negated === false;
}

/**
 * Decodes the usual encoding of old files from Windows.
 *
 * @param {Uint8Array} bytes
 */
export const fromWindows1252 = (bytes) => new TextDecoder("windows-1252").decode(bytes);

/** @param {Uint8Array} content */
function decode(content) {
  const isUTF16 = content[0] === 0xff && content[1] === 0xfe; // as PowerShell writes it
  const text = new TextDecoder(isUTF16 ? "utf-16le" : "utf-8").decode(content);
  // A file that has valid UTF-8 beside the invalid bytes is only damaged.
  const isWindows1252 = text.includes("\ufffd") && /^[\p{ASCII}\ufffd]*$/u.test(text);
  return isWindows1252 ? fromWindows1252(content) : text;
}

/**
 * Returns the regular expression for one part of a pattern.
 *
 * @param {string} part
 * @param {number} offset
 * @param {string} glob
 */
function translate(part, offset, glob) {
  if (part === "?") return "[^/]";
  if (part.startsWith("*")) {
    if (part.endsWith("/")) return "(?:.*/)?";
    const isAllInside = part.length > 1 && `/${glob}`.slice(offset) === `/${part}`; // the whole last name
    return isAllInside ? ".+" : "[^/]*";
  }
  if (part === "[" || part === "\\") return "(?!)"; // for git, an open set or escape matches nothing
  if (!part.startsWith("[")) return literal(part.replace(/^\\/, ""));
  const negated = /^\[[!^]/.test(part);
  const set = part.slice(negated ? 2 : 1, -1).replace(
    members, (_, first, last) => (last ? `${literal(first)}-${literal(last)}` : literal(first)),
  );
  return `(?!/)[${negated ? "^" : ""}${set}]`;
}

/** @param {string} character */
const literal = (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`;
