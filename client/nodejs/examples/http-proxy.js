// A reverse proxy for clients that present the token of a grant to read web/reports.
//
//     node http-proxy.js LISTEN-ADDRESS TARGET-ADDRESS
import { once } from "node:events";
import http from "node:http";
import { pipeline } from "node:stream/promises";

import { connect, protectRequests } from "@lapse/session";

const [listen, target] = process.argv.slice(2).map((address) => new URL(`http://${address}`));

async function forward(request, response, { signal }) {
  delete request.headers.upgrade; // If the target switched protocols, the event "response" would never occur.
  const upstream = http.request(target, {
    path: request.url,
    method: request.method,
    headers: request.headers,
    signal,
  });
  request.pipe(upstream.on("error", () => response.destroy()));
  const [result] = await once(upstream, "response");
  await pipeline(result, response.writeHead(result.statusCode, result.headers));
}

const agent = await connect({ program: "http_proxy" });
const listener = protectRequests(agent, { resource: "web/reports", action: "read" }, forward);
http.createServer(listener).listen(listen.port, listen.hostname);
