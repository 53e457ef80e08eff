// The client of the agent's session protocol. A run is one registration of the program, and lasts until its event
// stream cannot be resumed.
import http from "node:http";
import { isIP } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

import { Pool } from "./pool.js";
import {
  Session,
  UnavailableError,
  admit,
  createDenial,
  hasFailed,
  reportError,
  terminate,
  termination,
  warn,
} from "./session.js";
import { WorkerMonitor, reserveName } from "./workers.js";

const DEFAULT_ADDRESS = "unix:/run/lapse-agent/http.sock"; // Any local account could take a port while the agent is stopped.
const CONNECT_REMEDY = "start the agent, or set LAPSE_AGENT or the option address to its address";
const SILENCE_TIMEOUT_MS = 5000; // The agent sends a keepalive twice a second.
const RETRY_INTERVAL_MS = 200;
const CONFLICT_RETRIES = 25; // The agent needs about a second to detect the closed stream of an exited process.
const BATCH_SIZE = 200; // This many session names fit into the 16 KiB that the agent accepts.
const BATCH_DELAY_MS = 25; // Maximum time for which confirmations are collected. A termination sends them immediately.
const ADDRESS_LENGTH_MAX = 45;

// The errors of a connection to an agent that does not listen. That agent has exited, and has thereby lost the run.
const EXITED_CODES = new Set(["ECONNREFUSED", "ENOENT"]);

export async function connect({
  program,
  address = process.env.LAPSE_AGENT || DEFAULT_ADDRESS,
  signal,
  onError: report = console.error,
}) {
  // An exception of the program's callback must not stop the task that has called it.
  const onError = (error) => void (async () => report(error))().catch(console.error);
  if (!program) throw new TypeError("the option program is required");
  const target = parseAddress(address);
  const { name, lock } = await reserveName(address, program);
  let agent;
  try {
    await new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      signal?.addEventListener("abort", () => reject(signal.reason), { once: true });
      agent = new Agent({ program: name, address, target, lock, onError, onRegistered: resolve });
    });
  } catch (error) {
    await (agent ?? lock).close();
    throw error;
  }
  return agent;
}

function parseAddress(address) {
  if (address.startsWith("unix:")) return { socketPath: address.slice("unix:".length) };
  const [, host, port] = /^http:\/\/\[?([^/\]]+)\]?:(\d+)\/?$/.exec(address) ?? [];
  if (!port) throw new TypeError(`invalid agent address "${address}"; use http://HOST:PORT or unix:/PATH`);
  return { host, port };
}

async function readBody(response) {
  let body = "";
  for await (const chunk of response.setEncoding("utf8")) body += chunk;
  return body;
}

// Returns the message in the body of an error. The error for malformed HTTP is not JSON.
function errorMessage(body) {
  try {
    return JSON.parse(body).message ?? body;
  } catch {
    return body.trim();
  }
}

function parseDecision({ status, body }) {
  if (status === 400 || status === 413) return { reason: "BAD_REQUEST", detail: errorMessage(body) };
  if (status !== 200) throw new Error(`status ${status}: ${errorMessage(body)}`);
  return JSON.parse(body);
}

// The event stream of one run. It passes each event to `onEvent`, and resumes whenever its connection breaks.
class EventStream {
  isOpen = false; // False until the greeting has arrived, and while the stream is being resumed.
  lost; // Resolves with the error that ends the run.
  #id;
  #request;
  #silence; // Only received data restarts this timer.
  #chunks = 0; // The number of chunks that have been received.
  #isClosed = false;

