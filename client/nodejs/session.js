// Sessions, and the errors that deny or terminate them.
import { upstreamOf } from "./upstream.js";

class ReasonError extends Error {
  constructor(summary, reason, detail = "") {
    super([summary, reason, detail].filter(Boolean).join(": "));
    Object.assign(this, { name: new.target.name, reason, detail });
  }
}

export class DeniedError extends ReasonError {
  constructor(reason, detail) {
    super("access denied", reason, detail);
  }
}

export class TerminatedError extends ReasonError {
  constructor(reason, detail) {
    super("session terminated", reason, detail);
  }
}

export class UnavailableError extends Error {
  name = "UnavailableError";
}

// The reasons for a denial or a termination that describe the state of Lapse or of the program, and not the client's
// access.
const UNAVAILABLE_REASONS = new Set(
  "STARTING STALE FENCED FAILED BUSY CLUSTER_TIMEOUT NO_CONNECTION AGENT_LOST SHUTDOWN".split(" "),
);

// Returns the error for the reason of a denial or a termination.
export function createDenial({ reason, detail }) {
  if (!UNAVAILABLE_REASONS.has(reason)) return new DeniedError(reason, detail);
  return new UnavailableError(["access cannot be checked", reason, detail].filter(Boolean).join(": "));
}

// Closes a socket synchronously, and discards the data in the kernel's send buffer.
export function reset(socket) {
  // libuv fails to reset a socket while its FIN is pending, and then leaks it. The program has written all its data by
  // then.
  const isSendingFin = socket.writableEnded && !socket.writableFinished && socket.writableLength === 0;
  if (!socket.destroyed && !socket.connecting && socket.remoteFamily && !isSendingFin) {
    if (!socket.encrypted) socket.resetAndDestroy();
    // Node.js has no public way to reset a TLS socket. This flag makes its TCP socket reset when the TLS socket is
    // destroyed.
    else if (socket._parent) socket._parent.resetAndClosing = true;
  }
  socket.destroy();
}

// The keys of the members of Session that are private to the package.
export const terminate = Symbol("terminate");
export const termination = Symbol("termination");
export const admit = Symbol("admit");
export const warn = Symbol("warn");
export const exchange = Symbol("exchange");
export const resetSockets = Symbol("resetSockets");
export const isActive = Symbol("isActive");
export const beginHandler = Symbol("beginHandler");
export const reportError = Symbol("reportError");
export const hasUnfinishedHandler = Symbol("hasUnfinishedHandler");
export const hasFailed = Symbol("hasFailed");

// Node.js terminates the process if a listener of a signal throws or rejects. This function passes such an error to
// `onError` instead.
function containListeners(signal, onError) {
  let wrappers;
  const wrap = (listener) => {
    if (Object(listener) !== listener) return listener;
    wrappers ??= new WeakMap();
    if (!wrappers.has(listener))
      wrappers.set(listener, (event) => {
        try {
          const result = typeof listener === "function" ? listener.call(signal, event) : listener.handleEvent(event);
          result?.then?.(undefined, onError);
        } catch (error) {
          onError(error);
        }
      });
    return wrappers.get(listener);
  };
  for (const method of ["addEventListener", "removeEventListener"])
    signal[method] = (type, listener, options) =>
      EventTarget.prototype[method].call(signal, type, wrap(listener), options);
}

// A session is confirmed when it has been closed, its tracked promises have settled, its handlers have finished, and
// the data of its attached sockets has been sent or discarded.
export class Session {
  subject;
  grant;
  [exchange]; // The session's use of a client's connection, if the package serves that connection.
  [hasFailed] = false; // An exception has interrupted the termination, so the session is never confirmed.
  [termination]; // The TerminatedError, once the session has been terminated.
  #owner;
  #name;
  #controller; // Most handlers never read the signal, and creating it is expensive.
  #sockets; // For each attached socket, the number of its first bytes for which the session need not wait.
  #promises = 0; // The number of tracked promises that are pending.
  #handlers = []; // The handlers that have been called and have given no evidence that they have finished.
  #isMarkedFinished = false;
  #isClosed = false;
  #isConfirmed = false;
  #deadlineMs;
  #warning; // The deadline of the latest warning, in the time of `performance.now`.
  #warningListeners;

  // `owner` has the callbacks onRecord, onConfirm, onFail and onError. The first two receive `name`.
  constructor(owner, name) {
    this.#owner = owner;
    this.#name = name;
  }

