// What the programs in this folder need of Chromium.
import { chromium } from "playwright-core";

export const launch = (executablePath) =>
  chromium.launch({
    executablePath,
    timeout: 120_000,
    args: [
      "--disable-gpu",
      "--disable-quic",
      "--disable-background-networking",
      "--disable-component-update",
      "--disable-sync",
    ],
  });

/** Drops a folder on the page. A script in the page can only drop files, so this asks the browser itself. */
export async function dropFolder(page, folder) {
  const protocol = await page.context().newCDPSession(page);
  const data = { items: [], files: [folder], dragOperationsMask: 1 };
  for (const type of ["dragEnter", "dragOver", "drop"])
    await protocol.send("Input.dispatchDragEvent", { type, x: 100, y: 300, data });
  await protocol.detach();
}
