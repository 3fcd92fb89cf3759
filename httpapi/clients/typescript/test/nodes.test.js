// The client with real nodes, which have the embedder "local": SNIPDB_ENDPOINTS=http://…,http://… node --test
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import test from "node:test";
import { PutManyError, Snipdb, SnipdbError } from "snipdb";

const endpoints = process.env.SNIPDB_ENDPOINTS?.split(",");
const db = endpoints && new Snipdb({ endpoints });
const withNodes = { skip: !endpoints && "SNIPDB_ENDPOINTS names no nodes", timeout: 120_000 };
const run = Date.now(); // the nodes may have the collections of an earlier run

/** Runs a test with a collection of its own. */
function withNotes(name, body, settings) {
  test(name, withNodes, () => body(db.collection(`${name.replaceAll(/\W/g, "-")}-${run}`, settings)));
}

const collect = async (items) => {
  const all = [];
  for await (const item of items) all.push(item);
  return all;
};

withNotes("a document keeps what it was given", async (notes) => {
  const expiresAt = new Date(Date.now() + 3_600_000);
  const owner = ["agent", "a1"];
  const given = { title: "Tea", metadata: { lang: "en", tags: ["a"] }, expiresAt, owner };
  const stored = await notes.put({ id: "n/1 ä?", content: ["Ann drinks tea.", "With milk."], ...given });
  const doc = await notes.get("n/1 ä?");
  assert.equal(doc.content, "Ann drinks tea.\n\nWith milk.");
  assert.deepEqual(doc.snippets.map(({ content }) => content), ["Ann drinks tea.", "With milk."]);
  assert.deepEqual(doc.owner, { type: "agent", id: "a1" });
  assert.deepEqual(doc.metadata, given.metadata);
  assert.deepEqual(doc.expiresAt, expiresAt);
  assert.ok(doc.createdAt instanceof Date);
  assert.equal(doc.revision, stored.revision);
  assert.equal(await notes.get("none"), null);
  assert.equal(await db.collection("no-such-collection").get("none"), null);
});

withNotes("documents that were read can be put", async (notes) => {
  const given = { id: "n1", content: ["x", "y"], vectors: [[1, 0], [0, 1]], model: "m", metadata: { a: 1 } };
  await notes.put({ ...given, owner: ["agent", "a1"] });
  const copy = db.collection(`copy-${run}`);
  await copy.putMany(notes.list({ vectors: true }));
  const [before, after] = [await notes.get("n1"), await copy.get("n1", { vectors: true })];
  for (const name of ["content", "metadata", "owner", "createdAt"]) assert.deepEqual(after[name], before[name]);
  assert.deepEqual(after.snippets.map(({ vector }) => vector), given.vectors.map((vector) => new Float32Array(vector)));
  await copy.put({ ...after, title: "new" });
  await copy.put({ ...after, id: "n2", content: "z" });
  assert.deepEqual((await copy.get(["n1", "n2"])).map(({ title, snippets }) => [title, snippets.length]), [
    ["new", 2],
    ["", 1],
  ]);
  await assert.rejects(notes.put({ id: "n3", text: "x" }), /the content of document "n3" is not text/);
});

withNotes("the longest filter works everywhere", async (notes) => {
  const value = (i) => String(i).padStart(40, "0");
  await notes.putMany([0, 1, 2].map((i) => ({ id: `n${i}`, content: "text", metadata: { v: value(i) } })));
  const where = { v: { $in: Array.from({ length: 10_000 }, (_, i) => value(i + 1)) } };
  assert.deepEqual((await collect(notes.list({ where }))).map(({ id }) => id), ["n1", "n2"]);
  assert.equal(await notes.count({ where }), 2);
  assert.equal(await notes.delete({ where }), 2);
});

withNotes("a search selects by the time of creation", async (notes) => {
  const { createdAt } = await notes.put({ id: "n1", content: "text" });
  assert.equal((await notes.search("text", { mode: "text", createdSince: createdAt })).length, 1);
  assert.equal((await notes.search("text", { mode: "text", createdBefore: createdAt })).length, 0);
});

withNotes("ids are made for documents without one", async (notes) => {
  const { id } = await notes.put({ content: "one" });
  const ids = await notes.putMany([{ content: "two" }, { id: "mine", content: "three" }]);
  assert.equal(ids[1], "mine");
  const docs = await notes.get([...ids, "none", id]);
  assert.deepEqual(docs.map(({ content }) => content), ["two", "three", "one"]);
});

