#!/usr/bin/env node
// A TCP proxy that checks each connection with Lapse, and closes it when its grant expires or is revoked. See docs/guides/custom-proxies.md.
//
//     tcp_proxy.mjs PORT TARGET-HOST TARGET-PORT RESOURCE CERTIFICATE KEY CA-FILE
//
// Clients authenticate with TLS certificates. The environment variable LAPSE_AGENT contains the agent's URL.
import { readFileSync } from "node:fs";
import net from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import tls from "node:tls";

const [port, host, targetPort, resource, certificate, key, caFile] = process.argv.slice(2);
const agent = process.env.LAPSE_AGENT ?? "http://127.0.0.1:7480";
const connections = new Map(); // Maps a connection's name to its client and target sockets.
let program = {}; // Contains {program: ID of this run} while the event stream is open.

const closed = (socket) => new Promise((resolve) => socket.on("close", resolve));
// Resets both sockets, which also discards the data in the kernel's send buffers.
const cut = (name) => connections.get(name)?.forEach((side) => side.resetAndDestroy());

async function ask(path, question) {
  const body = JSON.stringify({ ...program, ...question });
  return (await fetch(agent + path, { method: "POST", headers: { "Content-Type": "application/json" }, body })).json();
}

async function followAgent() {
  const silence = new AbortController();
  const timer = setTimeout(() => silence.abort(), 5000);
  const { body } = await fetch(`${agent}/v1/connections?program=tcp_proxy`, { signal: silence.signal });
  let text = "";
  for await (const piece of body.pipeThrough(new TextDecoderStream())) {
    timer.refresh();
    const lines = (text + piece).split("\n");
    text = lines.pop();
    for (const line of lines.filter((line) => line.startsWith("data: "))) {
      const event = JSON.parse(line.slice(6));
      if (event.program) program = event;
      else cut(event.connection);
    }
  }
}

async function serve(client, name) {
  const who = client.getPeerX509Certificate().toString();
  const answer = await ask("/v1/check", { connection: name, certificate: who, resource, action: "connect" });
  if (!answer.permit || client.destroyed) return;
  const target = net.connect(targetPort, host).on("error", () => client.destroy());
  connections.get(name).push(target);
  client.on("close", () => target.destroy()).pipe(target).pipe(client);
  await Promise.all([closed(client), closed(target)]);
}

const files = { cert: readFileSync(certificate), key: readFileSync(key), ca: readFileSync(caFile) };
const server = tls.createServer({ ...files, requestCert: true });
server.on("connection", (socket) => {
  const name = `${socket.remoteAddress}:${socket.remotePort}`;
  connections.set(name, [socket]); // Record the connection first, because a close event can precede the response to the check.
  socket.on("error", () => {}).on("close", () => connections.delete(name));
});
server.on("secureConnection", async (client) => {
  const name = `${client.remoteAddress}:${client.remotePort}`;
  await serve(client.on("error", () => {}), name).catch(console.error);
  client.destroy();
  await ask("/v1/connections", { ended: name }).catch(console.error); // Report only after both sockets are closed, because a revocation waits for this.
});
// Bind the port before opening the stream. A new stream confirms that the previous run has exited, and a free port proves it.
await new Promise((resolve) => server.listen(port, "127.0.0.1", resolve));

for (;;) {
  await followAgent().catch((error) => console.error("lost the connection to the agent:", error.message));
  program = {};
  // Close the existing connections, because a new stream confirms that none are open. The agent denies new connections
  // until the stream is reopened.
  const before = [...connections.keys()];
  for (; before.some((name) => connections.has(name)); await sleep(100)) before.forEach((name) => cut(name));
  await sleep(1000);
}
