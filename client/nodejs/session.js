// Sessions, and the errors that deny or terminate them.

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

// Closes a socket synchronously, and discards the data in the kernel's send buffer.
function reset(socket) {
  // libuv fails to reset a socket while its FIN is pending, and then leaks it. The program has written all its data by then.
  const isSendingFin = socket.writableEnded && !socket.writableFinished && socket.writableLength === 0;
  if (!socket.destroyed && !socket.connecting && socket.remoteFamily && !isSendingFin) {
    if (!socket.encrypted) socket.resetAndDestroy();
    // Node.js has no public way to reset a TLS socket. This flag makes its TCP socket reset when the TLS socket is destroyed.
    // Resetting the TCP socket directly would suppress the TLS socket's close event in Node.js 18.
    else if (socket._parent) socket._parent.resetAndClosing = true;
  }
  socket.destroy();
}

export const terminate = Symbol("terminate");

export class Session {
  subject;
  grant;
  #controller = new AbortController();
  #sockets = [];
  #onRecord;
  #onClose; // Undefined once the session is closed.

  constructor({ onRecord, onClose }) {
    this.#onRecord = onRecord;
    this.#onClose = onClose;
  }

  get signal() {
    return this.#controller.signal;
  }

  attach(socket) {
    if (this.signal.aborted || !this.#onClose) reset(socket);
    else this.#sockets.push(socket);
    return socket;
  }

  record() {
    return this.#onRecord();
  }

  close() {
    this.#onClose?.();
    this.#onClose = undefined;
    this.#sockets = [];
  }

  [terminate](reason, detail) {
    if (!this.#onClose) return;
    // Reset first. An aborted handler could close a socket normally, and the kernel would then send its buffer.
    this.#sockets.splice(0).forEach(reset);
    this.#controller.abort(new TerminatedError(reason, detail));
  }
}
