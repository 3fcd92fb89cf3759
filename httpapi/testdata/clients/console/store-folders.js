// Stores folders for the table of scenarios in cmd/internal/test/e2e: a request in each line, and a result for each.
//
//   node store-folders.js CHROMIUM URL
import { createInterface } from "node:readline";
import { dropFolder, launch } from "./browser.js";

const [executablePath, url] = process.argv.slice(2);
const browser = await launch(executablePath);
const page = await browser.newPage({ reducedMotion: "reduce" });
page.setDefaultTimeout(60_000);
page.on("pageerror", (error) => console.error(error));
await page.goto(url);
await page.getByRole("heading", { level: 1 }).waitFor();

const dialog = page.locator("dialog");
const addIgnored = dialog.getByRole("button", { name: "Add the ignored files" });
const start = dialog.locator("button[type=submit]");
for await (const line of createInterface({ input: process.stdin })) {
  const { collection, folder, sync, noIgnore } = JSON.parse(line);
  await dropFolder(page, folder);
  await dialog.getByLabel("Into the collection").fill(collection);
  if (sync) await dialog.getByLabel("Delete documents that these files no longer have").check();
  if (noIgnore) {
    await addIgnored.click();
    await addIgnored.waitFor({ state: "detached" });
  }
  // The button is disabled if all files are left out.
  if (await start.isEnabled()) {
    await start.press("Enter");
    const finished = dialog.getByText(/^Import (finished|incomplete)$/);
    const agree = dialog.getByRole("button", { name: "Replace and delete" });
    for (;;) {
      await finished.or(agree).waitFor();
      if (await finished.isVisible()) break;
      await agree.click({ timeout: 5000 }).catch(() => {}); // the last question may just be closing
    }
  }
  const report = await dialog.innerText();
  await page.keyboard.press("Escape");
  await dialog.waitFor({ state: "detached" });
  console.log(JSON.stringify({ report, failed: /documents? refused|would replace|ended early|can't be imported/.test(report) }));
}
await browser.close();
