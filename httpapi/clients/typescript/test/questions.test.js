// A search's text is plain unless the call names a syntax, and its warnings have codes.
import assert from "node:assert/strict";
import test from "node:test";
import { Snipdb } from "snipdb";

test("a search always names its syntax, and returns the codes of its warning", async () => {
  const sent = [];
  const fetch = (url, { body }) => {
    sent.push(JSON.parse(body).syntax);
    return Response.json({ hits: [], warning: "the model is away", warning_codes: ["words_only"] });
  };
  const notes = new Snipdb({ endpoints: "http://n1:8001", fetch }).collection("notes");
  assert.deepEqual((await notes.search("go test -race")).warningCodes, ["words_only"]);
  await notes.search("go test -race", { syntax: undefined });
  await notes.search("go test -race", { syntax: "operators" });
  assert.deepEqual(sent, ["plain", "plain", "operators"]);
});
