// Keeping a chat, and asking about it in the user's time, with real nodes: SNIPDB_ENDPOINTS=http://… node --test
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFile } from "node:fs/promises";
import { stripTypeScriptTypes } from "node:module";
import test from "node:test";
import { Snipdb } from "snipdb";

const endpoints = process.env.SNIPDB_ENDPOINTS?.split(",");
const withNodes = { skip: !endpoints && "SNIPDB_ENDPOINTS names no nodes", timeout: 120_000 };
const [ana, ben] = ["ana", "ben"].map((id) => ["user", id]);

const newCollection = (options) => new Snipdb({ endpoints }).collection(`chats-${randomUUID()}`, options);
const mocked = (fetch) => new Snipdb({ endpoints: "http://n1:8001", fetch }).collection("chats");
const textsOf = (doc) => doc.snippets.map(({ content }) => content);

test("append creates only if asked", withNodes, async () => {
  const chats = newCollection();
  await assert.rejects(chats.append("chat", "late"), { code: "not_found" });
  await assert.rejects(chats.append("chat", "one", { metadata: { n: 1 } }), /no option "metadata"/);
  await assert.rejects(chats.append("chat", "one", { create: true, revision: 3 }), /no option "revision"/);
  await chats.append("chat", "one", { vector: [1, 0], create: true, metadata: { n: 1 } });
  await chats.append("chat", "two", { vector: [0, 1], create: true, metadata: { n: 2 } });
  const chat = await chats.get("chat");
  assert.deepEqual([textsOf(chat), chat.metadata], [["one", "two"], { n: 1 }]);

  await assert.rejects(chats.append("refused", "text", { vector: [1, 0, 0], create: true }), /dimension/);
  assert.equal(await chats.get("refused"), null);
});

test("concurrent first turns are all kept", withNodes, async () => {
  const chats = newCollection({ owner: ana, ids: "per_owner" });
  const turns = Array.from({ length: 8 }, (_, n) => `turn ${n}`);
  await Promise.all(turns.map((turn) => chats.append("chat", turn, { create: true })));
  assert.deepEqual(textsOf(await chats.get("chat")).sort(), turns);
});

test("append does not create under a taken id", withNodes, async () => {
  const chats = newCollection();
  await chats.put({ id: "chat", content: "Ben's", owner: ben });
  const refusal = { code: "owner_conflict", outcome: "not_applied" };
  await assert.rejects(chats.forOwner(ana).append("chat", "Ana's", { create: true }), refusal);
  assert.equal((await chats.get("chat")).content, "Ben's");
});

test("the writer that loses the race appends", async () => {
  const refusals = [[404, "not_found"], [412, "already_exists"]];
  const sent = [];
  const chats = mocked((_, { method, headers, body }) => {
    sent.push([method, headers["If-None-Match"], JSON.parse(body).snippets]);
    const [status, code] = refusals.shift() ?? [];
    return code ? Response.json({ code, outcome: "not_applied" }, { status }) : Response.json({ id: "chat" });
  });
  await chats.append("chat", "turn", { create: true });
  const texts = [{ content: "turn" }];
  assert.deepEqual(sent, [["POST", undefined, texts], ["PUT", "*", texts], ["POST", undefined, texts]]);
});

for (const call of ["search", "recall"]) {
  test(`in ${call}, yesterday is the user's`, withNodes, async () => {
    const chats = newCollection();
    const now = "2026-02-12T08:00:00+09:00"; // in UTC, it is still February 11
    for (const [id, hours] of [["today", 1], ["yesterday", 12], ["before", 36]]) {
      await chats.put({ id, content: "We decided on a logo.", createdAt: new Date(Date.parse(now) - hours * 3600e3) });
    }
    for (const given of [now, `${now}[Asia/Tokyo]`]) {
      assert.equal((await chats[call]("What did we decide yesterday?", { now: given }))[0].id, "yesterday");
    }
  });

  test(`in ${call}, the JSON of results has the user's offset`, withNodes, async () => {
    const chats = newCollection();
    const createdAt = new Date("2025-12-31T02:00:00Z");
    await chats.put({ id: "chat", content: "logo", createdAt });
    for (const [now, shown] of [
      ["2026-01-01T10:00:00-08:00", "2025-12-30T18:00:00.000-08:00"],
      ["2026-01-01T10:00:00+05:30[Asia/Kolkata]", "2025-12-31T07:30:00.000+05:30"],
      ["2026-01-01T10:00:00Z", "2025-12-31T02:00:00.000Z"],
      [undefined, "2025-12-31T02:00:00.000Z"],
    ]) {
      const [found] = await chats[call]("logo", { now });
      assert.deepEqual(found.createdAt, createdAt);
      assert.equal(JSON.parse(JSON.stringify(found)).createdAt, shown);
    }
  });

  test(`in ${call}, now needs an offset`, async () => {
    const chats = mocked(() => assert.fail("nothing is to be sent"));
    for (const now of [new Date(), Date.now(), "2026-02-12T08:00:00", "2026-02-12", ""]) {
      await assert.rejects(chats[call]("yesterday", { now }), { name: "TypeError", message: /with its offset/ });
    }
  });
}

