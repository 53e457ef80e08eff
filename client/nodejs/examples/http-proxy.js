// A reverse proxy for clients that present the token of a grant to read web/reports.
//
//     node http-proxy.js LISTEN-ADDRESS TARGET-ADDRESS
import { once } from "node:events";
import http from "node:http";
import net from "node:net";
import { pipeline } from "node:stream/promises";

import { connect, protectServer, sessionOf } from "@lapse/session";

const GRACE_MS = 2000; // At shutdown, the requests in progress have this time to complete.

const [listen, target] = process.argv.slice(2).map((address) => new URL(`http://${address}`));

async function forward(request, response) {
  delete request.headers.upgrade; // If the target switched protocols, the event "response" would never occur.
  // Each request has its own upstream connection, so that a termination can reset it.
  const socket = sessionOf(request).attach(net.connect(target.port || 80, target.hostname));
  const { url: path, method, headers } = request;
  const upstream = http.request({ createConnection: () => socket, path, method, headers });
  request.pipe(upstream.on("error", () => response.destroy()));
  const [result] = await once(upstream, "response");
  await pipeline(result, response.writeHead(result.statusCode, result.headers));
  socket.destroy();
}

const agent = await connect({ program: "http_proxy" });
const server = protectServer(agent, { resource: "web/reports", action: "read" }, http.createServer(forward));
server.listen(listen.port, listen.hostname);

await Promise.race([once(process, "SIGTERM"), once(process, "SIGINT")]);
await once(server.close(), "close", { signal: AbortSignal.timeout(GRACE_MS) }).catch(() => {});
await agent.close(); // Terminates the remaining sessions, and confirms them.
process.exit();
