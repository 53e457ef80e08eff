import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import net from "node:net";
import test from "node:test";
import tls from "node:tls";
import { promisify } from "node:util";

import { UnavailableError, connect, protectConnections, protectRequests, protectUpgrades } from "@lapse/session";

import { eventually, get, lapse, pkiFile, withFixture } from "./fixture.js";

const EXIT_EXPOSED = 5; // The exit code of `lapse revoke` if a session is still open.
const REQUEST = "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n";
const UPGRADE = "GET / HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n";

const credentials = (name) => ({
  cert: readFileSync(pkiFile(`${name}.pem`)),
  key: readFileSync(pkiFile(`${name}.key`)),
});

// Sends a request, and returns the socket and the first data that it receives.
async function send(port, request) {
  const socket = net.connect(port, "127.0.0.1").on("error", () => {});
  socket.write(request);
  return [socket, String(await once(socket, "data"))];
}

test("a revocation waits for the handler", () =>
  withFixture(async ({ agent, access, grant, revoke, listen }) => {
    let finish, signal;
    const listener = protectRequests(agent, access, (request, response, session) => {
      signal = session.signal;
      response.flushHeaders();
      return new Promise((resolve) => (finish = resolve));
    });
    const [socket] = await send(await listen(http.createServer(listener)), REQUEST);
    const code = await revoke();
    finish();
    assert.equal(code, EXIT_EXPOSED);
    assert.equal(signal.reason.reason, "REVOKED");
    await eventually(() => socket.destroyed);
    await eventually(async () => (await lapse("oncall", "barrier", grant)).code === 0);
  }));

test("responses that outlive their handlers are terminated, also if they are pipelined", () =>
  withFixture(async ({ agent, access, revoke, listen }) => {
    const signals = [];
    const listener = protectRequests(agent, access, (request, response, { signal }) => {
      signals.push(signal);
      response.flushHeaders();
    });
    await send(await listen(http.createServer(listener)), REQUEST + REQUEST);
    await eventually(() => signals.length === 2);
    assert.equal(await revoke(), 0);
    assert(signals.some((signal) => signal.aborted));
  }));

test("an upgraded connection is closed before the revocation returns", () =>
  withFixture(async ({ agent, access, revoke, listen }) => {
    let upgraded;
    const listener = protectUpgrades(agent, access, (request, socket) => (upgraded = socket).write("ready"));
    const port = await listen(http.createServer().on("upgrade", listener));
    assert.equal((await send(port, UPGRADE))[1], "ready");
    assert.equal(await revoke(), 0);
    assert(upgraded.destroyed);
    assert.match((await send(port, UPGRADE))[1], /^HTTP\/1.1 403 Forbidden\r\n/);
  }));

test("only an upgraded request is recorded, and all requests are terminated", () =>
  withFixture(async ({ agent, program, access, grant, revoke, listen }) => {
    const sessions = await Promise.all(Array.from({ length: 450 }, () => agent.begin(access))); // They need three batches.
    for (const session of sessions) session.signal.onabort = () => session.close();
    const listener = protectUpgrades(agent, access, (request, socket) => socket.write("ready"));
    await send(await listen(http.createServer().on("upgrade", listener)), UPGRADE);
    let recorded;
    await eventually(async () => {
      recorded = (await lapse("operator", "sessions")).output.split(`${program}: `).length - 1;
      return recorded > 0;
    });
    assert.equal(recorded, 1);
    await revoke();
    await eventually(async () => (await lapse("oncall", "barrier", grant)).code === 0);
    assert(sessions.every((session) => session.signal.aborted));
  }));

test("a TLS connection is reset", () =>
  withFixture(async ({ agent, access, revoke, listen }) => {
    const port = await listen(
      tls.createServer(
        credentials("node1"),
        protectConnections(agent, access, (socket) => socket.write("ready")),
      ),
    );
    const socket = tls.connect({ host: "127.0.0.1", port, rejectUnauthorized: false });
    await once(socket, "data");
    const closed = assert.rejects(once(socket, "close"), { code: "ECONNRESET" });
    assert.equal(await revoke(), 0);
    await closed;
  }));