/** Runs the README's example on a new collection. Returns a function that sends a message and returns its prompt. */
async function readmeChat() {
  const readme = await readFile(new URL("../README.md", import.meta.url), "utf8");
  const [, example] = /## Chats.*?```ts\n(.*?)```/s.exec(readme);
  const code = stripTypeScriptTypes(`export default async (db) => { ${example}; return chat; }`);
  const { default: run } = await import(`data:text/javascript,${encodeURIComponent(code)}`);
  const chat = await run({ collection: (_, options) => newCollection(options) });
  return async (thread, message, reply = "Noted.") => {
    let prompt;
    await chat(thread, "Asia/Tokyo", message, (given) => {
      prompt = given;
      return Promise.resolve(reply);
    });
    return prompt;
  };
}

test("the README's chat has each turn once", withNodes, async () => {
  const say = await readmeChat();
  const replies = [0, 1, 2, 3].map((n) => `Sourdough tip ${n}.`);
  for (const reply of replies) await say("bread", "More about sourdough.", reply);
  for (const thread of ["other", "bread"]) {
    const prompt = await say(thread, "What were your sourdough tips?");
    assert.deepEqual(prompt.match(/Sourdough tip \d\./g), replies);
  }
});

test("the README's chat knows the last chat", withNodes, async () => {
  const say = await readmeChat();
  await say("cat", "Miso is ill.");
  await say("boiler", "My Vaillant leaks.");
  for (let n = 0; n < 12; n++) await say("boiler", `Where did we leave off? ${n}`); // these fill the hits of the search
  await say("cat", "She sleeps.");
  await say("cat", "She eats again.", "Skip tomorrow's pill.");
  await say("new", "Hello.");
  const prompt = await say("new", "Where did we leave off?");
  for (const words of ["Miso", "Vaillant", "She eats again.", "Skip tomorrow's pill."]) {
    assert.ok(prompt.includes(words), words);
  }
});

test("the README's chat takes any message", withNodes, async () => {
  const say = await readmeChat();
  const log = "x".repeat(3999) + "😀" + "worker 7 has lost its lease\n".repeat(2500);
  assert.equal(JSON.parse(await say("log", log)).message, log);
  assert.ok((await say("other", "Which worker has lost its lease?")).length < log.length / 4);
  assert.ok((await say("log", "Thanks.")).length < log.length / 2);
});

test("no caller gets the incomplete response to a retry", async () => {
  let now = { id: "chat", title: "Now", metadata: { n: 2 }, revision: 2 };
  const chats = mocked((_, { method }) => {
    if (method !== "GET") return Response.json({ id: "chat", revision: 1, incomplete: true, notes: ["changed"] });
    return now ? Response.json(now) : Response.json({ code: "not_found" }, { status: 404 });
  });
  for (const stored of [await chats.update("chat", { title: "Then" }), await chats.append("chat", "A turn.")]) {
    assert.deepEqual([stored.title, stored.metadata, stored.revision], ["Now", { n: 2 }, 2]);
  }
  now = undefined;
  const unknown = { code: "outcome_unknown", outcome: "unknown" };
  await assert.rejects(chats.update("chat", { title: "Then" }), unknown);
  await assert.rejects(chats.remember("A fact."), unknown);
  await assert.rejects(chats.forget("chat"), unknown);
});
