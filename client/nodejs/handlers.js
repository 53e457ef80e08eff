// Calls the application's handlers inside a session, and collects the evidence that they have finished.
import { isPromise } from "node:util/types";

import { PublicSession, beginHandler, isActive } from "./session.js";

export const NO_SESSION = "the request has no Lapse session; call protectServer for the HTTP server that received it";

// The key of the session in each request, and in each socket of ws and Socket.IO. A WeakMap would be much slower.
export const SESSION = Symbol("lapse.session");

// Returns the Session or the PublicSession of a request or socket. Fastify wraps the request.
export function requireSession(object) {
  const session = object.raw?.[SESSION] ?? object[SESSION];
  if (!session) throw new Error(NO_SESSION);
  return session;
}

export function hasSession(object) {
  const session = object.raw?.[SESSION] ?? object[SESSION];
  return session !== undefined && !(session instanceof PublicSession);
}

export function sessionOf(object) {
  const session = requireSession(object);
  if (session instanceof PublicSession) throw new Error("the request has no Lapse session, because its path is public");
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

const END = Symbol("end");
const ON_END = Symbol("onEnd");

function observeCall(response, method) {
  return function (...args) {
    for (const onEnd of response[ON_END]) onEnd();
    return method.apply(this, args);
  };
}

// Middleware such as compression replaces the method `end`, and does not call the original if the client has
// disconnected. All responses share these accessors, because V8 would otherwise store each one as a slow dictionary.
const OBSERVED_END = {
  configurable: true,
  get() {
    return this[END];
  },
  set(method) {
    this[END] = observeCall(this, method);
  },
};

// Calls `onEnd` when the application ends or destroys the response or pipes a stream into it, even if the client has
// disconnected. Node.js itself calls neither method. `onEnd` can be called several times.
export function observeEnd(response, onEnd) {
  response.on("pipe", onEnd);
  if (response[ON_END]) return void response[ON_END].push(onEnd);
  response[ON_END] = [onEnd];
  response[END] = observeCall(response, response.end);
  Object.defineProperty(response, "end", OBSERVED_END);
  response.destroy = observeCall(response, response.destroy);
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