withNotes("texts are found by meaning as soon as they are put", async (notes) => {
  const metadata = { lang: "en" };
  const stored = await notes.put({ id: "n1", content: "The sky is blue today", metadata }, { wait: "embedded" });
  assert.equal(stored.embedded, true);
  await notes.putMany([{ id: "n2", content: "Something else", metadata: { lang: "de" } }], { wait: "embedded" });
  const hits = await notes.search("blue sky", { minSimilarity: 0.3, limit: 5 });
  assert.deepEqual(hits.map(({ id, content }) => [id, content]), [["n1", "The sky is blue today"]]);
  assert.ok(hits[0].similarity > 0.3 && hits.exact && hits.warning === undefined);
  assert.deepEqual(await notes.search("blue sky", { where: { lang: "fr" }, mode: "text" }), []);
  assert.equal((await notes.search("else", { where: { lang: { $in: ["de", "fr"] } } }))[0].id, "n2");
}, { embedder: "local" });

withNotes("vectors of one's own", async (notes) => {
  await notes.put({ id: "n1", content: ["x", "y"], vectors: [[1, 0, 0], new Float32Array([0, 1, 0])], model: "m" });
  await notes.put({ id: "n2", content: "z", vector: [0, 0.6, 0.8] });
  const hits = await notes.search([0, 1, 0], { vectors: true, limit: 2 });
  assert.deepEqual(hits.map(({ id, index }) => [id, index]), [["n1", 1], ["n2", 0]]);
  assert.deepEqual(hits[0].vector, new Float32Array([0, 1, 0]));
  const [doc] = await notes.get(["n1"], { vectors: true });
  assert.deepEqual(doc.snippets[0].vector, new Float32Array([1, 0, 0]));
  await assert.rejects(notes.put({ content: ["x", "y"], vectors: [[1, 0, 0]] }), /2 texts and 1 vectors/);
  await assert.rejects(notes.put({ content: "x", vector: [1, 0] }), { code: "dimension_mismatch" });
});

withNotes("a counter that many increase at once", async (notes) => {
  await notes.put({ id: "n1", content: "text", metadata: { reads: 0, kept: true } });
  const increase = () => notes.update("n1", ({ metadata }) => ({ metadata: { reads: metadata.reads + 1 } }));
  await Promise.all(Array.from({ length: 12 }, increase));
  assert.deepEqual((await notes.get("n1")).metadata, { reads: 12, kept: true });

  const before = await notes.get("n1");
  await notes.update("n1", () => ({ content: ["new text", "more"], metadata: { reads: null } }));
  const after = await notes.get("n1");
  assert.equal(after.content, "new text\n\nmore");
  assert.deepEqual(after.metadata, { kept: true });
  assert.deepEqual(after.createdAt, before.createdAt);
  assert.equal((await notes.update("n1", () => null)).revision, after.revision);
  await assert.rejects(notes.update("none", () => ({})), { code: "not_found", id: "none" });
  await notes.update("n1", ({ metadata }) => void (metadata.kept = false)); // only a copy
  assert.deepEqual((await notes.get("n1")).metadata, after.metadata);
});

withNotes("a read at any node sees another client's write", async (notes) => {
  const readers = endpoints.map((endpoint) => new Snipdb({ endpoints: endpoint }).collection(notes.name));
  for (let n = 1; n <= 10; n++) {
    await notes.put({ id: n, content: "text" });
    const counts = [notes.count({ consistency: "session" }), ...readers.map((reader) => reader.count())];
    assert.deepEqual(await Promise.all(counts), Array(counts.length).fill(n));
  }
});

withNotes("many add to a document", async (notes) => {
  await notes.put({ id: "n1", content: "0" }, { new: true });
  await assert.rejects(notes.put({ id: "n1", content: "1" }, { new: true }), { code: "already_exists" });
  await Promise.all(["1", "2", "3"].map((text) => notes.append("n1", text)));
  const { snippets } = await notes.get("n1");
  assert.deepEqual(snippets.map(({ content }) => content).toSorted(), ["0", "1", "2", "3"]);
  await assert.rejects(notes.append("none", "text"), { code: "not_found" });
});

withNotes("thousands of documents", async (notes) => {
  async function* documents() {
    for (let i = 0; i < 2500; i++) yield { id: `n${i}`, content: `text ${i}`, metadata: { even: i % 2 === 0 } };
  }
  assert.equal((await notes.putMany(documents())).length, 2500);
  assert.equal(await notes.count(), 2500);
  assert.equal(await notes.count({ where: { even: true } }), 1250);
  const listed = await collect(notes.list({ where: { even: false }, order: "created_at" }));
  assert.equal(listed.length, 1250);
  assert.match(listed[0].content, /^text \d+$/);
  assert.equal((await collect(notes.list({ limit: 3, texts: false }))).length, 3);
  const ids = listed.map(({ id }) => id);
  assert.deepEqual((await notes.get(ids)).map(({ id }) => id), ids);
  assert.equal(await notes.delete({ ids: [...ids, "none"] }), 1250);
  assert.equal(await notes.delete({ where: { even: true } }), 1250);
  assert.equal(await notes.count(), 0);
  await assert.rejects(notes.delete({ where: {} }), { code: "invalid_parameter", outcome: "not_applied" });
});

