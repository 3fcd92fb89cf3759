// Twelve writers put notes until the standard input ends. Then each note must be there once, and in the copy that a
// consumer keeps from the change feed meanwhile.
// SNIPDB_ENDPOINTS=http://…,http://… node test/writers.js
import { isDeepStrictEqual } from "node:util";
import { Snipdb } from "snipdb";

const writers = 12;
const notes = new Snipdb({ endpoints: process.env.SNIPDB_ENDPOINTS.split(",") }).collection("writers");
const written = [];
let stopped = false;
process.stdin.on("end", () => (stopped = true)).resume();

await notes.put({ id: "counter", content: "notes", metadata: { count: 0 } });

async function mirror() {
  const copy = new Map();
  for await (const { id, document } of notes.changes({ follow: true })) {
    if (id === "last") break;
    if (id !== "counter") copy.set(id, document.content);
  }
  return [...copy.values()];
}
const mirrored = mirror();

async function write(writer) {
  for (let i = 0; !stopped; i++) {
    const content = `note ${i} of writer ${writer}`;
    // The cluster would keep two notes if a repeated request were applied twice.
    if (i % 2 === 0) await notes.put({ content });
    else await notes.putMany([{ content }]);
    if (writer === 0) await notes.update("counter", ({ metadata }) => ({ metadata: { count: metadata.count + 1 } }));
    if (written.push(content) % 100 === 0) console.log(`${written.length} notes`);
  }
}
await Promise.all(Array.from({ length: writers }, (_, writer) => write(writer)));

const found = [];
let count = 0;
for await (const { id, content, metadata } of notes.list()) {
  if (id === "counter") count = metadata.count;
  else found.push(content);
}
await notes.put({ id: "last", content: "ends the consumer" });
const once = [found, await mirrored].every((texts) => isDeepStrictEqual(texts.toSorted(), written.toSorted()));
const counted = count === written.filter((content) => content.endsWith(" 0")).length;
console.log(`${written.length} notes written, ${found.length} found, ${count} counted`);
process.exitCode = once && counted ? 0 : 1;
