// Holds the fields of searches and facts against openapi.json, so that the client drops none and declares all.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import test from "node:test";
import { Snipdb } from "snipdb";

const read = (path) => readFile(new URL(path, import.meta.url), "utf8");
const { schemas } = JSON.parse(await read("../../../openapi.json")).components;
const declarations = await read("../src/index.d.ts");

// The API's fields that have another name here, or that are the list itself, or are left out on purpose.
const renamed = { vector_base64: "vector", filter: "where", with_embeddings: "vectors", embeddings_base64: "vectors" };
const absent = ["hits", "facts", "took_ms", "incomplete"]; // an incomplete response throws
const fieldsOf = (schema) =>
  Object.keys(schemas[schema].properties)
    .filter((name) => !absent.includes(name))
    .map((name) => renamed[name] ?? name.replace(/_(.)/g, (_, letter) => letter.toUpperCase()));

/** Returns the names that an interface declares, picks, or inherits from Place. */
function declared(name) {
  const [, head, body] = declarations.match(new RegExp(`^export interface ${name}\\b([^{]*)\\{(.*?)^\\}`, "ms"));
  const own = [...body.matchAll(/^ {2}(?:readonly )?(\w+)\??:/gm), ...head.matchAll(/"(\w+)"/g)];
  return [...own.map(([, field]) => field), ...(head.includes("Place") ? declared("Place") : [])];
}

const types = { SearchResult: "Hits", RecallResult: "Facts", RememberResult: "Remembered", ForgetResult: "Forgotten" };
for (const schema of ["Hit", "Neighbor", "Fact", "Explanation", "Evidence", "Boost", ...Object.keys(types)]) {
  test(`the type of ${schema} has every field`, () => {
    const names = declared(types[schema] ?? schema);
    assert.deepEqual(fieldsOf(schema).filter((name) => !names.includes(name)), []);
  });
}

for (const [call, result, list, item] of [
  ["search", "SearchResult", "hits", "Hit"],
  ["recall", "RecallResult", "facts", "Fact"],
]) {
  test(`${call} returns every field`, async () => {
    const sample = (schema) => Object.fromEntries(Object.keys(schemas[schema].properties).map((name) => [name, ""]));
    const fetch = () => Promise.resolve(Response.json({ ...sample(result), [list]: [sample(item)] }));
    const found = await new Snipdb({ endpoints: ["http://n1:8001"], fetch }).collection("notes")[call]("text");
    assert.deepEqual(fieldsOf(result).filter((name) => !(name in found)), []);
    assert.deepEqual(fieldsOf(item).filter((name) => !(name in found[0])), []);
  });
}
