// The cases that all clients are held to: ../../CASES.md explains their form.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import test from "node:test";
import { run, seconds } from "./clock.js";
import { Snipdb } from "snipdb";

const load = async (path) => JSON.parse(await readFile(new URL(path, import.meta.url), "utf8"));
const cases = [...(await load("../../cases.json")), ...(await load("../../owner-cases.json"))];
const openAPI = await load("../../../openapi.json");

for (const one of cases) {
  if (!one.codes) {
    test(one.name, () => runCase(one));
    continue;
  }
  const codes = Object.entries(openAPI["x-snipdb-problems"]).filter(([, { retry }]) => retry === one.codes);
  assert.ok(codes.length > 0, `no code has the retry ${one.codes}`);
  for (const [code, { status }] of codes) {
    const text = JSON.stringify(one).replaceAll('"$status"', status).replaceAll("$code", code);
    test(`${one.name}: ${code}`, () => runCase(JSON.parse(text)));
  }
}

async function runCase({ calls, timeout, collection }) {
  const nodes = new Nodes();
  const db = new Snipdb({
    endpoints: ["http://n1:8001", "http://n2:8001"],
    fetch: (url, init) => nodes.answer(new URL(url), init),
    ...(timeout && { timeout: 1000 * timeout }),
  });
  const notes = db.collection("notes", collection);
  for (const { call, args, requests, returns, raises, within = Infinity } of calls) {
    nodes.expect(requests);
    const began = seconds();
    const result = await run(make[call](notes, args)).catch((error) => error);
    assert.deepEqual(nodes.failures, []);
    if (!raises && result instanceof Error) throw result;
    if (raises) matches(raises, result, "the error");
    if (returns !== undefined) matches(returns, result, "the result");
    assert.ok(seconds() - began <= within, `it took ${seconds() - began} s`);
    assert.ok(nodes.script.every(({ repeat }) => repeat), `these did not come: ${JSON.stringify(nodes.script)}`);
    if (args.count && !raises) assert.deepEqual(nodes.stored.toSorted(), idsOf(args.count).toSorted());
  }
}

const json = (status, body) => Response.json(body, { status });

for (const [last, embedded] of [[201, true], [503, false]]) {
  test(`what is stored stays stored: ${last} after waiting for vectors`, async (t) => {
    const warn = t.mock.method(console, "warn", () => {});
    const keys = [];
    const fetch = async (_, { method, headers }) => {
      if (method === "GET") return json(last, {});
      keys.push(headers["Idempotency-Key"]);
      await new Promise((resolve) => setTimeout(resolve, 10_000));
      return json(keys.length === 1 ? 202 : last, { id: "n1", revision: 7 });
    };
    const notes = new Snipdb({ endpoints: "http://n1:8001", fetch }).collection("notes");
    const stored = await run(notes.put({ id: "n1", content: "text" }, { wait: "embedded" }));
    assert.equal(stored.embedded, embedded);
    assert.deepEqual(keys, [keys[0], keys[0]]);
    assert.equal(warn.mock.callCount(), embedded ? 0 : 1);
  });
}

const waiting = {
  put: [{ id: "n1", content: "text" }],
  append: ["n1", "text"],
  putMany: [[{ id: "n1", content: "text" }]],
  putFile: [new File(["text"], "n1")],
  batch: [[{ op: "put", id: "n1", content: "text" }]],
  remember: ["text"],
};

/** Returns a node at which one of ten texts gets its vector every ten seconds, until the embedder stops. */
function slowEmbedder(stopsAt) {
  const began = seconds();
  const result = { id: "n1", revision: 7, results: [], embedder: "local", documents: 1, ids: ["n1"] };
  return async (url, { method }) => {
    const { pathname, searchParams } = new URL(url);
    const done = Math.min(Math.floor((seconds() - began) / 10), stopsAt);
    const snippets = Array.from({ length: 10 }, (_, i) => ({ content: "text", embedded: i < done }));
    if (method === "GET") return json(200, { items: [{ ...result, snippets }] });
    if (!searchParams.has("wait")) return json(200, result);
    await new Promise((resolve) => setTimeout(resolve, parseInt(searchParams.get("timeout"))));
    if (!pathname.endsWith("/import")) return json(202, result);
    const lines = `${JSON.stringify({ ...result, status: 201 })}\n{"done":true,"status":202}\n`;
    return new Response(lines, { headers: { "Content-Type": "application/x-ndjson" } });
  };
}

test("putMany's own vectors need no embedder if the node hasn't waited", async (t) => {
  const warn = t.mock.method(console, "warn", () => {}).mock;
  const lines = '{"status":201,"revision":7}\n{"done":true}\n';
  const fetch = (url) =>
    new URL(url).pathname.endsWith("/import")
      ? new Response(lines, { headers: { "Content-Type": "application/x-ndjson" } })
      : json(200, { name: "notes" });
  const notes = new Snipdb({ endpoints: ["http://n1:8001"], fetch }).collection("notes");
  await notes.putMany([{ content: "tea", vector: [0, 1] }], { wait: "embedded" });
  assert.equal(warn.callCount(), 0);
  await notes.putMany([{ content: "tea" }], { wait: "embedded" });
  assert.equal(warn.callCount(), 1);
});

