// Closes a client's connection when its session is terminated or its handler fails.
//
// A load balancer stops using a server that closes a connection without a response, and it reuses a connection for
// other users. A request therefore receives a denial if possible, and never affects the connection once it is complete.
import http from "node:http";
import net from "node:net";

import { DeniedError, UnavailableError, reset } from "./session.js";

// Returns the status, the headers and the body of the response to an error.
export function denialOf(error) {
  const headers = { "Content-Type": "text/plain; charset=utf-8" };
  if (error instanceof UnavailableError)
    return { status: 503, headers, body: "access cannot be checked; retry later\n" };
  if (!(error instanceof DeniedError)) return { status: 500, headers, body: "internal error\n" };
  const body = `access denied: ${error.reason}\n`;
  if (error.reason !== "NO_SUBJECT" && error.reason !== "UNKNOWN_TOKEN") return { status: 403, headers, body };
  return { status: 401, headers: { ...headers, "WWW-Authenticate": 'Bearer realm="lapse"' }, body };
}

// Returns a complete HTTP response that is the last one on its connection.
export function encodeDenial({ status, headers, body }, request) {
  const fields = { ...headers, "Content-Length": Buffer.byteLength(body), Connection: "close" };
  const lines = Object.entries(fields).map(([name, value]) => `${name}: ${value}\r\n`);
  return `HTTP/1.1 ${status} ${http.STATUS_CODES[status]}\r\n${lines.join("")}\r\n${request.method === "HEAD" ? "" : body}`;
}

// One session's use of a client's socket. An upgrade has no response, and a plain connection also has no request.
export class Exchange {
  #socket;
  #request;
  #response;
  #earlierBytes; // The number of bytes that had been written to the socket when the session started.

  constructor(socket, request, response) {
    this.#socket = socket;
    this.#request = request;
    this.#response = response;
    this.#earlierBytes = socket.bytesWritten;
  }

  // Stops the exchange synchronously. `error` selects the denial.
  terminate(error) {
    if (this.#response?.writableFinished && this.#request.complete) this.#abandonRequest();
    else if (this.#canRespond()) this.#respond(error);
    else reset(this.#socket);
  }

  // Closes the connection after its handler has failed, unless the handler has ended the response.
  fail() {
    if (this.#response?.writableEnded) return;
    if (this.#canRespond()) this.#respond(new Error("the handler has failed"));
    else if (this.#request) this.#socket.destroy();
    else reset(this.#socket); // Without HTTP's framing, a normal close would make truncated data look complete.
  }

  // Returns true if the client waits for the first byte of this request's response.
  #canRespond() {
    const socket = this.#socket;
    if (!this.#request || !socket.writable) return false;
    if (!this.#response) return socket.bytesWritten === this.#earlierBytes;
    // The public field headersSent is already true while `writeHead` has only stored the header. A pipelined response
    // has no socket until the earlier responses are complete.
    return this.#response.socket === socket && this.#response._headerSent === false;
  }

  // Node.js cannot query the kernel's send buffer, which may hold earlier responses. A used connection is therefore
  // reset after the write. If the buffer was empty, the kernel has sent the denial by then. Otherwise, it discards both.
  #respond(error) {
    const isUnused = this.#socket.bytesWritten === 0;
    try {
      this.#socket.write(encodeDenial(denialOf(error), this.#request));
    } finally {
      if (isUnused) this.#socket.destroy();
      else reset(this.#socket);
    }
  }

  // Discards the unread part of the request's body. The request first loses its socket, which may serve another user by
  // now, because `destroy` and the error handler of Express would close it.
  #abandonRequest() {
    this.#request.socket = new net.Socket().destroy();
    this.#request.destroy();
  }
}
