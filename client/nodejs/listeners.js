// Runs the requests and connections of the servers of node:http, node:https, node:net and node:tls in sessions.
import http from "node:http";
import https from "node:https";

import { isExpressApplication, trackExpress } from "./adapters.js";
import { Exchange, denialOf, encodeDenial } from "./exchange.js";
import { callHandler, callNextHandler, observeEnd, sessions, wrapListeners } from "./handlers.js";
import {
  DeniedError,
  UnavailableError,
  createDenial,
  exchange,
  hasUnfinishedHandler,
  reportError,
  resetSockets,
} from "./session.js";

const UNFINISHED_WARNING_MS = 10000; // Time from the close of a connection until an unfinished handler is reported.
const PIPELINE_DEPTH_MAX = 1024; // Maximum number of one connection's requests that wait for their checks.
const PIPELINE_FULL = new UnavailableError("too many pipelined requests");

// The events with which an HTTP server passes a request to the application.
const SERVE_BY_EVENT = new Map([
  ["request", serveRequest],
  ["checkContinue", serveRequest],
  ["checkExpectation", serveRequest],
  ["upgrade", serveUpgrade],
  ["connect", serveUpgrade],
]);

export function protectServer(agent, access, server) {
  if (!(server instanceof http.Server || server instanceof https.Server))
    throw new TypeError("protectServer requires a server of node:http or node:https");
  wrapListeners(server, (event, listener) => {
    if (event === "request" && isExpressApplication(listener)) trackExpress(listener);
    return SERVE_BY_EVENT.has(event) && trackServerListener(listener);
  });
  // Socket.IO removes the listeners that this method returns, and later calls them itself. They must remain wrapped.
  server.listeners = server.rawListeners;
  // Every listener receives its events through this method, regardless of when and how it was added.
  const emit = server.emit;
  const admitted = new WeakSet();
  server.emit = (event, ...args) => {
    if (!SERVE_BY_EVENT.has(event)) return emit.call(server, event, ...args);
    const [request] = args;
    const dispatch = () => {
      admitted.add(request);
      return emit.call(server, event, ...args);
    };
    // A listener can emit its request again, as is usual for "checkContinue". A second check would lack the token.
    if (admitted.has(request)) callNextHandler(sessions.get(request), dispatch);
    else SERVE_BY_EVENT.get(event)(agent, access, dispatch, ...args);
    return true;
  };
  return server;
}

export function protectConnections(agent, access, handler) {
  return (socket) =>
    serve(agent, socket.on("error", ignore), {
      describe: () => describeClient(access, socket, socket),
      handle: (session) => handler(socket, session),
      deny: () => socket.destroy(),
    });
}

let listenerDepth = 0; // The number of server listeners on the call stack.

function trackServerListener(listener) {
  return function (request, ...args) {
    const session = sessions.get(request);
    try {
      const isDelegate = listenerDepth++ > 0;
      const call = () => listener.call(this, request, ...args);
      callHandler(session, call, { isDelegate, onRejected: (error) => failHandler(session, request.socket, error) });
    } finally {
      listenerDepth--;
    }
  };
}

function failHandler(session, socket, error) {
  if (!socket.destroyed && !session.signal.aborted) session[reportError](error);
  session[exchange].fail();
}

function serveRequest(agent, access, dispatch, request, response) {
  serve(agent, request.socket, {
    request,
    response,
    describe: () => describeRequest(access, request),
    handle(session) {
      observeEnd(response, () => session.markFinished());
      dispatch();
    },
    deny: ({ status, headers, body }) => response.writeHead(status, headers).end(body),
  });
}

function serveUpgrade(agent, access, dispatch, request, socket) {
  serve(agent, socket.on("error", ignore), {
    request,
    describe: () => describeUpgrade(access, request),
    handle(session) {
      observeRejection(socket, () => session.markFinished());
      if (!dispatch()) socket.destroy();
    },
    deny: (denial) => socket.end(encodeDenial(denial, request), () => socket.destroy()),
  });
}

