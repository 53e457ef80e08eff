// A TCP proxy for clients that authenticate with TLS certificates.
//
//     node tcp-proxy.js PORT TARGET-HOST TARGET-PORT RESOURCE CERTIFICATE KEY CA-FILE
import { once } from "node:events";
import { readFileSync } from "node:fs";
import net from "node:net";
import { finished } from "node:stream/promises";
import tls from "node:tls";

import { connect, protectConnections } from "@lapse/session";

const [port, targetHost, targetPort, resource, ...files] = process.argv.slice(2);
const [cert, key, ca] = files.map((file) => readFileSync(file));

const agent = await connect({ program: "tcp_proxy" });
const listener = protectConnections(agent, { resource, action: "connect" }, async (client, session) => {
  const target = session.attach(net.connect({ port: targetPort, host: targetHost, allowHalfOpen: true }));
  client.pipe(target).pipe(client, { end: false }); // After an error, pipeline would close the other side normally.
  // Node.js reports a reset that arrives together with data as an end of file. An empty write then fails.
  target.on("end", () => (target.writable ? target.write("", (error) => error || client.end()) : client.end()));
  await Promise.all([finished(client), finished(target)]); // A rejection resets both sides.
});
const server = tls.createServer({ cert, key, ca, requestCert: true }, listener).listen(port, "127.0.0.1");
server.on("secureConnection", (client) => (client.allowHalfOpen = true));

await Promise.race([once(process, "SIGTERM"), once(process, "SIGINT")]);
server.close();
await agent.close(); // Terminates the sessions, and confirms them.
process.exit();
