// Makes each call on documents. TestTypeScriptCoversTheAPI compares the requests with openapi.json.
import { Snipdb } from "snipdb";

const notes = new Snipdb({ endpoints: process.argv[2] }).collection("typescript", { owner: ["user", "ana"] });
await notes.put({ id: "a", content: "text", vector: [1] }, { wait: "embedded" });
await notes.putMany([{ id: "b", content: "text" }]);
await notes.putFile(new Blob(["text"]), { name: "c.txt" });
await notes.putFolder(import.meta.dirname, { sync: true, skip: () => true });
await notes.batch([{ op: "put", id: "d", content: "text" }]);
await notes.append("a", "more");
await notes.update("a", { title: "Title" });
await notes.get("a", { vectors: true });
await notes.get(["a"]);
await notes.search("text");
await notes.forget((await notes.remember("fact", { wait: false })).id);
await notes.recall("fact");
await notes.page({ order: "id", cursor: (await notes.page({ limit: 1 })).nextCursor, vectors: true, partial: true });
let cursor;
for await (const change of notes.changes({ vectors: true })) cursor = change.cursor;
await notes.changes({ cursor, follow: true, onCaughtUp: () => notes.delete({ ids: ["a"] }) }).next();

const now = new Date();
const times = { createdSince: now, createdBefore: now, updatedSince: now, updatedBefore: now };
for (const where of [{ n: "short" }, { n: "too long for a URL".repeat(500) }]) {
  await notes.page({ where, orderBy: "n", ...times });
  await notes.countBy("n", { where, limit: 1, ...times });
  await notes.countByOwner({ where, limit: 1, ...times });
  await notes.updateMany({ where, metadata: { n: 1 }, ...times });
  await notes.delete({ where, ...times });
}
