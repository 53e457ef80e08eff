#!/usr/bin/env node
// A proxy that lets in whom Lapse allows, and cuts them off when their access ends: docs/guides/custom-proxies.md.
//
//     tcp_proxy.mjs PORT TARGET-HOST TARGET-PORT RESOURCE CERTIFICATE KEY AUTHORITIES
//
// Clients connect with TLS; their certificates say who they are. The agent listens at LAPSE_AGENT.
import { readFileSync } from "node:fs";
import net from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import tls from "node:tls";

const [port, host, targetPort, resource, certificate, key, authorities] = process.argv.slice(2);
const agent = process.env.LAPSE_AGENT ?? "http://127.0.0.1:7480";
const connections = new Map(); // by name: the sockets of client and target
let program = {}; // {program: the id that the agent knows us by}, while its stream is open

const closed = (socket) => new Promise((resolve) => socket.on("close", resolve));
// At once: what the kernel has still to send is dropped, too.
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

const files = { cert: readFileSync(certificate), key: readFileSync(key), ca: readFileSync(authorities) };
const server = tls.createServer({ ...files, requestCert: true });
server.on("connection", (socket) => {
  const name = `${socket.remoteAddress}:${socket.remotePort}`;
  connections.set(name, [socket]); // before the question: access may end before the answer is here
  socket.on("error", () => {}).on("close", () => connections.delete(name));
});
server.on("secureConnection", async (client) => {
  const name = `${client.remoteAddress}:${client.remotePort}`;
  await serve(client.on("error", () => {}), name).catch(console.error);
  client.destroy();
  await ask("/v1/connections", { ended: name }).catch(console.error); // only now: the revocation waits for this
});
// Before the stream, which says that no earlier run goes on: then the port was free.
await new Promise((resolve) => server.listen(port, "127.0.0.1", resolve));

for (;;) {
  await followAgent().catch((error) => console.error("the agent is away:", error.message));
  program = {};
  // Nobody would tell us when their access ends; and a new stream says that there are none. Others may try meanwhile: without
  // a stream nobody is let in.
  const before = [...connections.keys()];
  for (; before.some((name) => connections.has(name)); await sleep(100)) before.forEach((name) => cut(name));
  await sleep(1000);
}
