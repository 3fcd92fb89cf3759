// Results say how many texts a search by meaning has missed.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Snipdb } from "../src/index.js";

test("search and recall count the texts without a vector", async () => {
  for (const unembedded of [3, undefined]) {
    const fetch = () => Response.json({ hits: [], facts: [], more: false, unembedded });
    const notes = new Snipdb({ endpoints: "n1", fetch }).collection("notes");
    assert.equal((await notes.search("tea")).unembedded, unembedded ?? 0);
    assert.equal((await notes.recall("tea")).unembedded, unembedded ?? 0);
  }
});
