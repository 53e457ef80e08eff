// Serves the application of test_frameworks.py with each Node.js framework.
//
//     node servers.mjs PROGRAM FRAMEWORK=PORT...
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import fs from "node:fs";
import http from "node:http";
import { PassThrough } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";

import Hapi from "@hapi/hapi";
import { getRequestListener } from "@hono/node-server";
import express5 from "express";
import express4 from "express4";
import Fastify from "fastify";
import { Hono } from "hono";
import { streamSSE } from "hono/streaming";
import { Server as SocketIoServer } from "socket.io";
import { WebSocketServer } from "ws";

import {
  connect,
  hasSession,
  protectServer,
  sessionOf,
  trackFastify,
  trackSocketIo,
  trackWebSockets,
} from "@lapse/session";

import { addReplyRoutes } from "./fastify_replies.mjs";

const INTERVAL_MS = 100;

// Runs an operation. `send` delivers data to the client, and `complete` completes the response.
async function run(framework, operation, { signal }, send, complete = () => {}) {
  if (operation === "wait") {
    fs.writeFileSync(`${randomUUID()}.waiting`, "");
    await once(signal, "abort");
    signal.throwIfAborted();
  }
  send("started");
  while (operation === "stream") {
    await sleep(INTERVAL_MS, undefined, { signal }); // A termination rejects this promise.
    send("tick");
  }
  if (operation !== "ignore") complete();
  if (operation === "ping") return;
  if (operation !== "delay") await waitReleased();
  fs.writeFileSync(`${framework}.${operation}.finished`, "");
}

async function waitReleased() {
  while (!fs.existsSync("release")) await sleep(INTERVAL_MS);
}

async function runMiddleware(request, response) {
  if (!request.url.endsWith("/delay")) return;
  response.write("started");
  await waitReleased();
}

function runRequest(framework, request, response) {
  const [send, complete] = [(data) => response.write(data), () => response.end()];
  return run(framework, request.url.split("/").at(-1), sessionOf(request), send, complete);
}

// The handler is in a mounted router that is added last, behind middleware of both styles.
function serveExpress(express, framework, server) {
  const app = express().set("env", "test"); // This setting disables the log of errors.
  if (express === express4) protect(framework, server.on("request", app));
  else protect(framework, server).on("request", app);
  app.use((request, response, next) => runMiddleware(request, response).then(next));
  app.use((request, response, next) => setImmediate(next));
  app.get("/healthz", async (request, response) => response.end(`session: ${hasSession(request)}`));
  app.use(express.Router().get("/run/:operation", (request, response) => runRequest(framework, request, response)));
}

async function serveFastify(framework, server) {
  const serverFactory = (handler) => protect(framework, server.on("request", handler));
  const app = trackFastify(Fastify({ serverFactory }));
  app.addHook("onRequest", (request, reply) => runMiddleware(request.raw, reply.raw));
  app.register(async (plugin) => {
    plugin.get("/run/callback", async (request, reply) => {
      const send = (data) => reply.raw.write(data);
      run(framework, "callback", sessionOf(request), send).then(() => reply.raw.end());
      return reply;
    });
    const download = async (request, reply) => {
      const stream = new PassThrough();
      stream.write("started");
      return reply.send(stream);
    };
    plugin.get("/run/download", { preHandler: download }, async () => fs.writeFileSync("handled", ""));
    addReplyRoutes(plugin);
    plugin.get("/healthz", async (request, reply) => reply.send(`session: ${hasSession(request)}`));
    plugin.get("/run/:operation", (request, reply) => runRequest(framework, request.raw, reply.hijack().raw));
  });
  await app.ready();
}

// Hono and hapi have no adapter. Their handlers attach their own work, as the package's README shows.
function serveHono(framework, server) {
  const app = new Hono().onError((error, c) => c.text("failed", 500));
  app.get("/run/wait", (c) => run(framework, "wait", sessionOf(c.env.incoming)));
  app.get("/run/:operation", (c) => {
    const session = sessionOf(c.env.incoming);
    const sendEvents = (stream) =>
      run(framework, c.req.param("operation"), session, (data) => stream.writeSSE({ data }));
    return streamSSE(c, (stream) => session.track(sendEvents(stream)));
  });
  protect(framework, server).on("request", getRequestListener(app.fetch));
}

async function serveHapi(framework, server) {
  const app = Hapi.server({ listener: protect(framework, server), autoListen: false, debug: false });
  app.events.on("response", ({ raw }) => hasSession(raw.req) && sessionOf(raw.req).markFinished());
  const respond = ({ raw }, h) => runRequest(framework, raw.req, raw.res).then(() => h.abandon);
  const handler = (request, h) => sessionOf(request.raw.req).track(respond(request, h));
  app.route({ method: "GET", path: "/run/{operation}", handler });
  await app.start();
}

function serveWs(framework, server) {
  trackWebSockets(new WebSocketServer({ server: protect(framework, server) })).on("connection", (socket) => {
    socket.on("message", (operation) => run(framework, `${operation}`, sessionOf(socket), (data) => socket.send(data)));
  });
}

function serveSocketIo(framework, server) {
  const options = { pingInterval: 3_600_000 }; // The test's clients do not respond to pings.
  const io = new SocketIoServer(protect(framework, server), options);
  io.use((socket, next) => next(sessionOf(socket).subject ? undefined : new Error("no subject")));
  trackSocketIo(io).use(async (socket, next) => {
    const send = (data) => socket.conn.write(data);
    if (socket.handshake.auth.operation === "callback") await run(framework, "callback", sessionOf(socket), send);
    next();
  });
  io.on("connection", (socket) => {
    socket.on("run", (operation) => run(framework, operation, sessionOf(socket), (data) => socket.emit("data", data)));
  });
}

const FRAMEWORKS = {
  "node-http": (framework, server) => protect(framework, server).on("request", runRequest.bind(null, framework)),
  express4: serveExpress.bind(null, express4),
  express5: serveExpress.bind(null, express5),
  fastify: serveFastify,
  hono: serveHono,
  hapi: serveHapi,
  ws: serveWs,
  "socket-io": serveSocketIo,
  "socket-io-polling": serveSocketIo,
};

function protect(framework, server) {
  if (fs.existsSync("unprotected")) return server;
  const describe = ({ headers }) => ({ subject: headers["x-user"], resource: `web/${framework}`, action: "read" });
  return protectServer(agent, describe, server, { public: ["/healthz"] });
}

const agent = await connect({ program: process.argv[2] });
for (const [framework, port] of process.argv.slice(3).map((argument) => argument.split("="))) {
  const server = http.createServer();
  await FRAMEWORKS[framework](framework, server);
  server.listen(port, "127.0.0.1");
}
await once(process, "SIGTERM");
await agent.close();
process.exit();
