// Tracks the data that the kernel still has to send for the sockets that are attached to sessions.
//
// After a normal close, the kernel sends its buffer, and no termination could discard that data. The descriptor of an
// attached socket therefore stays open until its buffer is empty, although the program observes an ordinary close.
// Node.js has no stable way to query or keep a descriptor, so this file uses the socket's private handle and /proc.
import { fstatSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";

// The kernel sends this much data at once on a new connection, so small requests need no query.
const UNTRACKED_BYTES_MAX = 4096;
const POLL_INTERVAL_MS_MIN = 50;
const POLL_INTERVAL_MS_MAX = 2000;
const POLL_PAUSE_FACTOR = 20; // A host with many sockets has a large table, which is therefore read less often.
const TABLES = { IPv4: "/proc/self/net/tcp", IPv6: "/proc/self/net/tcp6" };

const upstreams = new WeakMap();
const watched = new Set();
let isPolling = false;

// Returns the Upstream of a socket. Several sessions can share a socket.
export function upstreamOf(socket) {
  if (!upstreams.has(socket)) upstreams.set(socket, new Upstream(socket));
  return upstreams.get(socket);
}

class Upstream {
  #socket;
  #handle; // The handle of the TCP connection, once it is established.
  #isDeferred = false; // The program has closed the socket, but its descriptor is still open.
  #isDiscarded = false;
  #sent; // Has the promise of waitSent while that is pending.

  constructor(socket) {
    this.#socket = socket;
    socket.once("close", () => this.#isDeferred || this.#settle());
    // Node.js replaces the handle for each address that it tries.
    if (socket.connecting || !socket._handle) socket.prependOnceListener("connect", () => this.#interceptClose());
    else this.#interceptClose();
  }

  // Returns true if the data that was written after the first `earlierBytes` may still be queued.
  mayHaveUnsent(earlierBytes) {
    const socket = this.#socket;
    if (this.#isDeferred && this.#isDiscarded) return true;
    const isOpen = this.#isDeferred || (!socket.destroyed && (socket.connecting || this.#handle !== undefined));
    return isOpen && socket.bytesWritten - earlierBytes > UNTRACKED_BYTES_MAX;
  }

  // Resolves when all data has been sent or discarded.
  waitSent() {
    watched.add(this);
    if (!isPolling) poll();
    return (this.#sent ??= Promise.withResolvers()).promise;
  }

  // Makes the close of the socket a reset, also if the program has already closed the socket.
  discard() {
    this.#isDiscarded = true;
    // libuv cannot reset a socket while its FIN is pending. That lasts for one iteration of the event loop, and the
    // first immediate can still run in the current one.
    if (this.#isDeferred) setImmediate(() => setImmediate(() => this.#release("reset")));
  }

  // Starts a query. Returns the path of the kernel's table and a function that evaluates it, unless no query is needed.
  sample() {
    const [socket, peer] = [this.#socket, {}];
    if (!this.#isDeferred && socket.destroyed) return void this.#settle();
    if (!this.#isDeferred && (socket.connecting || socket.writableLength > 0)) return undefined;
    // A connection has no peer after a reset, or after both sides have closed and acknowledged all data.
    if (!this.#handle || this.#handle.getpeername(peer) !== 0) return void this.#finish();
    const [inode, written] = [String(fstatSync(this.#handle.fd).ino), socket.bytesWritten];
    // The table can omit a socket while other sockets open or close, so a missing row proves nothing.
    const evaluate = (empty) => empty.has(inode) && socket.bytesWritten === written && this.#finish();
    return { path: TABLES[peer.family], evaluate };
  }

  #interceptClose() {
    const socket = this.#socket;
    const handle = socket.encrypted ? socket._handle?._parent : socket._handle;
    if (!handle?.reset) return; // A Unix socket has no send buffer of its own.
    this.#handle = handle;
    handle.close = (onClosed) => {
      delete handle.close;
      // A close cancels the writes in progress, so the data is truncated, and its remainder is useless.
      const isSendingFin = socket.writableEnded && socket.writableLength === 0;
      if (handle.writeQueueSize > 0) return isSendingFin ? handle.close(onClosed) : handle.reset(onClosed);
      if (!this.#isDiscarded && socket.bytesWritten <= UNTRACKED_BYTES_MAX) return handle.close(onClosed);
      handle.readStop();
      this.#isDeferred = true;
      if (onClosed) setImmediate(onClosed);
      if (this.#isDiscarded) this.discard();
      else this.waitSent();
    };
  }

  #finish() {
    if (this.#isDeferred) this.#release("close");
    else this.#settle();
  }

  #release(method) {
    if (!this.#isDeferred) return;
    this.#isDeferred = false;
    this.#handle[method]();
    this.#settle();
  }

  #settle() {
    watched.delete(this);
    this.#sent?.resolve();
    this.#sent = undefined;
  }
}

// Returns the inodes of the sockets in a table of the kernel whose data has all been acknowledged; see proc_net(5).
async function listEmptySockets(path) {
  const rows = (await readFile(path, "latin1")).matchAll(/^ *\d+: \S+ \S+ \S+ 0{8}:\S+ \S+ \S+ +\d+ +\d+ ([1-9]\d*)/gm);
  return new Set(rows.map((row) => row[1]));
}

// Queries all watched sockets together, until none is left.
async function poll() {
  isPolling = true;
  for (let pauseMs = 0, reported; watched.size > 0;) {
    await sleep(Math.min(Math.max(pauseMs, POLL_INTERVAL_MS_MIN), POLL_INTERVAL_MS_MAX));
    const began = performance.now();
    try {
      const samples = [...watched].flatMap((upstream) => upstream.sample() ?? []);
      for (const [path, group] of Map.groupBy(samples, (sample) => sample.path)) {
        const empty = await listEmptySockets(path);
        for (const sample of group) sample.evaluate(empty);
      }
    } catch (cause) {
      if (cause.message !== reported)
        console.error(new Error("cannot query the attached sockets, so their sessions stay open; retrying", { cause }));
      reported = cause.message;
    }
    pauseMs = POLL_PAUSE_FACTOR * (performance.now() - began);
  }
  isPolling = false;
}
