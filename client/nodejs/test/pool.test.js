// These tests need no agent. A scripted server produces the splits and failures that a real agent rarely does.
import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import { json } from "node:stream/consumers";
import test from "node:test";
import { setImmediate as nextIteration } from "node:timers/promises";

import { Pool } from "../pool.js";

const SEED = Number(process.env.LAPSE_SEED ?? 1);

const encode = (body, header = "") =>
  Buffer.from(`HTTP/1.1 200 OK\r\n${header}Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`);

// Returns a pool whose server calls `respond` with each message and its socket.
async function startPool(context, respond) {
  const server = http.createServer(async (request) => respond(await json(request), request.socket));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const pool = new Pool({ host: "127.0.0.1", port: String(server.address().port) });
  context.after(() => {
    pool.disconnect();
    server.close().closeAllConnections();
  });
  return pool;
}

test(`each request receives its own complete response or an error, with LAPSE_SEED=${SEED}`, async (context) => {
  let state = SEED;
  const random = (limit) => (state = (state * 48271) % 0x7fffffff) % limit;
  const pool = await startPool(context, async ({ body, cuts, fault }, socket) => {
    const data = encode(body, fault === "last" ? "Connection: close\r\n" : "");
    const ends = cuts.map((cut) => cut % data.length).sort((a, b) => a - b);
    for (const [index, end] of ends.entries()) {
      socket.write(data.subarray(ends[index - 1] ?? 0, end));
      await nextIteration();
    }
    if (fault === "reset") socket.resetAndDestroy();
    else if (fault === "truncate") socket.end();
    else socket[fault === "last" ? "end" : "write"](data.subarray(ends.at(-1) ?? 0));
  });
  const send = async (_, index) => {
    const body = `${index} ${"\u00c5\u{1f4bb}\r\n\r\n".repeat(random(20))}`;
    const fault = ["reset", "truncate", "last"][random(12)];
    const response = pool.post("/", { body, fault, cuts: Array.from({ length: random(4) }, () => random(1000)) });
    if (fault === "reset" || fault === "truncate") await assert.rejects(response);
    else assert.equal((await response).body, body);
  };
  await Promise.all(Array.from({ length: 400 }, send));
});

test("a response in another format is rejected", async (context) => {
  const pool = await startPool(context, ({ response }, socket) => socket.write(response));
  for (const response of [
    "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
    "SSH-2.0 200 OK\r\nContent-Length: 0\r\n\r\n",
    `${encode("first")}${encode("second")}`,
    "HTTP/1.1 200 OK\r\n".padEnd(70000, "x"),
  ])
    await assert.rejects(pool.post("/", { response }), /^Error: the response /);
});

test("sent and queued requests time out, and a late response reaches no other request", async (context) => {
  const waiting = [];
  const pool = await startPool(context, ({ isSlow }, socket) =>
    isSlow ? waiting.push(socket) : socket.write(encode("own")),
  );
  context.mock.timers.enable({ apis: ["setInterval"] });
  let failures = 0;
  const requests = Array.from({ length: 40 }, () =>
    assert.rejects(pool.post("/", { isSlow: true }), /no response within 15000 ms/).then(() => failures++),
  );
  while (waiting.length < 32) await nextIteration();
  context.mock.timers.tick(15000);
  await nextIteration();
  assert.deepEqual([failures, waiting.length], [0, 32]);
  context.mock.timers.tick(250);
  await Promise.all(requests);
  for (const socket of waiting) socket.write(encode("late"));
  assert.equal((await pool.post("/", {})).body, "own");
});