  constructor(options, onEvent) {
    this.lost = new Promise((resolve) => {
      // After synchronous work, Node.js runs expired timers before it reads the data that has arrived in the meantime.
      // It runs an immediate after that read.
      const onSilence = (chunks) => {
        if (chunks === this.#chunks) resolve(new Error(`the agent was silent for ${SILENCE_TIMEOUT_MS} ms`));
      };
      this.#silence = setTimeout(() => setImmediate(onSilence, this.#chunks), SILENCE_TIMEOUT_MS);
      this.#follow(options, onEvent).then(resolve);
    });
  }

  close() {
    this.#isClosed = true;
    clearTimeout(this.#silence);
    this.#request?.destroy();
  }

  async #follow(options, onEvent) {
    while (!this.#isClosed) {
      const error = await this.#read(options, onEvent).catch((error) => error);
      const wasOpen = this.isOpen;
      this.isOpen = false;
      this.#request?.destroy();
      if (!this.#id || error.status === 410 || EXITED_CODES.has(error.code)) return error;
      if (!wasOpen) await sleep(RETRY_INTERVAL_MS);
    }
  }

  // Reads the events of one connection. Rejects with the error that closed it.
  async #read(options, onEvent) {
    const headers = this.#id ? { "Last-Event-ID": this.#id } : {};
    const response = await new Promise((resolve, reject) => {
      this.#request = http.get({ ...options, agent: false, headers }, resolve).on("error", reject);
    });
    const status = response.statusCode;
    if (status !== 200)
      throw Object.assign(new Error(`status ${status}: ${errorMessage(await readBody(response))}`), { status });
    let rest = "";
    for await (const chunk of response.setEncoding("utf8")) {
      if (this.#isClosed) break;
      this.#chunks++;
      this.#silence.refresh();
      const lines = (rest + chunk).split("\n");
      rest = lines.pop();
      for (const line of lines.filter((line) => line.startsWith("data: "))) {
        const event = JSON.parse(line.slice("data: ".length));
        this.#id ??= event.program;
        this.isOpen = true;
        onEvent(event);
      }
    }
    throw new Error("the agent closed the event stream");
  }
}

function streamPath(parameter, name) {
  return `/v1/connections?version=2&${parameter}=${encodeURIComponent(name)}`;
}

// Starts and closes a run under the name of a worker that has exited, which confirms that its connections are closed.
async function confirmExit(target, name, signal) {
  for (let retries = 0; ; retries++) {
    signal.throwIfAborted();
    const greeting = Promise.withResolvers();
    const stream = new EventStream({ ...target, path: streamPath("program", name), signal }, () => greeting.resolve());
    const error = await Promise.race([greeting.promise, stream.lost]);
    stream.close();
    if (!error) return;
    if (error.status !== 409 || retries === CONFLICT_RETRIES) throw error;
    await sleep(RETRY_INTERVAL_MS);
  }
}

// The program's sessions. A session whose handler does not finish outlives its run.
class Registry {
  id; // The ID of the current run, or undefined between two runs.
  sessions = new Map(); // The sessions that are open or whose confirmation is in progress, by name.
  #earlier; // While the run is draining, the names of the sessions of earlier runs.
  #drainedReport;
  #owner; // The callbacks of all sessions.
  #sequence = 0;
  #onConfirmed;
  #closed = []; // The names of the closed sessions that are not in a batch yet.
  #batchTimer;
  #isFlushing = false;
  // Each kind of request has its own pool, so that a confirmation never waits behind a slow check.
  #checks;
  #confirmations;

  constructor({ target, onError }) {
    this.#checks = new Pool(target);
    this.#confirmations = new Pool(target);
    this.#owner = {
      onError,
      onRecord: (name) => this.#record(name),
      onFail: () => this.#notifyIfSettled(),
      onConfirm: (name, isTerminated) => {
        this.queueConfirmation(name);
        if (isTerminated) this.flush();
      },
    };
  }

  async begin(access) {
    const address = isIP(access.address) ? `${access.address.slice(0, ADDRESS_LENGTH_MAX)} ` : "";
    const name = `${address}#${++this.#sequence}`;
    const session = new Session(this.#owner, name);
    // Register the session first, because its termination can arrive before the response to the check.
    this.sessions.set(name, session);
    let decision;
    try {
      const message = Object.assign({}, access, { program: this.id, connection: name });
      decision = parseDecision(await this.#checks.post("/v1/check", message));
    } catch (cause) {
      session.close();
      throw new UnavailableError(`the check failed: ${cause.message}`, { cause });
    }
    if (decision.permit !== true) {
      this.#remove(name);
      throw createDenial(decision);
    }
    if (session[termination]) {
      session.close();
      throw createDenial(session[termination]);
    }
    session[admit](decision);
    return session;
  }

  // Schedules the report that a session is closed.
  queueConfirmation(name) {
    this.#closed.push(name);
    this.#batchTimer ??= setTimeout(() => this.flush(), BATCH_DELAY_MS);
  }

  // Confirms the queued sessions, together with those that close in the same iteration of the event loop.
  flush() {
    if (this.#isFlushing) return;
    this.#isFlushing = true;
    setImmediate(() => {
      clearTimeout(this.#batchTimer);
      this.#batchTimer = undefined;
      this.#isFlushing = false;
      while (this.#closed.length > 0) this.#confirm(this.#closed.splice(0, BATCH_SIZE));
    });
  }

  terminateAll(reason) {
    this.sessions.forEach((session) => session[terminate](reason));
  }

  // Waits until every session is confirmed or has failed.
  async waitConfirmed() {
    await new Promise((resolve) => {
      this.#onConfirmed = resolve;
      this.#notifyIfSettled();
    });
    this.#onConfirmed = undefined;
    await this.#drainedReport;
  }

  startRun({ program }, isDraining) {
    this.id = program;
    this.#earlier = isDraining ? new Set(this.sessions.keys()) : undefined;
    this.#reportIfDrained();
  }

  disconnect() {
    this.id = this.#earlier = undefined;
    this.#checks.disconnect();
    this.#confirmations.disconnect();
  }

  // Reports that an array of sessions is closed. Between two runs, the sessions are only removed. The
  // next run then confirms them, either by its registration or when its stream names them.
  async #confirm(ended) {
    while (this.id && !(await this.#report({ program: this.id, ended }))) await sleep(RETRY_INTERVAL_MS);
    for (const name of ended) this.#remove(name);
  }

  // Reports once per draining run that the sessions of all earlier runs are closed.
  #reportIfDrained() {
    if (this.#earlier?.size !== 0) return;
    this.#earlier = undefined;
    const send = async (program) => {
      while (this.id === program && !(await this.#report({ program, drained: true }))) await sleep(RETRY_INTERVAL_MS);
    };
    this.#drainedReport = send(this.id);
  }

  // Returns true if the agent has accepted the report.
  async #report(message) {
    const response = await this.#confirmations.post("/v1/connections", message).catch(() => {});
    return response?.status === 200;
  }

  async #record(name) {
    try {
      const { status, body } = await this.#checks.post("/v1/connections", { program: this.id, record: name });
      if (status !== 200) throw new Error(`status ${status}: ${errorMessage(body)}`);
    } catch (cause) {
      throw new UnavailableError(`cannot record the session: ${cause.message}`, { cause });
    }
  }

  #remove(name) {
    this.sessions.delete(name);
    this.#earlier?.delete(name);
    this.#reportIfDrained();
    this.#notifyIfSettled();
  }

  #notifyIfSettled() {
    if (!this.#onConfirmed) return;
    for (const session of this.sessions.values()) if (!session[hasFailed]) return;
    this.#onConfirmed();
  }
}

class Agent {
  #options;
  #registry;
  #workers;
  #stream;
  #isClosing = false;
  #onClosing;
  #closed;

  constructor(options) {
    const { address, target, onError } = options;
    this.#options = options;
    this.#workers = new WorkerMonitor(address, (name, signal) => confirmExit(target, name, signal), onError);
    this.#registry = new Registry(options);
    this.#closed = this.#maintainRegistration();
  }

  begin(access) {
    if (!this.#registry.id || !this.#stream.isOpen || this.#isClosing)
      return Promise.reject(new UnavailableError("the program is not connected to the agent"));
    return this.#registry.begin(access);
  }

  close() {
    this.#isClosing = true;
    this.#onClosing?.();
    return this.#closed;
  }

  [reportError](error) {
    this.#options.onError(error);
  }

  async #maintainRegistration() {
    for (let reported; !this.#isClosing;) {
      const error = await this.#serveRun().catch((error) => error);
      const remedy = error?.syscall === "connect" ? `; ${CONNECT_REMEDY}` : "";
      if (error && error.message !== reported)
        this[reportError](new UnavailableError(`cannot register at the agent; retrying: ${error.message}${remedy}`));
      reported = error?.message;
      if (!this.#isClosing) await sleep(RETRY_INTERVAL_MS);
    }
    await Promise.all([this.#registry.waitConfirmed(), this.#workers.stop()]);
    // A failed session keeps the name reserved, because another process's registration would confirm it.
    if (this.#registry.sessions.size === 0) this.#options.lock.close();
  }

  // Registers the program, and resolves once the run is over. An ordinary registration confirms all earlier sessions.
  // If one is still open, the run is draining instead, so that a single handler cannot cause an outage.
  async #serveRun() {
    const { program, target } = this.#options;
    const registry = this.#registry;
    const isDraining = registry.sessions.size > 0;
    const path = streamPath(isDraining ? "draining" : "program", program);
    const stream = new EventStream({ ...target, path }, (event) => this.#dispatchEvent(event, isDraining));
    this.#stream = stream;
    const error = await Promise.race([stream.lost, new Promise((resolve) => (this.#onClosing = resolve))]);
    registry.terminateAll(error ? "AGENT_LOST" : "SHUTDOWN");
    if (!error) await Promise.race([registry.waitConfirmed(), stream.lost]);
    const wasRegistered = registry.id !== undefined;
    stream.close();
    registry.disconnect();
    if (error && !wasRegistered) throw error;
    if (error) this[reportError](new UnavailableError(`lost the agent; denying access meanwhile: ${error.message}`));
  }

  // Starts the run at its first greeting, and warns or terminates each session that a later event names.
  #dispatchEvent(event, isDraining) {
    const registry = this.#registry;
    if (event.program) {
      if (event.program !== registry.id) registry.startRun(event, isDraining);
      this.#workers.watch(event.workers ?? []);
      return this.#options.onRegistered();
    }
    for (const name of event.expiring ?? []) registry.sessions.get(name)?.[warn](event);
    for (const name of event.connections) {
      if (registry.sessions.has(name)) registry.sessions.get(name)[terminate](event.reason, event.detail);
      else registry.queueConfirmation(name); // The response to the check, or the confirmation, was lost.
    }
    registry.flush(); // Some of the sessions may be closed already.
  }
}
