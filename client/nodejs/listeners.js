// Runs the requests and connections of the servers of node:http, node:https, node:net and node:tls in sessions.
import http from "node:http";
import https from "node:https";

import { isExpressApplication, trackExpress } from "./adapters.js";
import { Exchange, denialOf, encodeDenial } from "./exchange.js";
import { SESSION, callHandler, callNextHandler, hasSession, observeEnd, wrapListeners } from "./handlers.js";
import {
  DeniedError,
  PublicSession,
  UnavailableError,
  createDenial,
  exchange,
  hasUnfinishedHandler,
  reportError,
  resetSockets,
  termination,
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

export function protectServer(agent, access, server, { public: paths = [] } = {}) {
  if (!(server instanceof http.Server || server instanceof https.Server))
    throw new TypeError("protectServer requires a server of node:http or node:https");
  if (!Array.isArray(paths) || !paths.every((path) => typeof path === "string" && /^\/[^?]*$/.test(path)))
    throw new TypeError('the option public must be an array of paths without a query, such as ["/healthz"]');
  const publicPaths = new Set(paths);
  wrapListeners(server, (event, listener) => {
    if (event === "request" && isExpressApplication(listener)) trackExpress(listener);
    return SERVE_BY_EVENT.has(event) && trackServerListener(listener);
  });
  // Socket.IO removes the listeners that this method returns, and later calls them itself. They must remain wrapped.
  server.listeners = server.rawListeners;
  // Every listener receives its events through this method, regardless of when and how it was added.
  const emit = server.emit;
  const isAdmitted = Symbol("lapse.isAdmitted");
  server.emit = (event, ...args) => {
    const serveEvent = SERVE_BY_EVENT.get(event);
    if (!serveEvent) return emit.call(server, event, ...args);
    const [request] = args;
    const dispatch = () => {
      request[isAdmitted] = hasSession(request);
      return emit.call(server, event, ...args);
    };
    // A listener can emit its request again, as is usual for "checkContinue". A second check would lack the token.
    if (request[isAdmitted]) callNextHandler(request[SESSION], dispatch);
    // An upgrade is never public, because a WebSocket server accepts every path by default.
    else if (serveEvent === serveRequest && publicPaths.size > 0 && publicPaths.has(pathOf(request)))
      servePublic(agent, dispatch, ...args);
    else serveEvent(agent, access, dispatch, ...args);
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
    const session = request[SESSION];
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
  if (!socket.destroyed && !session[termination]) session[reportError](error);
  session[exchange].fail();
}

function pathOf({ url }) {
  const query = url.indexOf("?");
  return query < 0 ? url : url.slice(0, query);
}

function servePublic(agent, dispatch, request, response) {
  removeToken(request);
  if (request[SESSION]) return void dispatch(); // A listener or another call of protectServer has emitted it again.
  const session = (request[SESSION] = new PublicSession({ onError: (error) => agent[reportError](error) }));
  session[exchange] = new Exchange(request.socket, request, response);
  try {
    dispatch();
  } catch (error) {
    failHandler(session, request.socket, error);
  }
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

function describeClient(access, client, socket) {
  const address = socket.remoteAddress;
  // An unauthorized socket can have a certificate that no trusted CA has signed. So can an authorized socket whose
  // client has started a renegotiation. Node.js has no public way to detect that, but counts renegotiations in the
  // field "handshakes".
  const isVerified = socket.authorized && socket._handle?.handshakes === 0;
  const certificate = isVerified ? socket.getPeerX509Certificate()?.toString() : undefined;
  const complete = (described) => Object.assign({ address, certificate }, described);
  return whenReady(typeof access === "function" ? access(client) : access, complete);
}

// Returns `use(value)`, or a promise of that result if the value is a promise. Most checks need no such wait.
function whenReady(value, use) {
  return typeof value?.then === "function" ? Promise.resolve(value).then(use) : use(value);
}

// Removes a Lapse token from a request's headers, and returns it.
function removeToken({ headers }) {
  const token = /^Bearer +(lps_\S*)$/i.exec(headers.authorization ?? "")?.[1];
  if (token) delete headers.authorization;
  return token;
}

function describeRequest(access, request) {
  return whenReady(describeClient(access, request, request.socket), (described) => {
    const token = removeToken(request);
    if (!described.subject && !described.token) described.token = token;
    return described;
  });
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
    socket.prependListener("close", onSocketClose);
    if (!response) return;
    let open = 2;
    const onMessageClose = () => {
      if (--open > 0) return;
      socket.off("close", onSocketClose);
      resolve();
    };
    if (request.destroyed) onMessageClose();
    else request.once("close", onMessageClose);
    if (response.destroyed) onMessageClose();
    else response.once("close", onMessageClose);
  });
}

function warnIfUnfinished(session, request) {
  if (!session[hasUnfinishedHandler]) return;
  const message =
    `the handler of ${request.method} ${pathOf(request)} has not finished, so its session is still open ` +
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
    session = await queueCheck(socket, async () =>
      socket.destroyed ? undefined : await whenReady(describe(), (access) => agent.begin(access)),
    );
    if (!session) return;
    if (!response) await session.record(); // The session is a whole connection, not a request.
    if (session[termination]) throw createDenial(session[termination]);
  } catch (error) {
    session?.close();
    const denial = denialOf(error);
    if (denial.status === 500) agent[reportError](error);
    return deny(denial);
  }
  if (!socket.destroyed) {
    session[exchange] = new Exchange(socket, request, response);
    if (request) request[SESSION] = session;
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
