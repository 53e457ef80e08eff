// A TCP proxy for clients that authenticate with TLS certificates.
//
//     node tcp-proxy.js PORT TARGET-HOST TARGET-PORT RESOURCE CERTIFICATE KEY CA-FILE
import { once } from "node:events";
import { readFileSync } from "node:fs";
import net from "node:net";
import { pipeline } from "node:stream/promises";
import tls from "node:tls";

import { connect, protectConnections } from "@lapse/session";

const [port, targetHost, targetPort, resource, ...files] = process.argv.slice(2);
const [cert, key, ca] = files.map((file) => readFileSync(file));

const agent = await connect({ program: "tcp_proxy" });
const listener = protectConnections(agent, { resource, action: "connect" }, async (client, session) => {
  const target = session.attach(net.connect(targetPort, targetHost));
  await Promise.allSettled([pipeline(client, target), pipeline(target, client)]);
  target.destroy();
});
const server = tls.createServer({ cert, key, ca, requestCert: true }, listener).listen(port, "127.0.0.1");

await Promise.race([once(process, "SIGTERM"), once(process, "SIGINT")]);
server.close();
await agent.close(); // Terminates the sessions, and confirms them.
process.exit();
