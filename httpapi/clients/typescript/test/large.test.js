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

/** Stands between the client and the nodes. With a `limit`, it refuses large writes as an older release does. */
class Proxy {
  limit = Infinity;
  isNginx = false; // if true, a refusal has no problem details, as with nginx
  urls = [];
  before;
  refused; // a pattern for the URLs to refuse

  fetch = async (url, init) => {
    if (new URL(url).pathname === "/readyz") return await fetch(url, init); // a probe, which may come at any time
    this.urls.push(new URL(url));
    await this.before?.(url, init);
    if (this.refused?.test(url)) return new Response("<html>Forbidden</html>", { status: 403 });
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

async function exported({ name }) {
  const url = `${endpoints[0]}/v1/collections/${name}/export?consistency=linearizable&with_saved_at=true`;
  return await (await fetch(url)).text();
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

  withDocument(`${name} writes parts after a 413, and warns once`, async ({ mine, proxy, warnings }) => {
    proxy.limit = 2 << 20;
    await write(mine, texts.toReversed());
    await write(mine, texts);
    await assertTexts(mine, texts);
    assert.equal(warnings.callCount(), 1);
    assert.match(warnings.calls[0].arguments[0], /written in parts/);
  });

  withDocument(`${name} writes parts that fit the default limit of nginx`, async ({ mine, proxy }) => {
    proxy.limit = 1 << 20;
    for (const text of ["t".repeat(1000), `${"\n".repeat(900)}t`]) {
      const many = Array.from({ length: 2500 }, (_, i) => `${i} ${text}`);
      await write(mine, many);
      await assertTexts(mine, many);
    }
  });

  withDocument(`${name} writes a document that only nginx finds large`, async ({ all, mine, proxy }) => {
    proxy.limit = 1 << 20;
    proxy.isNginx = true;
    await all.configure({ quota: { bytes: 1_000_000 } });
    await assert.rejects(write(mine, texts.slice(2)), /the earlier parts were undone/);
    await assertTexts(mine, old);

    await all.configure({ quota: {} });
    await write(mine, texts.slice(2));
    await assertTexts(mine, texts.slice(2));
  });

  withDocument(`${name} puts the stored version back after a refused part`, async ({ all, mine, proxy }) => {
    const url = `${endpoints[0]}/v1/collections/${all.name}`;
    await all.configure(roomForTwo);
    await all.forOwner(["agent", "a0"]).put({ id: "n1", content: "a namesake" });
    for (const content of ["short", "o".repeat(950_000)]) {
      const snippets = JSON.stringify([{ content, vector: [1, 0] }, { content }]);
      const body = `{"title":"Old","metadata":{"n":18446744073709551615},"snippets":${snippets}}`;
      const put = { method: "PUT", headers: { "Content-Type": "application/json" }, body };
      assert.ok((await fetch(`${url}/docs/n1?owner_type=agent&owner_id=a1`, put)).ok);
      const before = await exported(all);
      proxy.limit = 1_850_000;
      const message = /the earlier parts were undone/;
      await assert.rejects(write(mine, texts), { code: "quota_exceeded", outcome: "not_applied", message });
      assert.ok((await exported(all)) === before);
    }
  });
}

withDocument("lines that a proxy refuses keep their order and their code", async ({ mine, proxy }) => {
  proxy.limit = 600_000;
  proxy.isNginx = true;
  const { errors } = await mine.putMany([
    { id: "n1", content: Array(2).fill("t".repeat(400_000)) },
    { id: "n1", content: "later" },
    { id: "n2", content: texts.slice(2) },
  ]).catch((error) => error);
  assert.deepEqual(errors.map(({ id, code }) => [id, code]), [["n2", "body_too_large"]]);
  await assertTexts(mine, ["later"]);
});

withDocument("a refused part leaves nothing of a new document", async ({ all, mine, proxy }) => {
  proxy.limit = 2 << 20;
  await all.configure(roomForTwo);
  await assert.rejects(mine.put({ id: "n2", content: texts }), /undone/);
  assert.equal(await mine.get("n2"), null);
});

withDocument("no parts are written for an owner that stays above its quota", async ({ all, mine, proxy }) => {
  await mine.put({ id: "n1", content: texts });
  await all.configure(roomForTwo);
  proxy.limit = 2 << 20;
  await assert.rejects(mine.put({ id: "n1", content: texts.slice(1) }), { name: "QuotaError", outcome: "not_applied" });
  await assertTexts(mine, texts);
});

withDocument("a write before the first part is put back", async ({ all, mine, proxy }) => {
  proxy.limit = 2 << 20;
  await all.configure(roomForTwo);
  proxy.before = async (_, { headers }) => {
    if (!headers["If-Match"]) return;
    proxy.before = undefined;
    await mine.put({ id: "n1", content: "theirs" });
  };
  await assert.rejects(mine.put({ id: "n1", content: texts }), /undone/);
  await assertTexts(mine, ["theirs"]);
});

withDocument("a large append is written in parts", async ({ all, mine, warnings }) => {
  await mine.append("n1", texts);
  await assertTexts(mine, [...old, ...texts]);
  assert.equal(warnings.callCount(), 1);
  await all.configure({ quota: { bytes: 6_000_000 } });
  const before = await exported(all);
  await assert.rejects(mine.append("n1", texts), { name: "QuotaError", limit: 6_000_000, message: /undone/ });
  await assertTexts(mine, [...old, ...texts]);
  assert.ok((await exported(all)) === before);
});

withDocument("a large append needs no export", async ({ mine, proxy }) => {
  proxy.refused = /\/export/;
  await mine.append("n1", texts);
  await assertTexts(mine, [...old, ...texts]);
});

withDocument("parts keep the times of a former version", async ({ all, mine, proxy }) => {
  proxy.limit = 1 << 20;
  const expiresAt = new Date("2999-01-01");
  const metadata = { _snipdb_replaced_text: { own_expires_ms: 0, expires_ms: expiresAt.getTime() } };
  const copy = { id: "n1", content: texts.slice(2), metadata, createdAt: new Date("2020-01-01"), expiresAt };
  const assertEdited = async (edited) => {
    const stored = JSON.parse(await exported(all));
    assert.equal("saved_at" in stored, edited);
    assert.equal(stored.expires_at, edited ? undefined : expiresAt.toISOString());
  };
  await mine.delete({ ids: ["n1"] });
  for (let i = 0; i < 2; i++) {
    const { revision } = await mine.put(copy);
    await assertEdited(false);
    assert.equal((await mine.get("n1")).revision, revision);
  }
  await all.configure(roomForTwo);
  await assert.rejects(mine.put({ id: "n1", content: texts }), /undone/);
  await assertEdited(false);
  await mine.put({ ...copy, content: texts.slice(0, 2) });
  await assertEdited(true);

  // A former version that gets a new text must lose the expiry that it inherited from its successor, even if the put
  // brings its own timestamp.
  await mine.delete({ ids: ["n1"] });
  await mine.put(copy);
  await mine.put({ ...copy, content: texts.slice(0, 2), createdAt: new Date("2023-01-01") });
  assert.equal(JSON.parse(await exported(all)).expires_at, undefined);
});

for (const [count, split, own] of [[1, false, 0], [1, true, 40e12], [2, false, 0], [2, true, 0]]) {
  withDocument(`parts give the expiry of one put: ${[count, split, own]}`, async ({ mine, proxy }) => {
    const content = ["cat", "dog"].map((word) => `The ${word} is here. `.repeat(17_000));
    const doc = { content, split, expiresAt: new Date("2999-01-01") };
    const metadata = { _snipdb_replaced_text: { own_expires_ms: own, expires_ms: doc.expiresAt.getTime() } };
    for (const id of ["whole", "parts"]) await mine.put({ ...doc, id, metadata, content: content.slice(0, count) });
    const { expiresAt } = await mine.put({ ...doc, id: "whole" });
    proxy.limit = 400_000;
    assert.deepEqual((await mine.put({ ...doc, id: "parts" })).expiresAt, expiresAt);
    assert.deepEqual((await mine.get("parts")).expiresAt, expiresAt);
  });
}

withDocument("parts over an original are saved now", async ({ mine, proxy }) => {
  proxy.limit = 1 << 20;
  const { updatedAt } = await mine.get("n1");
  await mine.put({ id: "n1", content: texts, createdAt: new Date(updatedAt.getTime() + 1) });
  assert.ok("saved_at" in JSON.parse(await exported(mine)));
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

withDocument("an update is not repeated with its own beginning", async ({ mine, proxy }) => {
  proxy.limit = 2 << 20;
  proxy.before = async (url) => {
    if (!url.includes("/snippets")) return;
    proxy.before = undefined;
    await mine.append("n1", "theirs");
  };
  const update = mine.update("n1", ({ snippets }) => ({ content: [...snippets.map((one) => one.content), ...texts] }));
  await assert.rejects(update, { code: "revision_mismatch", message: /only the beginning/ });
});

withDocument("no parts follow if one node stored the document and the next refuses it", async ({ mine, proxy }) => {
  proxy.before = async (url, init) => {
    [proxy.limit, proxy.before] = [2 << 20, undefined];
    await (await fetch(url, init)).text();
    throw new TypeError("the connection was lost");
  };
  await assert.rejects(mine.put({ id: "n1", content: texts }), { code: "idempotency_key_reused", outcome: "unknown" });
  await assertTexts(mine, texts);
});

const paragraphs = ["cat", "dog", "fox"].map((word) => `The ${word} is here. `.repeat(17_000));
const oneParagraph = 400_000;
const putOrAppend = {
  put: (notes, id, content, { split, signal }) => notes.put({ id, content, split }, { signal }),
  append: (notes, id, content, options) => notes.append(id, content, options),
};

for (const [name, write] of Object.entries(putOrAppend)) {
  for (const split of [false, true]) {
    withDocument(`${name} and its undo go on after a patch, split: ${split}`, async ({ mine, proxy }) => {
      await mine.put({ id: "whole", content: old });
      await write(mine, "whole", paragraphs, { split });
      const want = (await mine.get("whole")).snippets.map(({ content }) => content);
      const seen = new Set();
      proxy.limit = oneParagraph;
      proxy.before = async (url, { body }) => {
        if (!url.includes("/snippets") || seen.has(body)) return;
        seen.add(body);
        await mine.update("n1", { metadata: { tag: randomUUID() } });
      };
      assert.ok((await write(mine, "n1", paragraphs, { split })).metadata.tag);
      await assertTexts(mine, want);

      seen.clear();
      await assert.rejects(write(mine, "n1", [...paragraphs.slice(1), texts[0]], { split }), /undone/);
      await assertTexts(mine, want);
    });

    withDocument(`an aborted ${name} is undone, split: ${split}`, async ({ mine, proxy }) => {
      proxy.limit = oneParagraph;
      for (const [part, applied] of [[1, false], [1, true], [2, false], [2, true]]) {
        const abort = new AbortController();
        let parts = 0;
        proxy.before = async (url, init) => {
          if (!init.headers["If-Match"] || ++parts !== part) return;
          if (applied) await (await fetch(url, init)).text();
          abort.abort();
        };
        await assert.rejects(write(mine, "n1", paragraphs, { split, signal: abort.signal }), { name: "AbortError" });
        await assertTexts(mine, old);
      }
    });
  }
}

withDocument("an undo keeps another writer's text", async ({ mine, proxy, warnings }) => {
  const abort = new AbortController();
  proxy.limit = oneParagraph;
  proxy.before = async (url) => {
    if (!url.includes("/snippets")) return;
    await mine.put({ id: "n1", content: "theirs" });
    abort.abort();
  };
  await assert.rejects(mine.put({ id: "n1", content: paragraphs }, { signal: abort.signal }), { name: "AbortError" });
  await assertTexts(mine, ["theirs"]);
  assert.match(warnings.calls.at(-1).arguments[0], /undoing that has failed/);
});
