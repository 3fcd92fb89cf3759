// LangChain's vector store with real nodes: SNIPDB_ENDPOINTS=http://…,http://… node --test
import assert from "node:assert/strict";
import test from "node:test";
import { Document } from "@langchain/core/documents";
import { Embeddings } from "@langchain/core/embeddings";
import { Snipdb } from "snipdb";
import { SnipdbVectorStore } from "snipdb/langchain";

const endpoints = process.env.SNIPDB_ENDPOINTS?.split(",");
const options = { skip: !endpoints && "SNIPDB_ENDPOINTS names no nodes", timeout: 120_000 };

/** Counts letters. */
class Letters extends Embeddings {
  embedDocuments(texts) {
    return Promise.all(texts.map((text) => this.embedQuery(text)));
  }

  embedQuery(text) {
    return Promise.resolve(Array.from("abcdefgh", (letter) => text.split(letter).length - 1));
  }
}

let collections = 0;
const config = () => ({
  collection: new Snipdb({ endpoints }).collection(`langchain-${Date.now()}-${++collections}`),
});
const texts = (documents) => documents.map(({ pageContent }) => pageContent);

test("documents are added, found and deleted", options, async () => {
  const store = new SnipdbVectorStore(new Letters({}), config());
  assert.deepEqual(await store.similaritySearch("a", 1), [], "before the first document");

  const documents = [
    new Document({ id: "1", pageContent: "aaa", metadata: { lang: "en", page: 1 } }),
    new Document({ pageContent: "aab", metadata: { lang: "de", page: 2 } }),
    new Document({ pageContent: "ccc", metadata: { lang: "en", page: 3 } }),
  ];
  const ids = await store.addDocuments(documents, { ids: undefined });
  assert.equal(ids[0], "1");
  assert.equal(new Set(ids).size, 3);

  assert.deepEqual(texts(await store.similaritySearch("a", 2)), ["aaa", "aab"]);
  const [[document, score]] = await store.similaritySearchWithScore("c", 1);
  assert.deepEqual(document, new Document({ ...documents[2], id: ids[2] }));
  assert.ok(Math.abs(score - 1) < 1e-6, `the score is ${score}`);
  assert.deepEqual(texts(await store.similaritySearch("a", 4, { lang: "en", page: { $lt: 3 } })), ["aaa"]);
  assert.deepEqual(texts(await store.asRetriever({ k: 1, filter: { lang: "de" } }).invoke("a")), ["aab"]);

  await store.addDocuments([new Document({ pageContent: "aaaa" })], { ids: ["1"] }); // replaces it
  assert.deepEqual(texts(await store.similaritySearch("a", 1)), ["aaaa"]);
  await assert.rejects(store.delete({ ids: ["1"], filter: { lang: "fr" } }), TypeError);
  await store.delete({ ids: ["1"] });
  assert.deepEqual(texts(await store.similaritySearch("a", 1)), ["aab"]);
  await store.delete({ filter: { lang: "en" } });
  assert.deepEqual(texts(await store.similaritySearch("a", 4)), ["aab"]);
});

test("maximal marginal relevance leaves out what is alike", options, async () => {
  const metadata = { of: "all" };
  const store = await SnipdbVectorStore.fromTexts(["aaaab", "aaaabb", "aaacc"], metadata, new Letters({}), config());
  assert.deepEqual(texts(await store.similaritySearch("aaaab", 2)), ["aaaab", "aaaabb"]);
  const search = { k: 2, lambda: 0.1 };
  assert.deepEqual(texts(await store.maxMarginalRelevanceSearch("aaaab", search)), ["aaaab", "aaacc"]);
  const retriever = store.asRetriever({ k: 2, searchType: "mmr", searchKwargs: { lambda: 0.1 } });
  const found = await retriever.invoke("aaaab");
  assert.deepEqual(texts(found), ["aaaab", "aaacc"]);
  assert.deepEqual(found[0].metadata, metadata);
});

test("a question has no operators", options, async () => {
  const store = await SnipdbVectorStore.fromTexts(["aaa", "ccc"], {}, new Letters({}), config());
  for (const searchType of ["similarity", "mmr"]) {
    assert.deepEqual(texts(await store.asRetriever({ k: 1, searchType }).invoke('-aaa +zzz "x y"')), ["aaa"]);
  }
});

test("a blank page is stored with the others", options, async () => {
  const { collection } = config();
  const store = await SnipdbVectorStore.fromTexts(["aaa", "", "ccc"], {}, new Letters({}), { collection });
  assert.equal(await collection.count(), 3);
  assert.deepEqual(texts(await store.similaritySearch("c", 3)), ["ccc", "aaa"]);
});

test("the store ignores no condition", async () => {
  const db = new Snipdb({ endpoints: "http://n1:8001", fetch: () => assert.fail("nothing is to be sent") });
  const collection = db.collection("notes");
  const store = new SnipdbVectorStore(new Letters({}), { collection });
  const filter = { n: 1 };
  for (const wrong of [{ owner: undefined }, { owner: ["user", "ana"] }, { owners: null }, { userId: "ana" }]) {
    assert.throws(() => new SnipdbVectorStore(new Letters({}), { collection, ...wrong }), /no option/);
    await assert.rejects(store.maxMarginalRelevanceSearch("a", { k: 1, ...wrong }), /no option/);
    await assert.rejects(store.addDocuments([{ pageContent: "a", metadata: {} }], wrong), /no option/);
    await assert.rejects(store.delete({ filter, ...wrong }), /no option/);
  }
  await assert.rejects(store.delete({ filter, ids: undefined }), /give it a value/);
  await assert.rejects(store.delete({ ids: ["1"], filter: undefined }), /give it a value/);
});