for (const [call, args] of Object.entries(waiting)) {
  test(`${call} waits while there is progress, within the caller's timeout`, async (t) => {
    const warn = t.mock.method(console, "warn", () => {}).mock;
    for (const { stopsAt = 10, ofClient, ofCall, ends } of [
      { ends: 100 },
      { stopsAt: 5, ends: 80 },
      { stopsAt: 0, ends: 30 },
      { ofClient: 45_000, ends: 45 },
      { ofCall: 45_000, ends: 45 },
    ]) {
      warn.resetCalls();
      const began = seconds();
      const db = new Snipdb({ endpoints: "http://n1:8001", fetch: slowEmbedder(stopsAt), timeout: ofClient });
      await run(db.collection("notes")[call](...args, { wait: "embedded", timeout: ofCall }));
      assert.ok(Math.abs(seconds() - began - ends) <= 2, `it took ${seconds() - began} s, not ${ends}`);
      assert.equal(warn.callCount(), ends === 100 ? 0 : 1);
    }
  });
}

test("vectors from before a write are no progress", async (t) => {
  t.mock.method(console, "warn", () => {});
  // The write adds a text that never gets its vector. `earlier` says which of the other texts have one.
  for (const { call, args = waiting[call], title = "Chat", earlier = [true, true], ends = 30 } of [
    ...["put", "append", "putFile", "batch", "remember"].map((name) => ({ call: name })),
    { call: "append", earlier: [true, false] },
    { call: "batch", args: [[{ op: "append", id: "n1", content: "text" }]], earlier: [true, false] },
    // The first text may have got its vector while the node waited.
    { call: "put", title: "", earlier: [true, false], ends: 60 },
    { call: "put", title: "A new title, under which one text is embedded again", earlier: [true, false], ends: 60 },
  ]) {
    const result = { id: "n1", title, revision: 7, results: [], documents: 1, ids: ["n1"] };
    const snippets = [...earlier.map((embedded) => ({ embedded, revision: 6 })), { embedded: false, revision: 7 }];
    const fetch = async (url, { method }) => {
      if (method === "GET") return json(200, { items: [{ ...result, snippets }] });
      await new Promise((resolve) => setTimeout(resolve, parseInt(new URL(url).searchParams.get("timeout"))));
      return json(202, result);
    };
    const began = seconds();
    const notes = new Snipdb({ endpoints: "http://n1:8001", fetch }).collection("notes");
    await run(notes[call](...args, { wait: "embedded" }));
    assert.ok(Math.abs(seconds() - began - ends) <= 2, `${call} took ${seconds() - began} s, not ${ends}`);
  }
});

test("a file waits for longer than a node does", async () => {
  const stored = { documents: 1, snippets: 1, ids: ["a.md"], failed: 0 };
  const responses = [json(202, { ...stored, deleted: 1 }), json(200, stored)];
  const fetch = async () => {
    await new Promise((resolve) => setTimeout(resolve, 59_000));
    return responses.shift();
  };
  const notes = new Snipdb({ endpoints: "http://n1:8001", fetch, timeout: 600_000 }).collection("notes");
  const { deleted } = await run(notes.putFile(new File(["text"], "a.md"), { wait: "embedded" }));
  assert.deepEqual([responses.length, deleted], [0, 1]); // the result is that of the first response
});

test("twelve updates of a document are in each other's way once", async () => {
  let [reads, refused] = [0, 0];
  const fetch = async (_, { method, headers }) => {
    await new Promise((resolve) => setTimeout(resolve, 5));
    if (method === "PATCH" && headers["If-Match"] !== `"${reads + 1}"`) {
      refused++;
      return json(412, { code: "revision_mismatch", outcome: "not_applied" });
    }
    if (method === "PATCH") reads++;
    return json(200, { id: "n1", revision: reads + 1, metadata: { reads } });
  };
  const notes = new Snipdb({ endpoints: "http://n1:8001", fetch }).collection("notes");
  const increase = () => notes.update("n1", ({ metadata }) => ({ metadata: { reads: metadata.reads + 1 } }));
  await run(Promise.all(Array.from({ length: 12 }, increase)));
  assert.deepEqual([reads, refused], [12, 11]);
});

test("one id to delete is not taken for its letters", async () => {
  const deleted = [];
  const fetch = (url) => {
    deleted.push(...new URL(url).searchParams.getAll("id"));
    return Promise.resolve(json(200, { deleted: 1, more: false }));
  };
  const notes = new Snipdb({ endpoints: "http://n1:8001", fetch }).collection("notes");
  await notes.delete({ ids: "n1" });
  assert.deepEqual(deleted, ["n1"]);
});

const idsOf = (count) => Array.from({ length: count }, (_, i) => `n${i + 1}`);

