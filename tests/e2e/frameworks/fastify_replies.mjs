// Every combination of the ways in which a Fastify application can send a reply. test_frameworks.py requests each one.
import { once } from "node:events";
import fs from "node:fs";
import { PassThrough } from "node:stream";
import { setImmediate as yieldToLoop } from "node:timers/promises";

const CHUNK = new Uint8Array(1 << 20);

// The streams never end, and the client does not read them.
const createWebStream = () => new ReadableStream({ pull: (controller) => controller.enqueue(CHUNK) });
const PAYLOADS = {
  text: () => "text",
  error: () => new Error("failed"),
  stream() {
    const stream = new PassThrough();
    stream.write(CHUNK);
    return stream;
  },
  "web-stream": createWebStream,
  response: () => new Response(createWebStream()),
};

// Each function returns a handler that sends `create()`. The late handlers wait until the connection has closed.
const sendLate = (reply, create) => void reply.raw.once("close", () => reply.send(create()));
const HANDLERS = {
  sends: (create) => (request, reply) => void reply.send(create()),
  "returns-payload": (create) => () => create(),
  "returns-reply": (create) => (request, reply) => reply.send(create()),
  "async-returns-payload": (create) => async () => create(),
  "async-returns-reply": (create) => async (request, reply) => reply.send(create()),
  "detached-promise": (create) => (request, reply) => void yieldToLoop().then(() => reply.send(create())),
  "late-callback": (create) => (request, reply) => sendLate(reply, create),
  "late-callback-returns-reply": (create) => (request, reply) => (sendLate(reply, create), reply),
  "late-async-callback-returns-reply": (create) => async (request, reply) => (sendLate(reply, create), reply),
  "late-async-returns-payload": (create) => (request, reply) => once(reply.raw, "close").then(create),
  "late-async-returns-reply": (create) => (request, reply) => once(reply.raw, "close").then(() => reply.send(create())),
};

const runAsync = async () => void (await yieldToLoop());
const runCallback = (request, reply, value, done) => void setImmediate(done);
const sendError = (error, request, reply) => reply.code(500).send("failed");
const HOOKS = {
  "no-hooks": {},
  "async-hooks": { onSend: runAsync, onError: runAsync },
  "callback-hooks": { onSend: runCallback, onError: runCallback },
  "error-handler": { onError: runAsync, errorHandler: (...args) => void sendError(...args) },
  "async-error-handler": { errorHandler: (...args) => yieldToLoop().then(() => sendError(...args)) },
};

// Adds the routes, and lists their paths in the file "replies". Each request appends its path to "replies.started".
export function addReplyRoutes(app) {
  const paths = [];
  const preHandler = async (request) => fs.appendFileSync("replies.started", `${request.url}\n`);
  for (const [style, createHandler] of Object.entries(HANDLERS))
    for (const [payload, create] of Object.entries(PAYLOADS))
      for (const [hooks, options] of Object.entries(HOOKS)) {
        paths.push(`/replies/${style}/${payload}/${hooks}`);
        app.get(paths.at(-1), { preHandler, ...options }, createHandler(create));
      }
  fs.writeFileSync("replies", paths.join("\n"));
}
