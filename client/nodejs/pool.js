// Sends POST requests to the agent over persistent connections.
//
// The client of node:http needs several times the CPU time of a whole unprotected request. This client implements only
// the part of HTTP/1.1 that the agent uses: each response has a Content-Length.
import net from "node:net";

const POOL_SIZE = 32;
const REQUEST_TIMEOUT_MS = 15000; // A check can wait for the cluster, if its grant has a use limit.
const IDLE_TIMEOUT_MS = 5000; // Shorter than the agent's, so that the agent never closes a pooled connection.
const TICK_MS = 250; // The resolution of both timeouts. One timer serves all requests of a pool.
const RESPONSE_BYTES_MAX = 65536;
const STATUS_LINE = /^HTTP\/1\.1 \d{3} /;
const CONTENT_LENGTH = /\r\ncontent-length: *(\d+)\r\n/i;
const CONNECTION_CLOSE = /\r\nconnection: *close\r\n/i;

/**
 * @typedef {{ socketPath?: string, host?: string, port?: string }} Target The agent's Unix socket, or its host and port.
 * @typedef {{ status: number, body: string }} Response
 * @typedef {{ data: string, tick: number, resolve: (response: Response) => void, reject: (error: Error) => void }} Request
 * @typedef {{ socket: net.Socket, tick: number, request?: Request, received?: Buffer }} Connection
 */

// All connections read into this buffer. Its content is valid only during the callback of a read.
const readBuffer = Buffer.allocUnsafeSlow(RESPONSE_BYTES_MAX);

/**
 * Returns the response in the first `size` bytes of a buffer, or undefined if it is incomplete. Throws if the bytes are
 * not exactly one response.
 * @param {Buffer} buffer
 * @param {number} size
 * @returns {Response & { isLast: boolean } | undefined}
 */
function parseResponse(buffer, size) {
  if (size > RESPONSE_BYTES_MAX) throw new Error(`the response exceeds ${RESPONSE_BYTES_MAX} bytes`);
  const text = buffer.toString("latin1", 0, size);
  const blankLine = text.indexOf("\r\n\r\n");
  if (blankLine < 0) return undefined;
  const head = text.slice(0, blankLine + 2);
  const start = blankLine + 4;
  const end = start + Number(CONTENT_LENGTH.exec(head)?.[1]);
  if (!STATUS_LINE.test(head) || !(size <= end)) throw new Error("the response is not in the format of lapse agent");
  if (size < end) return undefined;
  const status = Number(head.slice(9, 12));
  return { status, body: buffer.toString("utf8", start, end), isLast: CONNECTION_CLOSE.test(head) };
}

/** Up to 32 connections, each with one request at a time. Further requests wait in a queue. */
export class Pool {
  #address;
  #host;
  /** @type {Set<Connection>} */
  #connections = new Set();
  /** @type {Connection[]} The most recently used connection is the last one. */
  #idle = [];
  /** @type {Request[]} */
  #queue = [];
  #tick = 0;
  /** @type {NodeJS.Timeout | undefined} */
  #timer;

  /** @param {Target} target */
  constructor({ socketPath, host, port }) {
    this.#address = host ? { host, port: Number(port), noDelay: true } : { path: socketPath };
    this.#host = host ? `${net.isIPv6(host) ? `[${host}]` : host}:${port}` : "localhost";
  }

  /**
   * Sends a message as JSON. Rejects if the connection fails, or if no response arrives within 15 s.
   * @param {string} path
   * @param {object} message
   * @returns {Promise<Response>}
   */
  post(path, message) {
    return new Promise((resolve, reject) => {
      const body = JSON.stringify(message);
      const data =
        `POST ${path} HTTP/1.1\r\nHost: ${this.#host}\r\nContent-Type: application/json\r\n` +
        `Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`;
      this.#queue.push({ data, tick: this.#tick, resolve, reject });
      this.#sendQueued();
    });
  }

  /** Closes all connections, and rejects all requests. The pool remains usable. */
  disconnect() {
    const error = new Error("the program has disconnected from the agent");
    for (const request of this.#queue.splice(0)) request.reject(error);
    for (const connection of this.#connections) this.#close(connection, error);
  }

  #sendQueued() {
    while (this.#queue.length > 0 && (this.#idle.length > 0 || this.#connections.size < POOL_SIZE)) {
      const connection = this.#idle.pop() ?? this.#open();
      connection.request = this.#queue.shift();
      connection.socket.write(connection.request.data);
    }
  }

  /** @returns {Connection} */
  #open() {
    const onread = { buffer: readBuffer, callback: (size) => void this.#receive(connection, size) };
    const connection = { socket: net.connect({ ...this.#address, onread }), tick: this.#tick };
    connection.socket.on("error", (error) => this.#close(connection, error));
    connection.socket.on("end", () => this.#close(connection, new Error("the agent closed the connection")));
    this.#connections.add(connection);
    // Synchronous work delays the ticks, so a response that has arrived in the meantime is read before its timeout.
    this.#timer ??= setInterval(() => this.#enforceTimeouts(), TICK_MS);
    return connection;
  }

  /**
   * @param {Connection} connection
   * @param {number} size The number of bytes in readBuffer.
   */
  #receive(connection, size) {
    const { request, received } = connection;
    let response;
    try {
      if (!request) throw new Error("the agent sent data without a request");
      const buffer = received ? Buffer.concat([received, readBuffer.subarray(0, size)]) : readBuffer;
      response = parseResponse(buffer, received ? buffer.length : size);
      if (!response) return void (connection.received = received ? buffer : Buffer.copyBytesFrom(buffer, 0, size));
    } catch (error) {
      return this.#close(connection, error);
    }
    connection.request = connection.received = undefined;
    request.resolve(response);
    if (response.isLast) return this.#close(connection);
    connection.tick = this.#tick;
    this.#idle.push(connection);
    this.#sendQueued();
  }

  /**
   * @param {Connection} connection
   * @param {Error} [error] Rejects the connection's request.
   */
  #close(connection, error) {
    if (!this.#connections.delete(connection)) return;
    this.#idle = this.#idle.filter((other) => other !== connection);
    connection.socket.destroy();
    connection.request?.reject(error);
    this.#sendQueued();
    if (this.#connections.size > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  #enforceTimeouts() {
    this.#tick++;
    const isOlder = ({ tick }, timeoutMs) => (this.#tick - tick) * TICK_MS > timeoutMs;
    const createError = () => new Error(`no response within ${REQUEST_TIMEOUT_MS} ms`);
    while (this.#queue.length > 0 && isOlder(this.#queue[0], REQUEST_TIMEOUT_MS))
      this.#queue.shift().reject(createError());
    for (const connection of this.#connections) {
      if (connection.request && isOlder(connection.request, REQUEST_TIMEOUT_MS)) this.#close(connection, createError());
      else if (!connection.request && isOlder(connection, IDLE_TIMEOUT_MS)) this.#close(connection);
    }
  }
}
