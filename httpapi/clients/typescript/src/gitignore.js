// The rules of .gitignore files, as `snipctl import` applies them. See gitignore(5). Paths are absolute, with slashes.

/**
 * @typedef {object} Rule
 * @property {string} folder
 * @property {RegExp} pattern for the path below the folder
 * @property {boolean} negated
 * @property {boolean} foldersOnly
 */

const maxBytes = 1 << 20; // of a file with rules

// One part of a pattern: ** as a folder's name, stars, a set of characters, an escaped character, or any other.
const parts = /(?<![^/])\*\*(?:\/|$)|\*+|\[[!^]?\]?[^\]]*\]|\\.|./g;

/**
 * Returns the rules that a folder inherits from the repository that it is in.
 *
 * @param {any} fs node:fs/promises
 * @param {string} folder
 * @returns {Promise<Rule[]>}
 */
export async function rulesAbove(fs, folder) {
  /** @type {Rule[]} */
  let rules = [];
  for (let at = folder; ; at = at.slice(0, at.lastIndexOf("/"))) {
    if (at !== folder) rules = (await readRules(fs, at)).concat(rules);
    if (await fs.lstat(`${at}/.git`).catch(() => false)) {
      return (await readRules(fs, at, ".git/info/exclude")).concat(rules);
    }
    if (!at.includes("/")) return [];
  }
}

/**
 * Returns the rules of a file. Like git, it goes on without a file or a pattern that can't be read.
 *
 * @param {any} fs node:fs/promises
 * @param {string} folder
 * @returns {Promise<Rule[]>}
 */
export async function readRules(fs, folder, name = ".gitignore") {
  const path = `${folder}/${name}`;
  const info = await fs.stat(path).catch(() => undefined);
  if (!info?.isFile() || info.size > maxBytes) return [];
  const lines = new TextDecoder().decode(await fs.readFile(path).catch(() => undefined)).split(/\r?\n/);
  return lines.flatMap((line) => {
    const text = line.replace(/(?<!\\) +$/, "");
    if (text === "" || text.startsWith("#")) return [];
    const glob = text.replace(/^!|\/$/g, "");
    const anchored = glob.includes("/") ? glob.replace(/^\//, "") : `**/${glob}`;
    try {
      const pattern = new RegExp(`^${anchored.replace(parts, translate)}$`, "s");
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
 * @param {string} part
 * @param {number} offset
 * @param {string} glob
 */
function translate(part, offset, glob) {
  if (part === "**/") return "(?:.*/)?";
  if (part === "?") return "[^/]";
  if (part.startsWith("*")) return glob.slice(Math.max(offset - 1, 0)) === "/**" ? ".+" : "[^/]*";
  if (part.startsWith("[") && part.length > 1) {
    return `(?!/)${part.replace(/^\[!/, "[^").replace(/^(\[\^?)\]/, "$1\\]")}`; // a first ] doesn't end the set
  }
  return part.slice(-1).replace(/\W/, "\\$&");
}