  get signal() {
    if (!this.#controller) {
      this.#controller = new AbortController();
      containListeners(this.#controller.signal, (error) => this.#fail(error));
      if (this[termination]) this.#controller.abort(this[termination]);
    }
    return this.#controller.signal;
  }

  get deadline() {
    return this.#deadlineMs === undefined ? undefined : new Date(this.#deadlineMs);
  }

  // True while new work may start in the session.
  get [isActive]() {
    return !this[termination] && !this.#isConfirmed;
  }

  get [hasUnfinishedHandler]() {
    return this.#handlers.length > 0 && !this.#isMarkedFinished;
  }

  [admit](decision) {
    this.subject = decision.subject;
    this.grant = decision.grant;
    this.#deadlineMs ??= decision.deadline_ms; // A warning can arrive before the response to the check.
  }

  [reportError](error) {
    this.#owner.onError(error);
  }

  onExpiring(listener) {
    if (typeof listener !== "function") throw new TypeError("onExpiring requires a function");
    (this.#warningListeners ??= []).push(listener);
    if (this.#warning !== undefined) this.#deliverWarning(listener);
  }

  [warn](event) {
    this.#deadlineMs = event.deadline_ms;
    this.#warning = performance.now() + event.remaining_ms;
    for (const listener of this.#warningListeners ?? []) this.#deliverWarning(listener);
  }

  // The listener runs outside the reader of the event stream, and counts as work of the session.
  #deliverWarning(listener) {
    const call = () => {
      const remainingMs = Math.round(this.#warning - performance.now());
      if (this[isActive] && remainingMs > 0) return listener({ deadline: this.deadline, remainingMs });
    };
    this.track(Promise.resolve().then(call)).catch((error) => this[termination] || this[reportError](error));
  }

  attach(socket) {
    upstreamOf(socket);
    this.#sockets ??= new Map();
    if (!this.#isConfirmed && !this.#sockets.has(socket)) this.#sockets.set(socket, socket.bytesWritten);
    if (!this[isActive]) this.#discard(socket);
    return socket;
  }

  record() {
    return this.#owner.onRecord(this.#name);
  }

  track(promise) {
    this.#promises++;
    return Promise.resolve(promise).finally(() => {
      this.#promises--;
      this.#confirmSoon();
    });
  }

  markFinished() {
    this.#isMarkedFinished = true;
    this.#confirmSoon();
  }

  // Registers a running handler, and returns the function that marks it as finished. If `isDelegate` is true, the
  // earlier handlers have passed the request to this handler, and count as finished.
  [beginHandler](isDelegate) {
    const finish = () => {
      const index = this.#handlers.indexOf(finish);
      if (index < 0) return;
      this.#handlers.splice(index, 1);
      this.#confirmSoon();
    };
    if (isDelegate || this.#handlers.length === 0) this.#handlers = [finish];
    else this.#handlers.push(finish);
    return finish;
  }

  close() {
    this.#isClosed = true;
    this.#confirmIfIdle();
  }

  [resetSockets]() {
    for (const socket of this.#sockets?.keys() ?? []) this.#discard(socket);
  }

  [terminate](reason, detail) {
    if (this.#isConfirmed) return;
    // Reset first. An aborted handler could close a socket normally, and the kernel would then send its buffer.
    if (!this[termination]) this.#contain(() => this[exchange]?.terminate(createDenial({ reason, detail })));
    this[resetSockets]();
    this[termination] ??= new TerminatedError(reason, detail);
    this.#controller?.abort(this[termination]);
  }

  #discard(socket) {
    upstreamOf(socket).discard();
    this.#contain(() => reset(socket));
  }

  // Runs a step that can call the program's code. Its exception must not reach the reader of the event stream.
  #contain(step) {
    try {
      step();
    } catch (error) {
      this.#fail(error);
    }
  }

  #fail(cause) {
    this[hasFailed] = true;
    this[reportError](new Error("cannot close a session; revocations fail until a restart", { cause }));
    this.#owner.onFail();
  }

  // The delay lets a framework call its next handler, such as an error handler, inside the session.
  #confirmSoon() {
    if (this.#isClosed) setImmediate(() => this.#confirmIfIdle());
  }

  #confirmIfIdle() {
    if (this.#isConfirmed || this.#promises > 0 || this[hasUnfinishedHandler] || this[hasFailed]) return;
    for (const [socket, earlierBytes] of this.#sockets ?? []) {
      const upstream = upstreamOf(socket);
      if (upstream.mayHaveUnsent(earlierBytes))
        this.track(upstream.waitSent().then(() => this.#sockets.set(socket, socket.bytesWritten)));
    }
    if (this.#promises > 0) return;
    this.#isConfirmed = true;
    this.#sockets?.clear();
    this.#owner.onConfirm(this.#name, this[termination] !== undefined);
  }
}

// Takes the place of the session for a request to a public path, so that the adapters and the handling of errors apply
// to that request. The agent does not know it, the program never receives it, and it is never closed.
export class PublicSession extends Session {}