test("a token identifies the client", () =>
  withFixture(async ({ agent, access: { resource, action }, grant, waitAllowed, revoke, listen }) => {
    const listener = protectRequests(
      agent,
      () => ({ resource, action }),
      (request, response, session) => {
        response.end(`${session.subject} [${request.headers.authorization ?? ""}]`);
      },
    );
    const port = await listen(http.createServer(listener));
    const getWith = (token) => get(port, { headers: { Authorization: `Bearer ${token}` } });
    const { output: token } = await lapse("dev1", "token", grant);
    await waitAllowed({ resource, action, token });
    assert.equal(await getWith(token), "200 user:dev1 []");
    assert.equal(await get(port), "401 access denied: NO_SUBJECT");
    assert.equal(await getWith("lps_short"), "403 access denied: BAD_REQUEST");
    assert.equal(await revoke(), 0);
    assert.equal(await getWith(token), "401 access denied: UNKNOWN_TOKEN");
  }));

test("only a verified certificate identifies the client", () =>
  withFixture(async ({ agent, access: { resource, action }, listen }) => {
    const listener = protectRequests(agent, { resource, action }, (request, response, session) =>
      response.end(session.subject),
    );
    const serve = (ca) =>
      listen(
        https.createServer({ ...credentials("node1"), ca, requestCert: true, rejectUnauthorized: false }, listener),
      );
    const client = { ...credentials("dev1"), rejectUnauthorized: false, agent: new https.Agent({ keepAlive: true }) };
    const trusting = await serve(readFileSync(pkiFile("ca.pem")));
    assert.match(await get(trusting, client), /^200 spiffe:.*\/user\/dev1$/);
    assert.match(await get(trusting, client), /^200 spiffe:.*\/user\/dev1$/, "the second request on the connection");
    assert.equal(await get(await serve(undefined), client), "401 access denied: NO_SUBJECT");
  }));

test("close keeps the program's name until its sessions are closed", () =>
  withFixture(async ({ agent, program, access, revoke }) => {
    const session = await agent.begin(access);
    const closed = agent.close();
    try {
      await eventually(() => session.signal.aborted);
      await assert.rejects(agent.begin(access), UnavailableError);
      await assert.rejects(connect({ program, signal: AbortSignal.abort() }), /cannot reserve/);
      await (await connect({ program: `${program}-other` })).close();
    } finally {
      session.close();
    }
    await closed;
    assert.equal(await revoke(), 0);
  }));

test("a request body that outlives its response is terminated", () =>
  withFixture(async ({ agent, access, revoke, listen }) => {
    let upload;
    const listener = protectRequests(agent, access, (request, response) => {
      upload = request.on("data", () => response.end()).socket;
    });
    const server = http.createServer({ keepAliveTimeout: 0 }, listener);
    await send(await listen(server), "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\nfirst");
    assert.equal(await revoke(), 0);
    assert(upload.destroyed);
  }));

test("a session is over when its request and its response are complete", () =>
  withFixture(async ({ agent, access, revoke, listen }) => {
    const sockets = [];
    const listener = protectRequests(
      agent,
      access,
      (request, response) => sockets.push(request.socket) && response.end(),
    );
    const port = await listen(http.createServer({ keepAliveTimeout: 0 }, listener));
    await send(port, REQUEST);
    await send(port, "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 6\r\n\r\nunread");
    assert.equal(await revoke(), 0);
    assert.deepEqual(
      sockets.map((socket) => socket.destroyed),
      [false, false],
    );
  }));

test("an upgrade to another protocol than WebSocket is denied", () =>
  withFixture(async ({ agent, access, listen }) => {
    const port = await listen(
      http.createServer().on(
        "upgrade",
        protectUpgrades(agent, access, (request, socket) => socket.end("ready")),
      ),
    );
    for (const protocols of ["h2c", "websocket, h2c", "websocket\r\nUpgrade: h2c"]) {
      assert.match((await send(port, UPGRADE.replace("websocket", protocols)))[1], /^HTTP\/1.1 403 Forbidden\r\n/);
    }
  }));

test("a certificate that a client presents in a renegotiation must also be verified", () =>
  withFixture(async ({ agent, access: { resource, action }, listen }) => {
    const listener = protectRequests(agent, { resource, action }, (request, response, session) =>
      response.end(session.subject),
    );
    const options = {
      ...credentials("node1"),
      ca: readFileSync(pkiFile("ca.pem")),
      requestCert: true,
      rejectUnauthorized: false,
    };
    const port = await listen(https.createServer(options, listener));
    const { stdout } = await promisify(execFile)("/usr/bin/python3", [
      "test/renegotiate.py",
      port,
      pkiFile("dev2"),
      pkiFile("dev1.pem"),
    ]);
    assert.match(stdout, /^HTTP\/1.1 401 /);
  }));
