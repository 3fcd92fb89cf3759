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

/** Simulates older nodes: misspells some timestamp fields, so that the real nodes refuse them as unknown. */
const olderCollection = (unknown) => newCollection({
  async fetch(url, init) {
    const response = await fetch(url, { ...init, body: init.body?.replace(unknown, "$1_xx") });
    return new Response((await response.text()).replaceAll("_xx", "_at"), response);
  },
});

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

  test(`a copy by ${name} to an older cluster`, withNodes, async (t) => {
    const warnings = t.mock.method(console, "warn", () => {}).mock;
    const source = await newSource();
    const { created_at, renewed_at } = times;
    for (const [unknown, kept] of [[/(saved)_at/g, { renewed_at }], [/(saved|renewed)_at/g, {}]]) {
      const target = olderCollection(unknown);
      await copy(source, target);
      assert.deepEqual(await timesIn(target), { created_at, ...kept });
    }
    assert.match(warnings.calls[0].arguments[0], /too old/);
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

test("an older cluster gets the versions of a document in order", withNodes, async (t) => {
  t.mock.method(console, "warn", () => {});
  const target = olderCollection(/(saved)_at/g);
  const doc = await (await newSource()).get("n1");
  await target.putMany([{ id: "n1", content: "earlier" }, doc, { id: "n1", content: "later" }]);
  assert.equal((await target.get("n1")).content, "later");
});

test("after an older shard's refusal, only a write in doubt keeps its key", async (t) => {
  t.mock.method(console, "warn", () => {});
  const problem = { code: "invalid_field", detail: "saved_at needs all nodes", outcome: "not_applied" };
  for (const inDoubt of [false, true]) {
    const keys = [];
    const fetch = (_, { headers, body }) => {
      keys.push(headers["Idempotency-Key"]);
      if (inDoubt && keys.length === 1) throw new TypeError("lost");
      return body.includes("saved_at") ? Response.json(problem, { status: 422 }) : Response.json({ id: "n1" });
    };
    await newCollection({ endpoints: "http://n1:8001", fetch }).put({ id: "n1", content: "text", ...times });
    assert.equal(keys.length, inDoubt ? 3 : 2);
    assert.equal(keys[0] === keys.at(-1), inDoubt);
  }
});

test("the nodes ignore this client's fields, which an older one sends along", withNodes, async () => {
  const { snipdbOwner, snipdbTimes, ...doc } = await (await newSource()).get("n1");
  const echoed = { ...doc, revision: undefined, snipdb_owner: snipdbOwner, snipdb_times: snipdbTimes };
  const target = newCollection();
  await target.put(echoed);
  await target.putMany([{ ...echoed, id: "n2" }]);
  await target.batch([{ ...echoed, id: "n3", op: "put" }]);
  assert.equal(await target.count(), 3);
});

test("a copy by JSON keeps its vectors", withNodes, async () => {
  const notes = newCollection();
  await notes.put({ id: "n1", content: "text", vector: [0, 1] });
  const saved = JSON.stringify(await notes.get("n1", { vectors: true }));
  await notes.put({ ...JSON.parse(saved), id: "n2" });
  assert.deepEqual([...(await notes.get("n2", { vectors: true })).snippets[0].vector], [0, 1]);
  await assert.rejects(notes.put({ content: "sparse", vector: { 0: 1, 7: 1 } }), /list of numbers/);
});
