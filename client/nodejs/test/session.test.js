import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { createReadStream, readFileSync } from "node:fs";
import http from "node:http";
import http2 from "node:http2";
import https from "node:https";
import net from "node:net";
import test from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import tls from "node:tls";
import { promisify } from "node:util";

import { UnavailableError, connect, hasSession, protectConnections, protectServer, sessionOf } from "@lapse/session";

import { isActive } from "../session.js";
import { createGrant, eventually, get, lapse, pkiFile, withFixture } from "./fixture.js";

const EXIT_EXPOSED = 5; // The exit code of `lapse revoke` if a session is still open.
const REQUEST = "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n";
const UPGRADE = "GET / HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n";

const credentials = (name) => ({
  cert: readFileSync(pkiFile(`${name}.pem`)),
  key: readFileSync(pkiFile(`${name}.key`)),
});

// Returns a server that accepts any client certificate, and responds with the session's subject.
function createHttpsServer(ca) {
  const options = { ...credentials("node1"), ca, requestCert: true, rejectUnauthorized: false };
  return https.createServer(options, (request, response) => response.end(sessionOf(request).subject));
}

// Sends a request, and returns the socket and the first data that it receives.
async function send(port, request) {
  const socket = net.connect(port, "127.0.0.1").on("error", () => {});
  socket.write(request);
  return [socket, String(await once(socket, "data"))];
}

test("a revocation waits for the handler", () =>
  withFixture(async ({ agent, access, grant, revoke, listen }) => {
    let finish, signal;
    const server = http.createServer((request, response) => {
      signal = sessionOf(request).signal;
      response.flushHeaders();
      return new Promise((resolve) => (finish = resolve));
    });
    const [socket] = await send(await listen(protectServer(agent, access, server)), REQUEST);
    const code = await revoke();
    finish();
    assert.equal(code, EXIT_EXPOSED);
    assert.equal(signal.reason.reason, "REVOKED");
    await eventually(() => socket.destroyed);
    await eventually(async () => (await lapse("oncall", "barrier", grant)).code === 0);
  }));

const fail = () => assert.fail("the callback is broken");
Object.entries({
  "a socket": (session) => session.attach(Object.assign(new net.Socket(), { destroy: fail })),
  "an abort listener": (session) => session.signal.addEventListener("abort", fail),
  "an asynchronous abort listener": (session) => (session.signal.onabort = async () => fail()),
}).forEach(([name, plant], index) => {
  const body = async ({ agent, access, revoke }) => {
    const sessions = [await agent.begin(access), await agent.begin(access)];
    plant(sessions[0]);
    const sockets = sessions.map((session) => session.attach(new net.Socket()));
    for (const session of sessions) session.signal.addEventListener("abort", () => setImmediate(() => session.close()));
    assert.equal(await revoke(), EXIT_EXPOSED);
    assert(sockets.every((socket) => socket.destroyed));
    await assert.rejects(agent.begin(access), { name: "DeniedError" });
  };
  // test_packages.py resolves the exposures of these programs.
  test(`an exception of ${name} fails only its session`, () => withFixture(body, `node-failed-${index}`));
});

test("responses that outlive their handlers are terminated, also if they are pipelined", () =>
  withFixture(async ({ agent, access, revoke, listen }) => {
    const signals = [];
    const server = http.createServer(async (request, response) => {
      signals.push(sessionOf(request).signal);
      response.flushHeaders();
    });
    await send(await listen(protectServer(agent, access, server)), REQUEST + REQUEST);
    await eventually(() => signals.length === 2);
    assert.equal(await revoke(), 0);
    assert(signals.some((signal) => signal.aborted));
  }));

test("an upgraded connection is closed before the revocation returns", () =>
  withFixture(async ({ agent, access, revoke, listen }) => {
    let upgraded;
    const server = protectServer(agent, access, http.createServer());
    const port = await listen(server.on("upgrade", async (request, socket) => (upgraded = socket).write("ready")));
    assert.equal((await send(port, UPGRADE))[1], "ready");
    assert.equal(await revoke(), 0);
    assert(upgraded.destroyed);
    assert.match((await send(port, UPGRADE))[1], /^HTTP\/1.1 403 Forbidden\r\n/);
  }));

