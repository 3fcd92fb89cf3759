// Shows a search request as curl, Python and TypeScript, to be copied into a program.

import { access, at } from "./api.js";
import { h } from "./draw.js";
import { isObject } from "./metadata.js";

/** @typedef {import("./api.js").SearchRequest} SearchRequest */

/** The base URL of the node, with the path that a proxy may have given it. */
const endpoint = () => new URL(".", location.href).href.replace(/\/$/, "");

/** The token itself is never shown. The examples take it from this environment variable. */
const tokenVariable = "SNIPDB_TOKEN";

/** @param {string} text */
const shellWord = (text) => `'${text.replaceAll("'", "'\\''")}'`;

/** @param {string} collection @param {SearchRequest} request */
function curl(collection, request) {
  return [
    `curl ${shellWord(`${endpoint()}/${at(collection, "search")}`)}`,
    access.token && `-H "Authorization: Bearer $${tokenVariable}"`,
    "-H 'Content-Type: application/json'",
    `-d ${shellWord(JSON.stringify(request))}`,
  ]
    .filter(Boolean)
    .join(" \\\n  ");
}

/**
 * Writes a JSON value on one line. `yes` and `no` are the language's booleans.
 * @param {unknown} value @returns {string}
 */
function literal(value, yes = "true", no = "false") {
  if (typeof value === "boolean") return value ? yes : no;
  if (Array.isArray(value)) return `[${value.map((each) => literal(each, yes, no)).join(", ")}]`;
  if (!isObject(value)) return JSON.stringify(value);
  const fields = Object.entries(value).map(([name, each]) => `${literal(name)}: ${literal(each, yes, no)}`);
  return `{${fields.join(", ")}}`;
}

/**
 * The request's fields as the clients take them: `filter` is called `where`, and an owner is a pair.
 * @param {SearchRequest} request
 */
function clientOptions({ filter, owners, like, ...rest }) {
  const pair = (/** @type {import("./api.js").Owner} */ owner) => [owner.type, owner.id];
  const example = like && { id: like.id, ...(like.owner && { owner: pair(like.owner) }), index: like.index };
  const all = { like: example, ...rest, where: filter, owners: owners?.map(pair) };
  return Object.entries(all).filter(([, value]) => value !== undefined);
}

/** @param {string} collection @param {SearchRequest} request */
function python(collection, { text, ...rest }) {
  const options = clientOptions(rest).map(([name, value]) => `${name}=${literal(value, "True", "False")}`);
  const token = access.token && `, token=os.environ["${tokenVariable}"]`;
  return [
    `${token && "import os\n"}import snipdb\n`,
    `db = snipdb.Client([${literal(endpoint())}]${token})`,
    `hits = db.collection(${literal(collection)}).search(`,
    ...(text === undefined ? options : [literal(text), ...options]).map((line) => `    ${line},`),
    ")",
  ].join("\n");
}

/** @param {string} collection @param {SearchRequest} request */
function typeScript(collection, { text, ...rest }) {
  /** @param {string} name */
  const camelCase = (name) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
  const first = text === undefined ? "" : `${literal(text)}, `;
  const token = access.token && `, token: process.env.${tokenVariable}`;
  return [
    `import { Snipdb } from "snipdb";\n`,
    `const db = new Snipdb({ endpoints: [${literal(endpoint())}]${token} });`,
    `const hits = await db.collection(${literal(collection)}).search(${first}{`,
    ...clientOptions(rest).map(([name, value]) => `  ${camelCase(name)}: ${literal(value)},`),
    "});",
  ].join("\n");
}

/** @type {Record<string, (collection: string, request: SearchRequest) => string>} */
const languages = { curl, Python: python, TypeScript: typeScript };

/** The chosen language, which is the same for all collections. */
let language = "curl";

/** @param {string} collection @param {SearchRequest} request @param {import("./main.js").Tools} tools */
export function requestAsCode(collection, request, tools) {
  const code = languages[language](collection, request);
  async function copy() {
    try {
      await navigator.clipboard.writeText(code);
      tools.say("Copied");
    } catch {
      // Pages without TLS have no access to the clipboard.
      getSelection()?.selectAllChildren(/** @type {Element} */ (document.querySelector(".request pre")));
      tools.say("Press Ctrl-C to copy the selected text");
    }
  }
  return h(
    "div.request",
    null,
    h(
      "div.actions",
      null,
      h(
        "fieldset.choice",
        null,
        h("legend.unseen", null, "Language"),
        Object.keys(languages).map((name) =>
          h(
            "label",
            null,
            h("input", {
              type: "radio",
              name: "language",
              checked: name === language,
              onchange: () => {
                language = name;
                tools.redraw();
              },
            }),
            h("span", null, name),
          ),
        ),
      ),
      h("button", { type: "button", onclick: copy }, "Copy"),
    ),
    h("pre", { tabindex: 0 }, h("code", null, code)),
  );
}
