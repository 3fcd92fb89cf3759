// Documents that are larger than a log entry, with real nodes: SNIPDB_ENDPOINTS=http://…,http://… node --test
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import test from "node:test";
import { Snipdb } from "snipdb";

const endpoints = process.env.SNIPDB_ENDPOINTS?.split(",");
const withNodes = { skip: !endpoints && "SNIPDB_ENDPOINTS names no nodes", timeout: 120_000 };
const texts = ["a", "b", "c", "d"].map((letter) => letter.repeat(900_000));
const old = ["old", "version"];
const roomForTwo = { quota: { bytes: 2_000_000 } };

/** Stands between the client and the nodes. With a `limit`, it refuses large writes as a small node does. */
class Proxy {
  limit = Infinity;
  isNginx = false; // if true, a refusal has no problem details, as with nginx
  urls = [];
  before;

  fetch = async (url, init) => {
    if (new URL(url).pathname === "/readyz") return await fetch(url, init); // a probe, which may come at any time
    this.urls.push(new URL(url));
    await this.before?.(url, init);
    if (!(init.body?.length > this.limit)) return await fetch(url, init);
    if (this.isNginx) return new Response("<html>Too Large</html>", { status: 413 });
    return Response.json({ code: "document_too_large", detail: "too large", outcome: "not_applied" }, { status: 413 });
  };
}

/** Runs a test with an owner's collection that has the old version of n1. */
function withDocument(title, body) {
  test(title, withNodes, async (t) => {
    const proxy = new Proxy();
    const warnings = t.mock.method(console, "warn", () => {}).mock;
    const all = new Snipdb({ endpoints, fetch: proxy.fetch }).collection(`large-${randomUUID()}`, { ids: "per_owner" });
    const mine = all.forOwner(["agent", "a1"]);
    await mine.put({ id: "n1", content: old });
    await body({ all, mine, proxy, warnings });
  });
}

/** Compares the beginnings and the lengths, so that a failure doesn't print megabytes. */
async function assertTexts(notes, want) {
  const brief = (text) => [text.slice(0, 10), text.length];
  const { snippets } = await notes.get("n1", { consistency: "linearizable" });
  assert.deepEqual(snippets.map(({ content }) => brief(content)), want.map(brief));
}

const writes = {
  put: (notes, content) => notes.put({ id: "n1", content }),
  putMany: (notes, content) => notes.putMany([{ id: "n1", content }]),
  update: (notes, content) => notes.update("n1", () => ({ content })),
};

for (const [name, write] of Object.entries(writes)) {
  test(`${name} is not applied if a read before it fails`, async () => {
    const fetch = () => new Response("<html>Bad Request</html>", { status: 400 });
    const db = new Snipdb({ endpoints: "http://n1:8001", fetch });
    await assert.rejects(write(db.collection("unopened", { ids: "per_owner" }), old), { outcome: "not_applied" });
  });

  withDocument(`${name} is whole or refused`, async ({ all, mine, proxy, warnings }) => {
    await all.configure(roomForTwo);
    await assert.rejects(write(mine, texts), { code: "quota_exceeded", outcome: "not_applied" });
    await assertTexts(mine, old);

    await all.configure({ quota: {} });
    await write(mine, texts);
    await assertTexts(mine, texts);
    assert.ok(!proxy.urls.some(({ pathname }) => pathname.endsWith("/snippets")));
    assert.equal(warnings.callCount(), 0);
  });

  withDocument(`${name} fails whole after a 413, and names the limit`, async ({ mine, proxy }) => {
    proxy.limit = 1 << 20;
    const refusal = { status: 413, outcome: "not_applied" };
    for (const content of [texts, texts.slice(2)]) { // putMany sends the first as a put, and the second as a line
      proxy.isNginx = false;
      await assert.rejects(write(mine, content), { ...refusal, code: "document_too_large" });
      proxy.isNginx = true;
      await assert.rejects(write(mine, content), { ...refusal, message: /client_max_body_size/ });
    }
    await assertTexts(mine, old);
  });
}

withDocument("lines that a proxy refuses keep their order and their code", async ({ mine, proxy }) => {
  proxy.limit = 600_000;
  proxy.isNginx = true;
  const { errors } = await mine.putMany([
    { id: "n1", content: Array(2).fill("t".repeat(400_000)) },
    { id: "n1", content: "later" },
    { id: "n2", content: texts.slice(2) },
    { id: "n3", content: texts },
  ]).catch((error) => error);
  assert.deepEqual(errors.map(({ id, code }) => [id, code]), ["n1", "n2", "n3"].map((id) => [id, "body_too_large"]));
  await assertTexts(mine, ["later"]);
});

withDocument("an append that is too large leaves nothing", async ({ mine, proxy }) => {
  proxy.limit = 1 << 20;
  await assert.rejects(mine.append("n1", texts), { status: 413, outcome: "not_applied" });
  await assertTexts(mine, old);
});

withDocument("a large put keeps its condition, and gets more time", async ({ mine, proxy }) => {
  for (const [content, seconds] of [[old, 10], [texts, 20], [Array(4).fill(texts).flat(), 60]]) {
    await assert.rejects(mine.put({ id: "n1", content }, { new: true }), { code: "already_exists" });
    assert.equal(Math.round(parseInt(proxy.urls.at(-1).searchParams.get("timeout")) / 1000), seconds);
  }
});

withDocument("putMany keeps the order of a document's versions", async ({ mine }) => {
  await mine.putMany(["earlier", texts].map((content) => ({ id: "n1", content })));
  await assertTexts(mine, texts);
  await mine.putMany([texts, "later"].map((content) => ({ id: "n1", content })));
  await assertTexts(mine, ["later"]);
});

withDocument("the outcome is unknown if one node stores a write and the next refuses it", async ({ mine, proxy }) => {
  proxy.before = async (url, init) => {
    [proxy.limit, proxy.before] = [2 << 20, undefined];
    await (await fetch(url, init)).text();
    throw new TypeError("the connection was lost");
  };
  await assert.rejects(mine.put({ id: "n1", content: texts }), { code: "document_too_large", outcome: "unknown" });
  await assertTexts(mine, texts);
});