const make = {
  put: (notes, args) => notes.put(args),
  put_many: (notes, { count, bytes }) =>
    notes.putMany(idsOf(count).map((id) => ({ id, content: "x".repeat(bytes) }))),
  put_file: (notes, { name, content, ...options }) => notes.putFile(new File([content], name), options),
  remember: (notes, { text }) => notes.remember(text),
  forget: (notes, { ids, dry_run: dryRun }) => notes.forget(ids, { dryRun }),
  append: (notes, { id, content }) => notes.append(id, content),
  get: (notes, { id, ...options }) => notes.get(id, options),
  search: (notes, { text, vector, ...options }) => notes.search(text ?? vector, options),
  update: (notes, { id, increment }) =>
    notes.update(id, ({ metadata }) => ({ metadata: { [increment]: metadata[increment] + 1 } })),
  list: (notes, options) => collect(notes.list(options)),
  changes: (notes, options) => collect(notes.changes(options)),
  update_many: (notes, options) => notes.updateMany(options),
  delete: (notes, { count, ...options }) => notes.delete(count ? { ids: idsOf(count) } : options),
  count: (notes, options) => notes.count(options),
};

async function collect(items) {
  const all = [];
  for await (const item of items) all.push(item);
  return all;
}

/** Checks that a value has all of what is wanted. Objects may have more. */
function matches(wanted, value, what) {
  if (wanted === null) return assert.equal(value ?? null, null, what);
  if (typeof wanted !== "object") return assert.equal(value, wanted, what);
  if (Array.isArray(wanted)) assert.equal(value?.length, wanted.length, `the length of ${what}`);
  for (const [name, part] of Object.entries(wanted)) matches(part, value?.[name], `${name} of ${what}`);
}

/** Nodes that answer as a case says. */
class Nodes {
  names = new Map();
  failures = [];

  expect(requests) {
    this.script = structuredClone(requests);
    this.answered = undefined;
    this.stored = [];
  }

  async answer(url, init) {
    if (url.pathname === "/readyz") return new Response(); // a probe
    const request = this.script[0];
    if (!request) {
      this.failures.push(`unexpected: ${init.method} ${url}`);
      return Response.error();
    }
    if (!request.repeat) this.script.shift();
    const lines = url.pathname.endsWith("/import") ? init.body.trim().split("\n") : [];
    const ids = lines.map((line) => JSON.parse(line).id);
    try {
      this.check(request, url, init, ids);
    } catch (error) {
      this.failures.push(error.message);
    }
    try {
      return await this.reply(request.answer, init.signal, ids);
    } finally {
      this.answered = seconds();
    }
  }

  check({ request, node, headers, query, body, ids, pause, max_bytes, max_lines }, url, init, sent) {
    if (request) assert.equal(`${init.method} ${url.pathname}`, request);
    if (node) this.checkName(node, url.host);
    for (const [name, value] of Object.entries(headers ?? {})) this.checkName(value, init.headers[name]);
    for (const [name, value] of Object.entries(query ?? {})) {
      const got = url.searchParams.get(name);
      if (typeof value === "object" && value !== null) assert.deepEqual(JSON.parse(got), value);
      else assert.equal(got, value, name);
    }
    if (body) matches(body, JSON.parse(init.body), "the body");
    if (ids) assert.deepEqual(sent, ids);
    if (max_bytes) assert.ok(Buffer.byteLength(init.body) <= max_bytes);
    if (max_lines) assert.ok(sent.length <= max_lines);
    if (pause && this.answered !== undefined) {
      const took = seconds() - this.answered;
      assert.ok(took >= pause[0] && took <= pause[1], `the pause was ${took} s, not ${pause}`);
    }
  }

  /** Equal names that begin with $ stand for equal values, others for others. */
  checkName(name, value) {
    if (!name.startsWith("$")) return assert.equal(value, name);
    if (!this.names.has(name)) {
      assert.ok(![...this.names.values()].includes(value), `${value} came before`);
      this.names.set(name, value);
    }
    assert.equal(value, this.names.get(name), name);
  }

  async reply(answer, signal, ids) {
    if (answer === "lost") throw new TypeError("fetch failed", { cause: new Error("other side closed") });
    if (answer === "silence") {
      await new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
    }
    if (answer === "stored") {
      const lines = ids.map((id, i) => ({ line: i + 1, id, status: 201, revision: i + 1 }));
      answer = { status: 200, lines: [...lines, { done: true, last_line: ids.length }] };
    }
    const { status, headers, body, lines, then, after } = answer;
    if (after) await new Promise((resolve) => setTimeout(resolve, 1000 * after));
    signal.throwIfAborted();
    let [type, text] = typeof body === "string" ? ["text/html", body] : ["application/json", JSON.stringify(body)];
    if (lines) [type, text] = ["application/x-ndjson", lines.map((line) => `${JSON.stringify(line)}\n`).join("")];
    for (const line of lines ?? []) if (line.status < 300) this.stored.push(line.id);
    const stream = new ReadableStream({
      start(controller) {
        controller.enqueue(new TextEncoder().encode(text));
        if (then !== "lost") controller.close();
      },
      pull(controller) {
        controller.error(new TypeError("terminated"));
      },
    });
    return new Response(stream, { status, headers: { "Content-Type": type, ...headers } });
  }
}
