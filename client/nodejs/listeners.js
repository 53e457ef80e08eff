// Listeners for the servers of node:http, node:https, node:net and node:tls that run a handler in a session.
import { STATUS_CODES } from "node:http";

import { reportError } from "./agent.js";
import { DeniedError, UnavailableError } from "./session.js";

export function protectRequests(agent, access, handler) {
  return (request, response) =>
    serve(agent, request.socket, {
      messages: [request, response],
      describe: () => describeRequest(access, request),
      handle: (session) => handler(request, response, session),
      deny: ({ status, headers, body }) => response.writeHead(status, headers).end(body),
    });
}

export function protectUpgrades(agent, access, handler) {
  return (request, socket, head) =>
    serve(agent, socket.on("error", ignore), {
      describe: () => describeUpgrade(access, request),
      handle: (session) => handler(request, socket, head, session),
      deny: ({ status, headers, body }) => {
        const lines = Object.entries({ ...headers, Connection: "close" }).map(
          ([name, value]) => `${name}: ${value}\r\n`,
        );
        socket.end(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${lines.join("")}\r\n${body}`, () =>
          socket.destroy(),
        );
      },
    });
}

export function protectConnections(agent, access, handler) {
  return (socket) =>
    serve(agent, socket.on("error", ignore), {
      describe: () => describeClient(access, socket, socket),
      handle: (session) => handler(socket, session),
      deny: () => socket.destroy(),
    });
}

// A socket's error also closes it. Without a listener, the error would terminate the process.
function ignore() {}

async function describeClient(access, client, socket) {
  const address = socket.remoteAddress;
  // An unauthorized socket can have a certificate that no trusted CA has signed. So can an authorized socket whose client has
  // started a renegotiation. Node.js has no public way to detect that, but counts renegotiations in the field "handshakes".
  const isVerified = socket.authorized && socket._handle?.handshakes === 0;
  const certificate = isVerified ? socket.getPeerX509Certificate()?.toString() : undefined;
  return { address, certificate, ...(typeof access === "function" ? await access(client) : access) };
}

async function describeRequest(access, request) {
  if (request.httpVersionMajor !== 1)
    throw new Error("node:http2 is not supported, because its sockets cannot be reset");
  const described = await describeClient(access, request, request.socket);
  const [, token] = /^Bearer +(lps_\S*)$/i.exec(request.headers.authorization ?? "") ?? [];
  if (token) delete request.headers.authorization;
  return described.subject || described.token ? described : { ...described, token };
}

// Denies tunnels such as h2c, because the requests inside them would not be checked.
function describeUpgrade(access, request) {
  if (!/^websocket$/i.test(request.headers.upgrade ?? "websocket"))
    throw new DeniedError("BAD_REQUEST", "only WebSocket upgrades are supported");
  return describeRequest(access, request);
}

function denialOf(error) {
  const headers = { "Content-Type": "text/plain; charset=utf-8" };
  if (error instanceof UnavailableError)
    return { status: 503, headers, body: "access cannot be checked; retry later\n" };
  if (!(error instanceof DeniedError)) return { status: 500, headers, body: "internal error\n" };
  const body = `access denied: ${error.reason}\n`;
  if (error.reason !== "NO_SUBJECT" && error.reason !== "UNKNOWN_TOKEN") return { status: 403, headers, body };
  return { status: 401, headers: { ...headers, "WWW-Authenticate": 'Bearer realm="lapse"' }, body };
}

// Resolves when the socket has closed, or when both the request and the response have. A request's body can continue after its
// response is complete. A pipelined response emits no event if its socket closes first.
function waitClosed(socket, messages) {
  return new Promise((resolve) => {
    const onClose = () => {
      socket.off("close", onClose);
      resolve();
    };
    socket.on("close", onClose);
    const waitMessage = (message) => message.destroyed || new Promise((resolve) => message.on("close", resolve));
    if (messages) Promise.all(messages.map(waitMessage)).then(onClose);
  });
}

async function serve(agent, socket, { messages, describe, handle, deny }) {
  let session;
  try {
    session = await agent.begin(await describe());
    if (!messages) await session.record(); // The session is a whole connection, not a request.
  } catch (error) {
    session?.close();
    const denial = denialOf(error);
    if (denial.status === 500) agent[reportError](error);
    return deny(denial);
  }
  if (!session.attach(socket).destroyed) {
    const closed = waitClosed(socket, messages);
    try {
      await handle(session);
    } catch (error) {
      if (!socket.destroyed) agent[reportError](error);
      socket.destroy();
    }
    await closed;
  }
  session.close();
}
