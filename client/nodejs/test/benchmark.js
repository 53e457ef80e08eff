// Measures sequential HTTP requests on one connection, without and with protectServer.
import assert from "node:assert/strict";
import http from "node:http";

import { protectServer } from "@lapse/session";

import { get, withFixture } from "./fixture.js";

const REQUESTS = 3000;

await withFixture(async ({ agent, access, listen }) => {
  const createServer = () => http.createServer((request, response) => response.end());
  const servers = { plain: createServer(), protected: protectServer(agent, access, createServer()) };
  const options = { agent: new http.Agent({ keepAlive: true }) };
  for (const [name, server] of Object.entries(servers)) {
    const port = await listen(server);
    const measure = async () => {
      const start = performance.now();
      for (let i = 0; i < REQUESTS; i++) assert.equal(await get(port, options), "200 ");
      return (performance.now() - start) / REQUESTS;
    };
    await measure(); // The first round warms up the compiler.
    console.log(`${name}: ${Math.round((await measure()) * 1000)} µs per request`);
  }
});
