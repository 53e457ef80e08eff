// Runs many official MCP clients in one process, controlled by peers.py. Each line of standard input is a command, and each line of standard output
// is a response. Commands run concurrently.
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";

const agents = new Map(),
  running = new Map();
const tell = (what) => console.log(JSON.stringify(what));

async function release(version) {
  if (version !== "1.x")
    return {
      ...(await import("@modelcontextprotocol/client")),
      ...(await import("@modelcontextprotocol/client/stdio")),
      asks: "elicitation/create",
    };
  const parts = await Promise.all(
    ["client/index", "client/streamableHttp", "client/stdio", "types"].map(
      (part) => import(`@modelcontextprotocol/sdk/${part}.js`),
    ),
  );
  return Object.assign({ asks: parts[3].ElicitRequestSchema }, ...parts);
}

async function fetchWith(files) {
  const { Agent, fetch } = await import("undici");
  const dispatcher = new Agent({
    connect: Object.fromEntries(Object.entries(files).map(([what, path]) => [what, readFileSync(path)])),
  });
  return (url, options) => fetch(url, { ...options, dispatcher });
}

const ORDERS = {
  async connect({ agent, version, url, headers, tls, command, env }) {
    const { Client, StreamableHTTPClientTransport, StdioClientTransport, asks } = await release(version);
    const client = new Client(
      { name: "agent", version: "1" },
      { capabilities: { elicitation: {} }, ...(version === "new" && { versionNegotiation: { mode: "auto" } }) },
    );
    const transport = url
      ? new StreamableHTTPClientTransport(new URL(url), {
          requestInit: { headers },
          ...(tls && { fetch: await fetchWith(tls) }),
        })
      : new StdioClientTransport({ command: command[0], args: command.slice(1), env });
    client.setRequestHandler(asks, () => ({ action: "accept", content: { answer: `yes from ${agent}` } }));
    client.fallbackNotificationHandler = async ({ method }) => tell({ agent, heard: method });
    client.onerror = (error) => tell({ agent, heard: `error: ${error.message}` });
    await client.connect(transport, { timeout: 600_000 });
    agents.set(agent, { client, transport, version });
    return {
      version: client.getNegotiatedProtocolVersion?.() ?? transport.protocolVersion,
      session: transport.sessionId,
      pid: transport.pid,
    };
  },
  // Calls `method` of the official Client, such as callTool, listTools, readResource or getPrompt.
  invoke({ id, agent, method, params, timeout_ms }) {
    const { client, version } = agents.get(agent),
      cancel = new AbortController();
    const options = {
      timeout: timeout_ms,
      signal: cancel.signal,
      ...(method === "callTool" && { onprogress: () => tell({ agent, heard: "notifications/progress" }) }),
    };
    running.set(id, cancel);
    return version === "1.x" && method === "callTool"
      ? client.callTool(params, undefined, options)
      : client[method](params, options);
  },
  cancel: ({ which }) => running.get(which)?.abort(),
  close: ({ agent }) => agents.get(agent).client.close(),
};

for await (const line of createInterface({ input: process.stdin })) {
  const order = JSON.parse(line);
  (async () => ORDERS[order.order](order))()
    .then(
      (result) => tell({ id: order.id, result }),
      (error) => tell({ id: order.id, error: String(error.message), code: error.code }),
    )
    .finally(() => running.delete(order.id));
}
await Promise.allSettled([...agents.values()].map(({ client }) => client.close()));
process.exit(0);
