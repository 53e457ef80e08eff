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
  #controller = new AbortController();
  #sockets = new Map(); // For each attached socket, the number of its first bytes for which the session need not wait.
  #promises = 0; // The number of tracked promises that are pending.
  #handlers = new Set(); // The handlers that have been called and have given no evidence that they have finished.
  #isMarkedFinished = false;
  #isClosed = false;
  #onRecord;
  #onConfirm; // Undefined once the session is confirmed.
  #onFail;

  constructor({ onRecord, onConfirm, onFail, onError }) {
    containListeners(this.signal, (error) => this.#fail(error));
    this.#onFail = onFail;
    this.#onRecord = onRecord;
    this.#onConfirm = onConfirm;
    this[reportError] = onError;
  }

  get signal() {
    return this.#controller.signal;
  }

  // True while new work may start in the session.
  get [isActive]() {
    return !this.signal.aborted && this.#onConfirm !== undefined;
  }

  get [hasUnfinishedHandler]() {
    return this.#handlers.size > 0 && !this.#isMarkedFinished;
  }

  attach(socket) {
    upstreamOf(socket);
    if (this.#onConfirm && !this.#sockets.has(socket)) this.#sockets.set(socket, socket.bytesWritten);
    if (!this[isActive]) this.#discard(socket);
    return socket;
  }

  record() {
    return this.#onRecord();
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
      if (this.#handlers.delete(finish)) this.#confirmSoon();
    };
    if (isDelegate) this.#handlers.clear();
    this.#handlers.add(finish);
    return finish;
  }

  close() {
    this.#isClosed = true;
    this.#confirmIfIdle();
  }

  [resetSockets]() {
    for (const socket of this.#sockets.keys()) this.#discard(socket);
  }

  [terminate](reason, detail) {
    if (!this.#onConfirm) return;
    // Reset first. An aborted handler could close a socket normally, and the kernel would then send its buffer.
    if (!this.signal.aborted) this.#contain(() => this[exchange]?.terminate(createDenial({ reason, detail })));
    this[resetSockets]();
    this.#controller.abort(new TerminatedError(reason, detail));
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
    this.#onFail();
  }

  // The delay lets a framework call its next handler, such as an error handler, inside the session.
  #confirmSoon() {
    if (this.#isClosed) setImmediate(() => this.#confirmIfIdle());
  }

  #confirmIfIdle() {
    if (this.#promises > 0 || this[hasUnfinishedHandler] || this[hasFailed]) return;
    for (const [socket, earlierBytes] of this.#sockets) {
      const upstream = upstreamOf(socket);
      if (upstream.mayHaveUnsent(earlierBytes))
        this.track(upstream.waitSent().then(() => this.#sockets.set(socket, socket.bytesWritten)));
    }
    if (this.#promises > 0) return;
    this.#onConfirm?.();
    this.#onConfirm = undefined;
    this.#sockets.clear();
  }
}
