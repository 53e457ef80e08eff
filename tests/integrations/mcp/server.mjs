// MCP servers built on the official SDK, with tools for tests. They write a journal, so that tests can check the server's view instead of Lapse's.
//
//   server.mjs JOURNAL http PORT   /new: release 2, all versions, no sessions; /old: release 1 with sessions and resumption;
//                                  /plain: release 1 without sessions, answers in JSON; /locked: /new with the secret "s3"
//   server.mjs JOURNAL new|old     release 2 or 1 over standard input
//
// JOURNAL receives one line of JSON per event, in which `at` is CLOCK_MONOTONIC in seconds. Creating the file JOURNAL.TAG lets the calls with that
// tag finish.
import { randomUUID } from "node:crypto";
import { appendFileSync, existsSync } from "node:fs";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import * as z from "zod";

const [journal, kind, port] = process.argv.slice(2);
const note = (event, more) =>
  appendFileSync(
    journal,
    JSON.stringify({ event, at: Number(process.hrtime.bigint()) / 1e9, pid: process.pid, ...more }) + "\n",
  );
const text = (said) => ({ content: [{ type: "text", text: said }] });
const QUESTION = {
  message: "Are you sure?",
  requestedSchema: { type: "object", properties: { answer: { type: "string" } } },
};

async function work({ tag, ms = Infinity }, call, obeys) {
  await call.progress();
  for (
    const end = Date.now() + ms;
    Date.now() < end && !existsSync(`${journal}.${tag}`) && !(obeys && call.signal.aborted);
  )
    await sleep(Math.min(50, ms));
  return text(`done ${tag}`);
}

const TOOLS = {
  echo: ({ tag }) => text(tag),
  drop_db: () => text("dropped"),
  wipe_db: () => text("wiped"),
  query: ({ table }) => ({ ...text(`rows of ${table}`), structuredContent: { rows: 3 } }),
  secret: () => text(process.env.SERVER_SECRET ?? ""),
  large: ({ bytes }) => text("x".repeat(bytes)),
  slow: (args, call) => work(args, call, true), // Stops when it is cancelled.
  stubborn: (args, call) => work(args, call, false), // Ignores cancellation.
  ask: (args, call) => call.ask(),
};

// Registers the tools. `callOf` hides the differences between the SDK releases.
function equip(server, callOf) {
  const inputSchema = z.looseObject({
    tag: z.string().default(""),
    ms: z.number().optional(),
    bytes: z.number().optional(),
    table: z.string().optional(),
  });
  for (const [tool, run] of Object.entries(TOOLS))
    server.registerTool(
      tool,
      {
        description: `The tool ${tool}.`,
        inputSchema,
        ...(tool === "query" && { outputSchema: z.object({ rows: z.number() }) }),
      },
      async (args, context) => {
        const call = callOf(context),
          which = { tool, tag: args.tag },
          cancelled = () => note("cancelled", which);
        note("began", { ...which, arguments: args });
        call.signal.addEventListener("abort", cancelled);
        try {
          return await run(args, call);
        } finally {
          call.signal.removeEventListener("abort", cancelled);
          note("ended", which);
        }
      },
    );
  server.registerResource(
    "plans",
    "test://plans",
    {},
    (uri) => (note("read"), { contents: [{ uri: uri.href, text: "the plans" }] }),
  );
  server.registerPrompt(
    "greeting",
    {},
    () => (note("prompted"), { messages: [{ role: "user", content: { type: "text", text: "hello" } }] }),
  );
  return server;
}

const progress = (meta, notify) => () =>
  meta?.progressToken !== undefined &&
  notify({ method: "notifications/progress", params: { progressToken: meta.progressToken, progress: 1 } });

async function newServers() {
  const { McpServer, inputRequired, acceptedContent } = await import("@modelcontextprotocol/server");
  return () =>
    equip(new McpServer({ name: "new", version: "1" }), ({ mcpReq }) => ({
      signal: mcpReq.signal,
      progress: progress(mcpReq._meta, mcpReq.notify),
      ask() {
        const given = acceptedContent(mcpReq.inputResponses, "sure");
        return given ? text(given.answer) : inputRequired({ inputRequests: { sure: inputRequired.elicit(QUESTION) } });
      },
    }));
}

async function oldServers() {
  const { McpServer } = await import("@modelcontextprotocol/sdk/server/mcp.js");
  const { ElicitResultSchema } = await import("@modelcontextprotocol/sdk/types.js");
  return () =>
    equip(new McpServer({ name: "old", version: "1" }), (extra) => ({
      signal: extra.signal,
      progress: progress(extra._meta, extra.sendNotification),
      ask: async () =>
        text(
          (await extra.sendRequest({ method: "elicitation/create", params: QUESTION }, ElicitResultSchema)).content
            .answer,
        ),
    }));
}

// Stores events for replay to a client that resumes a stream.
function eventStore() {
  const events = [];
  return {
    storeEvent: async (stream, message) => String(events.push({ stream, message })),
    async replayEventsAfter(last, { send }) {
      const stream = events[last - 1]?.stream;
      for (const [i, event] of events.entries())
        if (i >= last && event.stream === stream) await send(String(i + 1), event.message);
      return stream;
    },
  };
}

async function serveHttp() {
  const { createMcpHandler } = await import("@modelcontextprotocol/server");
  const { toNodeHandler } = await import("@modelcontextprotocol/node");
  const { StreamableHTTPServerTransport } = await import("@modelcontextprotocol/sdk/server/streamableHttp.js");
  const serveNew = toNodeHandler(createMcpHandler(await newServers())),
    makeOld = await oldServers(),
    sessions = new Map();

  createServer(async (request, response) => {
    const id = request.headers["mcp-session-id"];
    note("http", { method: request.method, path: request.url, headers: request.headers });
    if (request.url === "/locked" && request.headers.authorization !== "Bearer s3")
      return response.writeHead(401).end();
    if (request.url === "/new" || request.url === "/locked") return serveNew(request, response);
    let transport = sessions.get(id);
    if (id && !transport) return response.writeHead(404).end();
    if (!transport) {
      transport = new StreamableHTTPServerTransport(
        request.url === "/plain"
          ? { enableJsonResponse: true }
          : {
              sessionIdGenerator: randomUUID,
              eventStore: eventStore(),
              onsessioninitialized: (made) => sessions.set(made, transport),
              onsessionclosed: (closed) => sessions.delete(closed),
            },
      );
      await makeOld().connect(transport);
      if (request.url === "/plain") response.on("close", () => transport.close());
    }
    await transport.handleRequest(request, response);
  }).listen(Number(port), "127.0.0.1", () => note("started"));
}

if (kind === "http") await serveHttp();
else {
  note("started", { uid: process.getuid() });
  if (kind === "new") (await import("@modelcontextprotocol/server/stdio")).serveStdio(await newServers());
  else
    await (
      await oldServers()
    )().connect(new (await import("@modelcontextprotocol/sdk/server/stdio.js")).StdioServerTransport());
}
