// Tables and vectors that come from another database.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Snipdb } from "../src/index.js";

test("the columns of the vector and the owner can be named", async (t) => {
  const fetch = t.mock.fn(() => Response.json({ documents: 1, snippets: 1, ids: ["1"], failed: 0 }));
  const notes = new Snipdb({ endpoints: "n1", fetch }).collection("notes");
  await notes.putFile(new Uint8Array(1), { name: "rows.csv", vectorField: "v", ownerField: "who" });
  assert.match(String(fetch.mock.calls[0].arguments[0]), /vector_field=v&owner_field=who/);
});

test("the warning of an import is shown", async (t) => {
  const warn = t.mock.method(console, "warn", () => {});
  const lines = '{"line":1,"status":201}\n{"done":true,"warning":"another model"}\n';
  const fetch = () => new Response(lines, { headers: { "Content-Type": "application/x-ndjson" } });
  await new Snipdb({ endpoints: "n1", fetch }).collection("notes").putMany([{ content: "tea" }]);
  assert.match(warn.mock.calls[0].arguments[0], /another model/);
});
