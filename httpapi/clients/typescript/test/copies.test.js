// The times of documents that are read and put again, with real nodes: SNIPDB_ENDPOINTS=http://… node --test
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import test from "node:test";
import { Snipdb } from "snipdb";

const endpoints = process.env.SNIPDB_ENDPOINTS?.split(",");
const withNodes = { skip: !endpoints && "SNIPDB_ENDPOINTS names no nodes", timeout: 120_000 };
const times = {
  created_at: "2020-01-01T00:00:00.000Z", renewed_at: "2021-01-01T00:00:00.000Z", saved_at: "2022-01-01T00:00:00.000Z",
};

const newCollection = (options) => new Snipdb({ endpoints, ...options }).collection(`copies-${randomUUID()}`);

async function newSource() {
  const source = newCollection();
  await source.put({ id: "n1", content: "text", ...times });
  return source;
}

async function timesIn({ name }) {
  const url = `${endpoints[0]}/v1/collections/${name}/export?consistency=linearizable&with_saved_at=true`;
  const line = await (await fetch(url)).json();
  return Object.fromEntries(Object.entries(line).filter(([field]) => field in times));
}

const copies = {
  putMany: (source, target) => target.putMany(source.list()),
  put: async (source, target) => target.put(await source.get("n1")),
  batch: async (source, target) => target.batch([{ ...(await source.get("n1")), op: "put", revision: undefined }]),
  JSON: async (source, target) => target.put(JSON.parse(JSON.stringify(await source.get("n1")))),
};

for (const [name, copy] of Object.entries(copies)) {
  test(`a copy by ${name} keeps its times`, withNodes, async () => {
    const source = await newSource();
    const target = newCollection().forOwner(["user", "ana"]);
    await copy(source, target);
    assert.deepEqual(await timesIn(target), times);

    await source.append("n1", "more");
    await copy(source, target);
    assert.deepEqual(await timesIn(target), await timesIn(source));
  });
}

test("recall lists copies by their times", withNodes, async () => {
  const source = await newSource();
  await source.put({ id: "older", content: "text", createdAt: new Date("2019-01-01") });
  const years = async (options) => (await source.recall("", options)).map(({ savedAt }) => savedAt.getUTCFullYear());
  assert.deepEqual(await years({ bySaved: true }), [2022, 2019]);
  assert.deepEqual(await years({ savedSince: new Date("2021-06-01") }), [2022]);
  assert.deepEqual(await years({ savedBefore: new Date("2021-06-01") }), [2019]);
});

test("an edit is saved now", withNodes, async () => {
  const source = await newSource();
  await source.put({ ...(await source.get("n1")), title: "edited" });
  assert.ok((await timesIn(source)).saved_at > times.saved_at);

  await source.put({ ...(await source.get("n1")), content: "new", createdAt: undefined });
  assert.ok((await timesIn(source)).renewed_at > times.saved_at);
});

test("a copy by JSON keeps its vectors", withNodes, async () => {
  const notes = newCollection();
  await notes.put({ id: "n1", content: "text", vector: [0, 1] });
  const saved = JSON.stringify(await notes.get("n1", { vectors: true }));
  await notes.put({ ...JSON.parse(saved), id: "n2" });
  assert.deepEqual([...(await notes.get("n2", { vectors: true })).snippets[0].vector], [0, 1]);
  await assert.rejects(notes.put({ content: "sparse", vector: { 0: 1, 7: 1 } }), /list of numbers/);
});
