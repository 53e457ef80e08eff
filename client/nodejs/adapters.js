// Adapters for frameworks that discard the promises of their handlers. An adapter has three duties:
// - It keeps the session open until those promises have settled.
// - It starts no handler after the session has been terminated or confirmed.
// - It rejects a request without a session, which has arrived through an unprotected server.
import { finished } from "node:stream";
import { isPromise } from "node:util/types";

import {
  NO_SESSION,
  SESSION,
  callHandler,
  callNextHandler,
  hasSession,
  observeEnd,
  requireSession,
  sessionOf,
  wrapArguments,
  wrapListeners,
} from "./handlers.js";
import { beginHandler, isActive, reportError, termination } from "./session.js";

// Calls a handler whose last argument may be a callback, with which it passes the request on to the next handler.
function callMiddleware(session, handler, self, args, options) {
  const call = (finish) => {
    const next = args.at(-1);
    if (typeof next !== "function") return handler.apply(self, args);
    return handler.call(self, ...args.slice(0, -1), (...results) => {
      finish();
      return next(...results);
    });
  };
  return callHandler(session, call, options);
}

// --- Express ---------------------------------------------------------------------------------------------------------

const trackedByExpress = new WeakSet(); // Applications, and prototypes of Layer.

export function isExpressApplication(listener) {
  return typeof listener.handle === "function" && typeof listener.set === "function";
}

export function trackExpress(app) {
  if (trackedByExpress.has(app)) return app;
  trackedByExpress.add(app);
  const handle = app.handle;
  app.handle = (request, response, next) => {
    if (!request[SESSION]) {
      console.error(new Error(NO_SESSION));
      return void response.writeHead(500).end();
    }
    const layer = (app.lazyrouter ? app._router : app.router)?.stack[0]; // Only Express 4 has `lazyrouter`.
    if (layer) trackLayers(Object.getPrototypeOf(layer));
    handle.call(app, request, response, next);
  };
  return app;
}

// Express calls every handler through a Layer, and has no public hook for that. Requests without a session are not
// affected.
function trackLayers(prototype) {
  if (trackedByExpress.has(prototype)) return;
  const names = prototype.handle_request ? ["handle_request", "handle_error"] : ["handleRequest", "handleError"];
  if (!names.every((name) => prototype[name])) throw new TypeError("trackExpress requires Express 4 or 5");
  trackedByExpress.add(prototype);
  for (const name of names) {
    const method = prototype[name];
    prototype[name] = function (...args) {
      const session = args.at(-3)[SESSION]; // The arguments end with the request, the response and `next`.
      if (!session) return method.apply(this, args);
      const onRejected = (error) => args.at(-1)(error || new Error("Rejected promise"));
      const handle = (...args) => void callMiddleware(session, this.handle, undefined, args, { onRejected });
      Object.defineProperty(handle, "length", { value: this.handle.length }); // The length identifies an error handler.
      const call = () => method.apply(Object.create(this, { handle: { value: handle } }), args);
      return name === names[0] ? callNextHandler(session, call) : call();
    };
  }
}

// --- Fastify ---------------------------------------------------------------------------------------------------------

const FASTIFY_REQUEST_STEPS = ["onRequest", "preParsing", "preValidation", "preHandler", "handler"];
const FASTIFY_RESPONSE_STEPS = ["preSerialization", "onSend", "onResponse", "onError", "onTimeout", "errorHandler"];

export function trackFastify(app) {
  if (app.printRoutes() !== "(empty tree)") throw new TypeError("call trackFastify before you add a route");
  const addHook = app.addHook;
  app.addHook = function (step, hook) {
    return addHook.call(this, step, trackFastifyStep(step, hook));
  };
  wrapArguments(app, ["setNotFoundHandler"], (handler) => trackFastifyStep("handler", handler));
  wrapArguments(app, ["setErrorHandler"], (handler) => trackFastifyStep("errorHandler", handler));
  // The wrapper of this hook rejects a request without a session, before any other hook runs.
  app.addHook("onRequest", (request, reply, done) => {
    trackReply(requireSession(request), reply);
    done();
  });
  app.addHook("onRoute", (route) => {
    for (const step of [...FASTIFY_REQUEST_STEPS, ...FASTIFY_RESPONSE_STEPS])
      if (route[step]) route[step] = trackFastifyStep(step, route[step]);
  });
  return app;
}

