// Stores folders for the table of scenarios in cmd/internal/test/e2e: a request in each line, and a result for each.
import { createInterface } from "node:readline";
import { Snipdb } from "snipdb";

console.warn = () => {}; // folders.test.js checks the warnings

const db = new Snipdb({ endpoints: process.argv[2] });
for await (const line of createInterface({ input: process.stdin })) {
  const { collection, folder, noIgnore, sync } = JSON.parse(line);
  try {
    const { skipped } = await db.collection(collection).putFolder(folder, { noIgnore, sync });
    console.log(JSON.stringify({ report: [...skipped].join("; "), failed: false }));
  } catch (error) {
    const report = error.errors?.map(({ id, detail }) => `${id}: ${detail}`).join("; ") ?? error.stack;
    console.log(JSON.stringify({ report, failed: true }));
  }
}