withNotes("documents of any size", async (notes) => {
  const texts = ["a", "b", "c"].map((letter) => letter.repeat(900_000)); // a log entry has up to 2 MiB
  await notes.put({ id: "n1", content: texts, title: "long" });
  await notes.putMany([{ id: "n2", content: "short" }, { id: "n3", content: texts }]);
  for (const id of ["n1", "n3"]) {
    const doc = await notes.get(id);
    assert.ok(doc.snippets.every(({ content }, i) => content === texts[i]));
    assert.deepEqual(doc.snippets.map(({ revision }) => revision), Array(3).fill(doc.revision));
  }
});

withNotes("one refused document doesn't keep out the others", async (notes) => {
  const docs = [{ id: "n1", content: "x" }, { id: "n2", content: "" }, { id: "n3", content: "y" }];
  const error = await notes.putMany(docs).catch((reason) => reason);
  assert.ok(error instanceof PutManyError && error instanceof SnipdbError);
  assert.deepEqual([error.code, error.id, error.errors.length], ["invalid_field", "n2", 1]);
  assert.match(error.message, /^invalid_field: document "n2": .*must not be empty/);
  assert.equal(await notes.count(), 2);
});

withNotes("an owner sees its own documents only", async (all) => {
  const name = `owners-${run}`;
  const [a, b] = ["a", "b"].map((id) => db.collection(name, { owner: { type: "agent", id } }));
  await a.put({ id: "a1", content: "tea" });
  await b.putMany([{ id: "b1", content: "tea" }, { id: "b2", content: "tea" }]);
  assert.deepEqual((await a.search("tea")).map(({ id }) => id), ["a1"]);
  assert.deepEqual((await collect(a.list())).map(({ id }) => id), ["a1"]);
  assert.equal(await a.get("b1"), null);
  assert.deepEqual((await a.get(["a1", "b1"])).map(({ id }) => id), ["a1"]);
  assert.equal(await a.delete({ ids: ["a1", "b1"] }), 1);
  for (const unclear of [{}, { ids: ["b1"], where: {} }]) {
    await assert.rejects(b.delete(unclear), /say which documents to delete/);
  }
  await assert.rejects(b.delete({ where: {} }), { code: "invalid_parameter" });
  await assert.rejects(b.delete({ where: { lang: undefined } }), /"lang" is undefined in the filter/);
  await assert.rejects(b.search("tea", { where: { lang: { $ne: undefined } } }), /"\$ne" is undefined/);
  assert.equal(await b.count(), 2);
  await assert.rejects(a.put({ id: "b1", content: "coffee" }), { code: "owner_conflict" });
  assert.equal(await db.collection(name).delete({ owner: ["agent", "b"] }), 2);
  await assert.rejects(all.search("tea"), { code: "not_found" });
});

withNotes("a call ends when it is told to", async (notes) => {
  const stop = new AbortController();
  const reason = new Error("the user has left");
  const call = notes.put({ content: "text" }, { signal: stop.signal });
  stop.abort(reason);
  await assert.rejects(call, reason);
  await assert.rejects(notes.count({ signal: AbortSignal.abort(reason) }), reason);
});

test("without a node, the error says so", async () => {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await new Promise((resolve) => server.close(resolve)); // nobody listens there now
  const refused = await fetch(`http://127.0.0.1:${port}`).catch((error) => error);
  const options = { endpoints: `127.0.0.1:${port}`, timeout: 300, fetch: () => Promise.reject(refused) };
  const notes = new Snipdb(options).collection("notes");
  await assert.rejects(notes.put({ content: "text" }), (error) => {
    assert.deepEqual([error.code, error.outcome, error.status], ["", "not_applied", 0]);
    assert.match(error.message, /http:\/\/127\.0\.0\.1:\d+ did not answer: connect ECONNREFUSED/);
    return true;
  });
});

test("another server answers", async () => {
  const fetch = () => Promise.resolve(new Response("<html>", { headers: { "Content-Type": "text/html" } }));
  const notes = new Snipdb({ endpoints: "http://x", fetch }).collection("notes");
  await assert.rejects(notes.search("text"), /http:\/\/x answered with status 200, and not as snipdb does/);
});

test("wrong options", () => {
  assert.throws(() => new Snipdb({ endpoints: [] }), /give the URLs of the nodes/);
  assert.throws(() => new Snipdb({ endpoints: "ftp://x" }), /is not a base URL like/);
  assert.throws(() => new Snipdb({ endpoints: "http://x", timeout: 0 }), /timeout is 0/);
  assert.throws(() => new Snipdb({ endpoints: "x", token: "a secret" }), (error) => !/secret/.test(error.message));
  assert.throws(() => new Snipdb({ endpoints: "x" }).collection(".."), /choose another name/);
});