// An async handler awaits or returns the reply if a callback will send it. That callback has finished only when it has
// sent the reply or ended the response, even if the client has disconnected.
function trackReply(session, reply) {
  const { send, then } = reply;
  const hasResponded = Promise.withResolvers();
  observeEnd(reply.raw, hasResponded.resolve);
  reply.send = (...args) => {
    hasResponded.resolve();
    // The running handlers have passed the request on to Fastify, which may never end a disconnected response.
    session[beginHandler](true)();
    return send.apply(reply, args);
  };
  // After a disconnect, Fastify 5 never settles the reply, so the handler would keep its session open permanently.
  const waitClosed = async () => {
    await hasResponded.promise;
    await new Promise((resolve) => finished(reply.raw, resolve));
    if (!reply.sent) reply.hijack(); // A hook that awaits the reply would otherwise pass the request on.
  };
  reply.then = (onFulfilled, onRejected = () => {}) => {
    const closed = waitClosed().then(session[beginHandler](false));
    Promise.race([new Promise(then.bind(reply)), closed]).then(onFulfilled, onRejected);
  };
}

function trackFastifyStep(step, handler) {
  if (Array.isArray(handler)) return handler.map((each) => trackFastifyStep(step, each));
  if (FASTIFY_REQUEST_STEPS.includes(step)) {
    return function (...args) {
      const session = requireSession(args[0]);
      return callNextHandler(session, () => callMiddleware(session, handler, this, args));
    };
  }
  if (!FASTIFY_RESPONSE_STEPS.includes(step)) return handler;
  return function (...args) {
    const session = args[step === "errorHandler" ? 1 : 0].raw?.[SESSION];
    // These steps do not prove that the handler has finished. For example, "onTimeout" runs concurrently with it.
    return session ? callMiddleware(session, handler, this, args, { isDelegate: false }) : handler.apply(this, args);
  };
}

// --- ws and Socket.IO ------------------------------------------------------------------------------------------------

// The listeners of these events release resources, so they also run after a termination.
const CLEANUP_EVENTS = ["close", "error", "disconnecting", "disconnect"];

// Wraps an event listener. `findSession` receives the listener's first argument.
function trackListener(findSession, event, listener) {
  return function (...args) {
    const session = findSession(args[0]);
    if (!session[isActive] && !CLEANUP_EVENTS.includes(event)) return;
    const result = listener.apply(this, args);
    if (isPromise(result)) session.track(result).catch((error) => session[termination] || session[reportError](error));
  };
}

// Tracks all listeners of a socket. `methods` add or remove listeners that the socket does not pass to its
// EventEmitter.
function trackSocket(session, socket, methods) {
  const wrap = (event, listener) => trackListener(() => session, event, listener);
  socket[SESSION] = session;
  wrapListeners(socket, wrap);
  wrapArguments(socket, methods, (listener, [event]) => wrap(event, listener));
}

function trackUntilClosed(session, connection) {
  session.track(new Promise((resolve) => connection.once("close", resolve)));
}

export function trackWebSockets(server) {
  wrapListeners(server, (event, listener) => event === "connection" && trackListener(sessionOf, event, listener));
  const handleUpgrade = server.handleUpgrade;
  server.handleUpgrade = (request, socket, head, onUpgraded) => {
    if (!hasSession(request)) {
      console.error(new Error(NO_SESSION));
      return void socket.destroy();
    }
    const session = sessionOf(request);
    session.markFinished();
    handleUpgrade.call(server, request, socket, head, (webSocket, ...args) => {
      trackUntilClosed(session, webSocket);
      trackSocket(session, webSocket, ["addEventListener", "removeEventListener"]);
      trackListener(sessionOf, "connection", onUpgraded)(webSocket, ...args);
    });
  };
  return server;
}

export function trackSocketIo(io) {
  if (!io.engine?.use) throw new TypeError("trackSocketIo requires Socket.IO 4.6 or later, attached to an HTTP server");
  io.engine.use((request, response, next) => {
    const session = hasSession(request) ? sessionOf(request) : undefined;
    session?.markFinished();
    if (!session) console.error(new Error(NO_SESSION));
    next(session ? undefined : new Error(NO_SESSION));
  });
  // With long polling, a connection consists of many requests. The session of the first request covers its listeners.
  io.engine.prependListener("connection", (connection) => {
    const session = sessionOf(connection.request);
    connection[SESSION] = session;
    if (!session[isActive]) return connection.close(true);
    trackUntilClosed(session, connection);
    session.signal.addEventListener("abort", () => connection.close(true));
  });
  io._nsps.forEach(trackNamespace);
  io.on("new_namespace", trackNamespace);
  return io;
}

function trackNamespace(namespace) {
  const findSession = (socket) => {
    if (!socket[SESSION]) trackSocket(sessionOf(socket.conn), socket, ["use", "onAny", "prependAny", "offAny"]);
    return socket[SESSION];
  };
  const isConnection = (event) => event === "connect" || event === "connection";
  wrapListeners(namespace, (event, listener) => isConnection(event) && trackListener(findSession, event, listener));
  namespace.on("connect", findSession); // The namespace may have no other listener and no middleware.
  // The private field holds the existing middleware, which includes that of a dynamic namespace's parent.
  const middleware = namespace._fns.splice(0);
  wrapArguments(namespace, ["use"], (handler) => trackListener(findSession, "use", handler));
  middleware.forEach((handler) => namespace.use(handler));
}