test("only an upgraded request is recorded, and all requests are terminated", () =>
  withFixture(async ({ agent, program, access, grant, revoke, listen }) => {
    const sessions = await Promise.all(Array.from({ length: 450 }, () => agent.begin(access))); // They need three batches.
    for (const session of sessions) session.signal.onabort = () => session.close();
    const server = http.createServer().on("upgrade", async (request, socket) => socket.write("ready"));
    await send(await listen(protectServer(agent, access, server)), UPGRADE);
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

const UPLOAD_SIZE = 1 << 20; // This fits into the kernel's send buffer, but not into the server's receive buffer.

// Writes an upload in a session, calls `finish` with the socket, and closes the session. Returns the server's socket,
// which has not been read.
async function queueUpload({ agent, access, listen }, isSecure, finish) {
  const server = isSecure ? tls.createServer(credentials("node1")) : net.createServer({ allowHalfOpen: true });
  const options = { host: "127.0.0.1", port: await listen(server), rejectUnauthorized: false };
  const accepted = once(server, isSecure ? "secureConnection" : "connection");
  const session = await agent.begin(access);
  const socket = session.attach((isSecure ? tls : net).connect(options).on("error", () => {}));
  const [target] = await accepted;
  await new Promise((resolve) => socket.resume().write(Buffer.alloc(UPLOAD_SIZE), resolve));
  await finish(socket);
  session.close();
  return { target: target.on("error", () => {}), session, socket };
}

const FINISHES = [(socket) => once(socket.destroy(), "close"), (socket) => socket.end().destroy(), () => {}];
const queueUploads = (fixture) =>
  Promise.all([false, true].flatMap((isSecure) => FINISHES.map((finish) => queueUpload(fixture, isSecure, finish))));

test("a revocation discards the upload of a closed session, whether or not its socket is closed", () =>
  withFixture(async (fixture) => {
    const uploads = await queueUploads(fixture);
    await sleep(200); // Allows time for a confirmation, which must not be sent.
    assert.equal(await fixture.revoke(), 0);
    const sizes = await Promise.all(
      uploads.map(async ({ target, socket }) => (socket.destroy(), (await readAll(target.end())).length)),
    );
    assert(Math.max(...sizes) < UPLOAD_SIZE / 2, `received: ${sizes}`);
  }));

test("a session is confirmed when its upload has been sent completely", () =>
  withFixture(async (fixture) => {
    const uploads = await queueUploads(fixture);
    for (const { target } of uploads) {
      let received = 0;
      target.on("data", (data) => (received += data.length));
      await eventually(() => received === UPLOAD_SIZE);
    }
    await eventually(() => uploads.every(({ session }) => !session[isActive]));
    assert.equal(await fixture.revoke(), 0);
    assert(uploads.every(({ session }) => !session.signal.aborted));
    for (const { target } of uploads) target.destroy();
  }));

test("a token identifies the client", () =>
  withFixture(async ({ agent, access: { resource, action }, grant, waitAllowed, revoke, listen }) => {
    const server = http.createServer((request, response) => {
      response.end(`${sessionOf(request).subject} [${request.headers.authorization ?? ""}]`);
    });
    const port = await listen(protectServer(agent, () => ({ resource, action }), server));
    const getWith = (token) => get(port, { headers: { Authorization: `Bearer ${token}` } });
    const { output: token } = await lapse("dev1", "token", grant);
    await waitAllowed({ resource, action, token });
    assert.equal(await getWith(token), "200 user:dev1 []");
    const other = { resource, action, subject: "user:dev2" };
    const named = await listen(protectServer(agent, other, http.createServer(assert.fail)));
    assert.equal(await get(named, { headers: { Authorization: `Bearer ${token}` } }), "403 access denied: NO_GRANT");
    await assert.rejects(agent.begin({ ...other, token }), { reason: "OTHER_SUBJECT" });
    assert.equal(await get(port), "401 access denied: NO_SUBJECT");
    assert.equal(await getWith("lps_short"), "403 access denied: BAD_REQUEST");
    assert.equal(await revoke(), 0);
    assert.equal(await getWith(token), "401 access denied: UNKNOWN_TOKEN");
  }));

test("an invalid request is denied with the agent's message", () =>
  withFixture(({ agent, access }) =>
    assert.rejects(agent.begin({ ...access, token: "lps_short" }), { reason: "BAD_REQUEST", detail: /^token must be/ }),
  ));

test("only a verified certificate identifies the client", () =>
  withFixture(async ({ agent, access: { resource, action }, listen }) => {
    const serve = (ca) => listen(protectServer(agent, { resource, action }, createHttpsServer(ca)));
    const client = { ...credentials("dev1"), rejectUnauthorized: false, agent: new https.Agent({ keepAlive: true }) };
    const trusting = await serve(readFileSync(pkiFile("ca.pem")));
    assert.match(await get(trusting, client), /^200 spiffe:.*\/user\/dev1$/);
    assert.match(await get(trusting, client), /^200 spiffe:.*\/user\/dev1$/, "the second request on the connection");
    assert.equal(await get(await serve(undefined), client), "401 access denied: NO_SUBJECT");
  }));

function isLocked(name) {
  const digest = createHash("sha256").update(`${process.env.LAPSE_AGENT}\n${name}`).digest("hex");
  return readFileSync("/proc/self/net/unix", "utf8").includes(` @lapse-session/${digest.slice(0, 32)}\n`);
}

test("close keeps the program's name until its sessions are closed", () =>
  withFixture(async ({ agent, program, access, revoke }) => {
    const session = await agent.begin(access);
    const closed = agent.close();
    try {
      await eventually(() => session.signal.aborted);
      await assert.rejects(agent.begin(access), UnavailableError);
      assert(isLocked(program));
      const second = await connect({ program });
      assert(isLocked(`${program}.lapse-worker-2`));
      await second.close();
    } finally {
      session.close();
    }
    await closed;
    assert(!isLocked(program) && !isLocked(`${program}.lapse-worker-2`));
    assert.equal(await revoke(), 0);
  }));

test("a request body that outlives its response is terminated", () =>
  withFixture(async ({ agent, access, revoke, listen }) => {
    let upload;
    const server = http.createServer({ keepAliveTimeout: 0 }, (request, response) => {
      upload = request.on("data", () => response.end()).socket;
    });
    protectServer(agent, access, server);
    await send(await listen(server), "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\nfirst");
    assert.equal(await revoke(), 0);
    assert(upload.destroyed);
  }));

test("a session is over when its request and its response are complete", () =>
  withFixture(async ({ agent, access, revoke, listen }) => {
    const sockets = [];
    const listener = (request, response) => sockets.push(request.socket) && response.end();
    const port = await listen(protectServer(agent, access, http.createServer({ keepAliveTimeout: 0 }, listener)));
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
    const server = http.createServer().on("upgrade", async (request, socket) => socket.end("ready"));
    const port = await listen(protectServer(agent, access, server));
    for (const protocols of ["h2c", "websocket, h2c", "websocket\r\nUpgrade: h2c"]) {
      assert.match((await send(port, UPGRADE.replace("websocket", protocols)))[1], /^HTTP\/1.1 403 Forbidden\r\n/);
    }
  }));

test("a certificate that a client presents in a renegotiation must also be verified", () =>
  withFixture(async ({ agent, access: { resource, action }, listen }) => {
    const server = createHttpsServer(readFileSync(pkiFile("ca.pem")));
    const port = await listen(protectServer(agent, { resource, action }, server));
    const { stdout } = await promisify(execFile)("/usr/bin/python3", [
      "test/renegotiate.py",
      port,
      pkiFile("dev2"),
      pkiFile("dev1.pem"),
    ]);
    assert.match(stdout, /^HTTP\/1.1 401 /);
  }));

test("a handler without a promise is an exposure until it ends its response, also after a disconnection", () =>
  withFixture(async ({ agent, access, grant, revoke, listen }) => {
    let pending;
    const server = http.createServer((request, response) => {
      response.end = () => {}; // Middleware may replace the method, and never call the original.
      (pending = response).flushHeaders();
    });
    server.on("request", async () => {}); // The promise of another listener is no evidence.
    const [socket] = await send(await listen(protectServer(agent, access, server)), REQUEST);
    socket.destroy();
    const code = await revoke();
    pending.end();
    assert.equal(code, EXIT_EXPOSED);
    await eventually(async () => (await lapse("oncall", "barrier", grant)).code === 0);
  }));

test("an accepted upgrade without a promise or an adapter is an exposure", () =>
  withFixture(async ({ agent, access, grant, revoke, listen }) => {
    let session;
    const server = http.createServer().on("upgrade", (request, socket) => {
      session = sessionOf(request);
      socket.write("HTTP/1.1 101 Switching Protocols\r\n\r\n");
    });
    await send(await listen(protectServer(agent, access, server)), UPGRADE);
    const code = await revoke();
    session.markFinished();
    assert.equal(code, EXIT_EXPOSED);
    await eventually(async () => (await lapse("oncall", "barrier", grant)).code === 0);
  }));

test("a piped or destroyed response, a rejected upgrade and a handler that throws leave no exposure", () =>
  withFixture(async ({ agent, access, revoke, listen }) => {
    const server = http.createServer((request, response) => {
      if (request.url === "/") return createReadStream("/dev/zero").pipe(response);
      if (request.url === "/destroy") return response.destroy();
      request.socket.destroy();
      throw new Error("the handler has failed");
    });
    server.on("upgrade", (request, socket) => socket.write("HTTP/1.1 404 Not Found\r\n\r\n", () => socket.destroy()));
    const port = await listen(protectServer(agent, access, server));
    (await send(port, REQUEST))[0].destroy();
    await send(port, UPGRADE);
    for (const path of ["/destroy", "/fail"]) await assert.rejects(get(port, { path }));
    assert.equal(await revoke(), 0);
  }));

test("a handler that continues after its response does not reset the next client of the connection", () =>
  withFixture(async ({ agent, access, revoke, listen }) => {
    let connection;
    const server = http.createServer({ keepAliveTimeout: 0 }, async (request, response) => {
      connection = request.socket;
      response.end();
      await once(sessionOf(request).signal, "abort");
    });
    await send(await listen(protectServer(agent, access, server)), REQUEST);
    assert.equal(await revoke(), 0);
    assert(!connection.destroyed);
  }));

test("every event that carries a request is checked", () =>
  withFixture(async ({ agent, access, listen }) => {
    const server = protectServer(agent, { ...access, subject: "user:dev2" }, http.createServer());
    for (const event of ["checkContinue", "checkExpectation", "connect"])
      server.prependListener(event, (request) => request.socket.end("admitted"));
    const port = await listen(server);
    const expecting = (value) => REQUEST.replace("Host", `Expect: ${value}\r\nHost`);
    for (const request of [expecting("100-continue"), expecting("more"), REQUEST.replace("GET /", "CONNECT db:5432")])
      assert.match((await send(port, request))[1], /^HTTP\/1.1 403 /);
  }));

test("a request that a listener emits again is not checked again", () =>
  withFixture(async ({ agent, access, revoke, listen }) => {
    let checks = 0;
    const server = http.createServer((request, response) => response.end(`checks: ${checks}`));
    server.on("checkContinue", (request, response) => server.emit("request", request, response));
    const port = await listen(protectServer(agent, () => (checks++, access), server));
    assert.equal(await get(port, { headers: { Expect: "100-continue" } }), "200 checks: 1");
    assert.equal(await revoke(), 0);
  }));

// Returns everything that a socket receives until it closes.
function readAll(socket) {
  let received = "";
  socket.on("error", () => {}).on("data", (data) => (received += data));
  return new Promise((resolve) => socket.resume().on("close", () => resolve(received)));
}

const waitAborted = (request) => once(sessionOf(request).signal, "abort");
const denial = (status, body) =>
  new RegExp(`HTTP/1.1 ${status} [^]*Content-Length: ${body.length + 1}\r\nConnection: close\r\n\r\n${body}\n$`);

test("a request without a response receives 403, also with TLS, as an upgrade, or on a reused connection", () =>
  withFixture(async ({ agent, access, revoke, listen }) => {
    let waiting = 0;
    const listener = async (request, response) => {
      if (request.url === "/short") return response.end();
      response.writeHead?.(200); // This only stores the header.
      waiting++;
      await waitAborted(request);
      response.end("secret");
    };
    const serve = (server) => listen(protectServer(agent, access, server.on("upgrade", listener)));
    const port = await serve(http.createServer({ keepAliveTimeout: 0 }, listener));
    const securePort = await serve(https.createServer(credentials("node1"), listener));
    const clients = [
      [net.connect(port, "127.0.0.1"), REQUEST],
      [net.connect(port, "127.0.0.1"), UPGRADE],
      [tls.connect({ host: "127.0.0.1", port: securePort, rejectUnauthorized: false }), REQUEST],
      [(await send(port, REQUEST.replace("/", "/short")))[0], REQUEST],
    ];
    const responses = clients.map(([socket, request]) => (socket.write(request), readAll(socket)));
    await eventually(() => waiting === clients.length);
    assert.equal(await revoke(), 0);
    for (const response of responses) assert.match(await response, denial(403, "access denied: REVOKED"));
  }));

test("a request without a response receives 500 if its handler fails, and 503 at a shutdown", () =>
  withFixture(async ({ agent, access, listen }) => {
    const server = http.createServer(async (request) => {
      if (request.url === "/fail") throw new Error("the handler has failed");
      await Promise.all([waitAborted(request), void agent.close()]);
    });
    const port = await listen(protectServer(agent, access, server));
    assert.equal(await get(port, { path: "/fail" }), "500 internal error");
    assert.equal(await get(port), "503 access cannot be checked; retry later");
  }));

test("a denial does not deliver the unsent data of an earlier response", () =>
  withFixture(async ({ agent, access, revoke, listen }) => {
    const size = 1 << 20; // This fits into the kernel's send buffer, but not into the client's receive buffer.
    let isWaiting, isWritten;
    const server = http.createServer({ keepAliveTimeout: 0 }, async (request, response) => {
      if (request.url === "/large") return response.end(Buffer.alloc(size), () => (isWritten = true));
      isWaiting = true;
      await waitAborted(request);
    });
    const socket = net.connect(await listen(protectServer(agent, access, server)), "127.0.0.1").pause();
    socket.write(REQUEST.replace("/", "/large") + REQUEST);
    await eventually(() => isWaiting && isWritten);
    assert.equal(await revoke(), 0);
    assert((await readAll(socket)).length < size);
  }));

test("a terminated handler with an unread body does not close the connection of the next client", () =>
  withFixture(async ({ agent, access, revoke, listen }) => {
    let connection;
    const server = http.createServer({ keepAliveTimeout: 0 }, async (request, response) => {
      connection = request.socket;
      request.read(1); // Node.js discards the body only if the handler has not started to read it.
      request.pause();
      response.end();
      await waitAborted(request);
      request.socket.destroy(); // The error handler of Express does this.
      throw sessionOf(request).signal.reason;
    });
    const port = await listen(protectServer(agent, access, server));
    await send(port, "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 6\r\n\r\nunread");
    assert.equal(await revoke(), 0);
    assert(!connection.destroyed);
  }));

test("synchronous work for longer than the silence timeout terminates no session", () =>
  withFixture(async ({ agent, access }) => {
    const session = await agent.begin(access);
    try {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5500);
      (await agent.begin(access)).close();
      assert(!session.signal.aborted);
    } finally {
      session.close();
    }
  }));

test("a pipelining connection has one check at a time, and a limited number of waiting requests", () =>
  withFixture(async ({ agent, access, listen }) => {
    let release;
    let checks = 0;
    const released = new Promise((resolve) => (release = resolve));
    const describe = async (request) => {
      if (request.url === "/bystander") return access;
      checks++;
      await released;
      return { ...access, subject: undefined };
    };
    const server = http.createServer((request, response) => response.end("done"));
    const port = await listen(protectServer(agent, describe, server));
    const socket = net.connect(port, "127.0.0.1");
    const responses = readAll(socket);
    const requests = REQUEST.repeat(1029) + REQUEST.replace("Host", "Connection: close\r\nHost");
    const [[connection]] = await Promise.all([once(server, "connection"), socket.write(requests)]);
    await eventually(() => connection.bytesRead === requests.length);
    assert.equal(await get(port, { path: "/bystander" }), "200 done");
    const concurrentChecks = checks;
    release();
    const statuses = [...(await responses).matchAll(/HTTP\/1.1 (\d+)/g)].map(([, status]) => status);
    assert.equal(concurrentChecks, 1);
    assert.deepEqual(statuses, [...Array(1024).fill("401"), ...Array(6).fill("503")]);
  }));

test("only a request for exactly a public path is exempt, and it has no session and no token", () =>
  withFixture(async ({ agent, access: { resource, action }, listen }) => {
    const server = http.createServer(async (request, response) => {
      if (request.url.endsWith("?session")) sessionOf(request);
      if (request.url.endsWith("?rewrite")) server.emit("request", Object.assign(request, { url: "/admin" }), response);
      else response.end(`${hasSession(request)} [${request.headers.authorization ?? ""}]`);
    });
    server.on("upgrade", async (request, socket) => socket.end("admitted"));
    const port = await listen(protectServer(agent, { resource, action }, server, { public: ["/healthz"] }));
    assert.equal(
      await get(port, { path: "/healthz?full=1", headers: { Authorization: "Bearer lps_x" } }),
      "200 false []",
    );
    assert.equal(await get(port, { path: "/healthz?session" }), "500 internal error");
    const paths = "/ /healthz/ /healthz/../admin /healthz%2F //healthz /%68ealthz /HEALTHZ /healthz;x /healthz#x";
    for (const path of [...paths.split(" "), "/admin?/healthz", "http://localhost/healthz", "/healthz?rewrite"])
      assert.equal(await get(port, { path }), "401 access denied: NO_SUBJECT", path);
    assert.match((await send(port, UPGRADE.replace("/", "/healthz")))[1], /^HTTP\/1.1 401 /);
    await agent.close();
    assert.equal(await get(port, { path: "/healthz" }), "200 false []");
  }));

test("invalid public paths are rejected", () => {
  for (const paths of ["/healthz", ["healthz"], ["/healthz?full"], [/healthz/]])
    assert.throws(() => protectServer({}, {}, http.createServer(), { public: paths }), /must be an array of paths/);
});

test("a signal that is first read after the termination is aborted", () =>
  withFixture(async ({ agent, access, revoke }) => {
    const session = await agent.begin(access);
    const code = revoke();
    await eventually(() => !session[isActive]);
    session.close();
    assert.equal(session.signal.reason.reason, "REVOKED");
    assert.equal(await code, 0);
  }));

// Returns a session whose warning of the last minute is still to come.
async function beginBeforeWarning({ agent, access, waitAllowed }, leadSeconds = 2) {
  const short = { ...access, resource: `${access.resource}-${leadSeconds}` };
  await createGrant(short, `${60 + leadSeconds}s`);
  await waitAllowed(short);
  const session = await agent.begin(short);
  if (session.deadline - Date.now() > 60500) return session;
  session.close();
  return beginBeforeWarning({ agent, access, waitAllowed }, 2 * leadSeconds);
}

test("a warning reaches early and late listeners despite failing ones, and only the expiring session", () =>
  withFixture(async (fixture) => {
    const bystander = await fixture.agent.begin(fixture.access);
    const session = await beginBeforeWarning(fixture);
    try {
      const { deadline } = session;
      bystander.onExpiring(fail);
      session.onExpiring(fail);
      session.onExpiring(async () => fail());
      for (const listener of ["early", "late"]) {
        const warning = await new Promise((resolve) => session.onExpiring(resolve));
        assert.deepEqual(warning.deadline, deadline, listener);
        assert(warning.remainingMs > 0 && warning.remainingMs <= 60000, listener);
      }
      assert(bystander.deadline > deadline && !session.signal.aborted);
      bystander.signal.onabort = () => bystander.close();
      assert.equal(await fixture.revoke(), 0);
      assert.deepEqual(
        fixture.errors.map((error) => error.message),
        Array(2).fill("the callback is broken"),
      );
    } finally {
      bystander.close();
      session.close();
    }
  }));

test("a server that cannot be protected is rejected", () => {
  assert.throws(() => protectServer({}, {}, http2.createServer()), /requires a server of node:http/);
});
