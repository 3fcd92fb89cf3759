// The client with Node.js's own fetch, and a mock node that has TLS and HTTP/2.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createSecureServer } from "node:http2";
import { connect, createServer } from "node:net";
import test from "node:test";
import { setDefaultCACertificates } from "node:tls";
import { Snipdb } from "snipdb";

/** Starts a node behind a gateway, whose function `forget` makes the open connections silent. */
async function startGateway(t) {
  const request = "req -x509 -newkey ed25519 -noenc -keyout - -subj /CN=n -addext subjectAltName=IP:127.0.0.1";
  const pem = execFileSync("openssl", request.split(" "), { encoding: "utf8", stdio: "pipe" });
  setDefaultCACertificates([pem]);
  const versions = [];
  const node = createSecureServer({ key: pem, cert: pem, allowHTTP1: true }, ({ httpVersion }, response) => {
    versions.push(httpVersion);
    response.writeHead(200, { "Content-Type": "application/json" }).end('{"items":[]}');
  });
  const sockets = [];
  const gateway = createServer((near) => {
    const far = connect(node.address().port, "127.0.0.1");
    for (const socket of [near, far]) sockets.push(socket.on("error", () => {}));
    near.pipe(far).pipe(near);
  });
  for (const server of [node, gateway]) await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    for (const socket of sockets) socket.destroy();
    for (const server of [node, gateway]) server.close();
  });
  const forget = () => sockets.forEach((socket) => socket.unpipe());
  return { endpoints: `https://127.0.0.1:${gateway.address().port}`, versions, forget };
}

test("a silent connection costs one attempt", async (t) => {
  const { endpoints, versions, forget } = await startGateway(t);
  const retries = [];
  const db = new Snipdb({ endpoints, onRetry: (error) => retries.push(error) });
  await db.collections();
  forget();
  await assert.rejects(db.collections({ signal: AbortSignal.timeout(100) }), { name: "TimeoutError" });
  await db.collections();
  assert.deepEqual([versions, retries], [["2.0", "1.1"], []]);
});
