// tsc checks here that the classes are as index.d.ts and langchain.d.ts declare them, and that the types find mistakes.
import type { EmbeddingsInterface } from "@langchain/core/embeddings";
import { PutManyError, QuotaError, Snipdb, SnipdbError } from "../src/index.js";
import * as errors from "../src/errors.js";
import { SnipdbVectorStore } from "../src/langchain.js";
import * as client from "../src/snipdb.js";
import * as vectorstore from "../src/vectorstore.js";

export const declared: [typeof Snipdb, typeof SnipdbError, typeof PutManyError, typeof QuotaError] = [
  client.Snipdb,
  errors.SnipdbError,
  errors.PutManyError,
  errors.QuotaError,
];

export const declaredForLangChain: typeof SnipdbVectorStore = vectorstore.SnipdbVectorStore;

interface Meta {
  lang: "de" | "en";
  reads: number;
  place?: { city: string };
}

export async function use(db: Snipdb): Promise<void> {
  const notes = db.collection<Meta>("notes", { owner: ["agent", "a1"] });
  await notes.put({ content: "text", metadata: { lang: "de", reads: 0 } });
  const doc = await notes.get("n1");
  const reads: number | undefined = doc?.metadata.reads;
  const hits = await notes.search("text", { where: { lang: "de", reads: { $gt: reads }, "place.city": "Rome" } });
  const city: string | undefined = hits[0]?.metadata.place?.city;
  await notes.update("n1", ({ metadata }) => ({ metadata: { reads: metadata.reads + 1, place: null }, title: city }));

  // @ts-expect-error: the metadata has no such language
  await notes.put({ content: "text", metadata: { lang: "fr", reads: 0 } });
  // @ts-expect-error: the metadata has no such field
  await notes.count({ where: { language: "de" } });
  // @ts-expect-error: a document has a content
  await notes.put({ id: "n1" });
  // @ts-expect-error: several ids give several documents
  (await notes.get(["n1"])).metadata;

  for await (const change of notes.changes({ cursor: null })) {
    // @ts-expect-error: a reset has no id
    change.id;
    if (change.reset || change.deleted) continue;
    // @ts-expect-error: a document may have no owner
    await notes.forOwner(change.owner).put(change.document);
  }
  const guest = notes.forOwner(["user", "guest"], { forceOwner: true });
  await guest.append("chat", "turn", { create: true, metadata: { reads: 0 } });
  (await guest.recall("text", { now: "2026-05-08T18:00:00+09:00", neighbors: 1 }))[0]?.before;
  [{ type: "user", id: "ana" }].map(notes.forOwner.bind(notes)); // map's second argument isn't taken for options
  // @ts-expect-error: a Date has no offset
  await notes.search("text", { now: new Date() });
  // @ts-expect-error: the ids are fixed when a collection is created
  await notes.configure({ ids: "per_owner" });
}

export async function useWithLangChain(db: Snipdb, embeddings: EmbeddingsInterface): Promise<string[]> {
  const store = new SnipdbVectorStore(embeddings, { collection: db.collection("notes") });
  await store.similaritySearch("text", 3, { lang: "de" });
  await store.delete({ filter: { lang: "de" } });

  // @ts-expect-error: the store needs a collection, not its name
  new SnipdbVectorStore(embeddings, { collection: "notes" });
  // @ts-expect-error: ids are a list
  await store.delete({ ids: "n1" });
  return store.addDocuments([{ pageContent: "text", metadata: {} }]);
}