// Calls `onRejected` if the socket closes before the application has accepted the upgrade.
function observeRejection(socket, onRejected) {
  const write = socket.write;
  socket.once("close", onRejected).write = (data, ...args) => {
    socket.write = write;
    if (!/^HTTP\/1\.[01] [345]/.test(data)) socket.off("close", onRejected);
    return socket.write(data, ...args);
  };
}

// A socket's error also closes it. Without a listener, the error would terminate the process.
function ignore() {}

async function describeClient(access, client, socket) {
  const address = socket.remoteAddress;
  // An unauthorized socket can have a certificate that no trusted CA has signed. So can an authorized socket whose
  // client has started a renegotiation. Node.js has no public way to detect that, but counts renegotiations in the
  // field "handshakes".
  const isVerified = socket.authorized && socket._handle?.handshakes === 0;
  const certificate = isVerified ? socket.getPeerX509Certificate()?.toString() : undefined;
  return { address, certificate, ...(typeof access === "function" ? await access(client) : access) };
}

async function describeRequest(access, request) {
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

// Resolves when the socket has closed, or when both the request and the response have. A request's body can continue
// after its response is complete. A pipelined response emits no event if its socket closes first.
function waitClosed(session, socket, request, response) {
  return new Promise((resolve) => {
    const onSocketClose = () => {
      // The client has abandoned its request. Discard the queued part before the handler closes its upstream sockets
      // normally.
      if (response && !response.writableEnded) session[resetSockets]();
      resolve();
    };
    socket.prependOnceListener("close", onSocketClose);
    if (!response) return;
    const waitMessage = (message) => message.destroyed || new Promise((resolve) => message.on("close", resolve));
    Promise.all([request, response].map(waitMessage)).then(() => {
      socket.off("close", onSocketClose);
      resolve();
    });
  });
}

function warnIfUnfinished(session, request) {
  if (!session[hasUnfinishedHandler]) return;
  const message =
    `the handler of ${request.method} ${request.url.split("?")[0]} has not finished, so its session is still open ` +
    `${UNFINISHED_WARNING_MS} ms after its connection closed; return a promise, end the response, or use an adapter`;
  const warn = () => session[hasUnfinishedHandler] && session[reportError](new Error(message));
  setTimeout(warn, UNFINISHED_WARNING_MS).unref();
}

const pipelines = new WeakMap(); // For each socket, the number of unfinished checks and the promise of the last one.

// Runs the checks of one connection one at a time. Node.js emits all pipelined requests at once, and their checks would
// otherwise delay those of all other connections. The denials of excess requests make Node.js pause the connection.
function queueCheck(socket, check) {
  if (!pipelines.has(socket)) pipelines.set(socket, { depth: 0 });
  const pipeline = pipelines.get(socket);
  if (pipeline.depth === PIPELINE_DEPTH_MAX) throw PIPELINE_FULL;
  const result = pipeline.depth++ === 0 ? check() : pipeline.last.then(check);
  const leave = () => void pipeline.depth--;
  pipeline.last = result.then(leave, leave);
  return result;
}

async function serve(agent, socket, { request, response, describe, handle, deny }) {
  let session;
  try {
    session = await queueCheck(socket, async () => (socket.destroyed ? undefined : agent.begin(await describe())));
    if (!session) return;
    if (!response) await session.record(); // The session is a whole connection, not a request.
    if (session.signal.aborted) throw createDenial(session.signal.reason);
  } catch (error) {
    session?.close();
    const denial = denialOf(error);
    if (denial.status === 500) agent[reportError](error);
    return deny(denial);
  }
  if (!socket.destroyed) {
    session[exchange] = new Exchange(socket, request, response);
    if (request) sessions.set(request, session);
    const closed = waitClosed(session, socket, request, response);
    try {
      await handle(session);
    } catch (error) {
      failHandler(session, socket, error);
      if (!request) session[resetSockets]();
    }
    await closed;
    warnIfUnfinished(session, request);
  }
  session.close();
}
