// Calls the application's handlers inside a session, and collects the evidence that they have finished.
import { isPromise } from "node:util/types";

import { beginHandler, isActive } from "./session.js";

export const NO_SESSION = "the request has no Lapse session; call protectServer for the HTTP server that received it";

// The session of each request, and of each socket of ws and Socket.IO.
export const sessions = new WeakMap();

export function sessionOf(object) {
  const session = sessions.get(object.raw) ?? sessions.get(object); // Fastify wraps the request.
  if (!session) throw new Error(NO_SESSION);
  return session;
}

// Calls a request handler, and returns its result. The handler has finished when it throws, when its promise settles,
// or when it calls the function that `call` receives. Other thenables are not evidence: Fastify's reply resolves when
// the client disconnects.
export function callHandler(session, call, { isDelegate = true, onRejected } = {}) {
  const finish = session[beginHandler](isDelegate);
  try {
    const result = call(finish);
    if (!isPromise(result)) return result;
    finish();
    return session.track(onRejected ? result.catch(onRejected) : result);
  } catch (error) {
    finish();
    throw error;
  }
}

// Calls the handler to which the earlier handlers have passed a request. Abandons the request instead if its session
// has been terminated or confirmed.
export function callNextHandler(session, call) {
  return session[isActive] ? call() : session[beginHandler](true)();
}

// Calls `onEnd` when the application ends or destroys the response or pipes a stream into it, even if the client has
// disconnected. Node.js itself calls neither method.
export function observeEnd(response, onEnd) {
  const observe = (method) =>
    function (...args) {
      onEnd();
      return method.apply(this, args);
    };
  // Middleware such as compression replaces the method, and does not call the original if the client has disconnected.
  let end = observe(response.end);
  Object.defineProperty(response, "end", {
    configurable: true,
    get: () => end,
    set: (value) => (end = observe(value)),
  });
  response.destroy = observe(response.destroy);
  response.once("pipe", onEnd);
}

// Replaces each present and future listener of an emitter with `wrap(event, listener)`, unless that returns a false
// value.
export function wrapListeners(emitter, wrap) {
  for (const method of ["on", "addListener", "prependListener"]) {
    const add = emitter[method];
    emitter[method] = (event, listener) => add.call(emitter, event, wrapListener(emitter, event, listener, wrap));
  }
  for (const event of emitter.eventNames()) {
    const listeners = emitter.rawListeners(event);
    emitter.removeAllListeners(event);
    for (const listener of listeners) emitter.on(event, listener);
  }
}

// An EventEmitter identifies a wrapper by its property `listener`. The method `once` creates such a wrapper, too.
function wrapListener(emitter, event, listener, wrap) {
  const wrapped = wrap(event, listener);
  if (!wrapped) return listener;
  function wrapper(...args) {
    if (listener.listener) emitter.removeListener(event, wrapper);
    return wrapped.apply(this, args);
  }
  return Object.assign(wrapper, { listener: listener.listener ?? listener });
}

// Makes the methods replace each function among their arguments with `wrap(function, arguments)`. A function always
// gets the same wrapper, so that one method can remove a listener that another method has added.
export function wrapArguments(object, methods, wrap) {
  const wrappers = new WeakMap();
  const replace = (value, index, args) => {
    if (typeof value !== "function") return value;
    if (!wrappers.has(value)) wrappers.set(value, wrap(value, args));
    return wrappers.get(value);
  };
  for (const name of methods) {
    const method = object[name];
    object[name] = function (...args) {
      return method.apply(this, args.map(replace));
    };
  }
}
