// Calls of lapse.v1 in JSON. The messages are those of proto/lapse/v1/*.proto, with their names.
//
// Nothing is lost by a leader that dies or a login that ends: whatever has no certain outcome is asked for again, and what
// changes something has a request id, by which the cluster knows the repetition. In an outage nothing waits for long: reads are
// answered by one node, and changes fail.

import { observable } from './observable.js';
import { CallError, ask, errorOf, knownAgain } from './session.js';
import { noteClusterTime, pause } from './time.js';

const READ_MS = 60_000, CHANGE_MS = 15_000, PAUSE_MS = 250; // until it is given up; between attempts
const ATTEMPT_MS = 2000, PULSE_MS = 3000, CONSOLE_MS = 500; // of one attempt; and for the console to say that it has failed
const OUTAGE_READS = 4; // attempts: not all can be read without a quorum
const RECOVERY_MS = 1000; // that a change waits for the end of an outage
const WITHOUT_OUTCOME = new Set(['unavailable', 'unknown', 'deadline_exceeded']);
const COUNTS = new Set(['revision', 'epoch', 'version', 'policy_version', 'id', 'barrier', 'barrier_id', 'grants', 'uses']);

/** 64-bit numbers come as strings. Those of Lapse fit into a double, and are known by their names. */
function withNumbers(name, value) {
  const isCount = COUNTS.has(name) || /_(ms|id|index|revision|grants|bytes)$/.test(name);
  return isCount && typeof value === 'string' && /^-?\d{1,16}$/.test(value) ? Number(value) : value;
}

/** Why the cluster decides nothing now, as outage.js has found it; null: it does. */
export const outage = observable(null);

let noteBeginning;
/** Where the first answer stood, as a stream's Last-Event-ID: who watches from there on misses nothing that an answer left out. */
export const beginning = new Promise(resolve => { noteBeginning = resolve; });

const parse = text => JSON.parse(text, withNumbers);

async function post(path, message, headers, signal) {
  const options = { method: 'POST', headers: { 'Content-Type': 'application/json', ...headers }, body: JSON.stringify(message), signal };
  try {
    return await ask(path, options);
  } catch (error) {
    if (error instanceof CallError || error.name === 'AbortError') throw error;
    const silent = new CallError('unavailable', 'the console doesn\'t answer: is `lapse console` still running?');
    throw Object.assign(silent, { isOfConsole: true });
  }
}

/** One attempt. `node`: the endpoint that answers alone, without a quorum. `timeoutMs` holds also when the console is silent. */
async function once(method, message, { signal, node, timeoutMs }) {
  const headers = { ...(node && { 'Lapse-Node': node }), ...(timeoutMs && { 'Connect-Timeout-Ms': Math.round(timeoutMs) }) };
  const signals = [signal, timeoutMs && AbortSignal.timeout(Math.round(timeoutMs) + CONSOLE_MS)].filter(Boolean);
  const answer = await post(`/lapse.v1.${method}`, message, headers, AbortSignal.any(signals));
  if (!answer.ok) throw await errorOf(answer);
  const body = parse(await answer.text().catch(() => { throw new CallError('unavailable', 'the answer broke off'); }));
  if (body.time_ms && !node) noteClusterTime(body.time_ms);
  return body;
}

/** Waits for what makes it worth asking again; throws what doesn't. */
async function recover(error, mayRepeat) {
  if (error.code === 'unauthenticated') return knownAgain(error);
  if (!WITHOUT_OUTCOME.has(error.code) || !mayRepeat) throw error;
  return pause(PAUSE_MS);
}

/** One attempt to read. An outage that begins ends it: a browser has few connections, and they must not all wait. */
async function read(method, message, signal) {
  const node = outage.get()?.endpoint;
  const unread = new CallError('unavailable', 'This can\'t be read while the cluster doesn\'t answer. The page goes on by itself.');
  if (outage.get() && !node) throw unread;
  const begun = new AbortController();
  const end = outage.listen(found => found && !node && begun.abort());
  try {
    return await once(method, message, { signal: AbortSignal.any([signal, begun.signal].filter(Boolean)), node, timeoutMs: node && ATTEMPT_MS });
  } catch (error) {
    throw !signal?.aborted && (begun.signal.aborted || (node && WITHOUT_OUTCOME.has(error.code))) ? unread : error;
  } finally {
    end();
  }
}

/**
 * Asks for something: call('Grants/List', {page_size: 10}).
 * @returns {Promise<object>} the answer; throws CallError.
 */
export async function call(method, message = {}, { signal } = {}) {
  const untilMs = performance.now() + READ_MS;
  for (let inOutage = 0; ;) {
    try {
      const answer = await read(method, message, signal);
      if (answer.revision) noteBeginning(`${answer.epoch}-${answer.revision}`);
      return answer;
    } catch (error) {
      await recover(error, !signal?.aborted && (!outage.get() || ++inOutage < OUTAGE_READS) && performance.now() < untilMs);
    }
  }
}

const undecided = new Map(); // request ids of changes whose outcome isn't known, by what they asked for

/** The same for what changes something: once, however often it must be asked for, also by the person after a failure. */
export async function change(method, message) {
  const what = JSON.stringify([method, message]), request_id = undecided.get(what) ?? crypto.randomUUID();
  if (outage.get()) await pause(RECOVERY_MS);
  if (outage.get()) throw new CallError('unavailable', 'Nothing was sent: the cluster doesn\'t answer. Try again when it is back.');
  undecided.delete(what);
  const untilMs = performance.now() + CHANGE_MS;
  for (;;) {
    try {
      return await once(method, { request_id, ...message }, { timeoutMs: ATTEMPT_MS });
    } catch (error) {
      const mayRepeat = !outage.get() && performance.now() < untilMs;
      if (WITHOUT_OUTCOME.has(error.code) && !mayRepeat) {
        undecided.set(what, request_id);
        throw new CallError('unknown', 'The cluster has not answered, and may still do this when it is back. You can try again: it is done only once.');
      }
      await recover(error, mayRepeat);
    }
  }
}

/** Asks this node alone, an endpoint of the profile, once: it says what it has, or that it doesn't answer. */
export const callNode = (node, method, { signal, timeoutMs = ATTEMPT_MS } = {}) => once(method, {}, { signal, node, timeoutMs });

/** Whether a quorum answers in time, by a read that costs it next to nothing. A refusal is an answer, too. */
export const hasQuorum = () => once('Policies/List', { prefix: 'zzzz', page_size: 1 }, { timeoutMs: PULSE_MS })
  .then(() => true, error => !WITHOUT_OUTCOME.has(error.code));

/** A list's answers, page by page. */
export async function* pages(method, message, options) {
  let page_token = '';
  do {
    const page = await call(method, { page_size: 1000, ...message, page_token }, options);
    yield page;
    page_token = page.next_page_token ?? '';
  } while (page_token !== '');
}

// ---- Streams

/** Server-sent events from the pieces in which they arrive. */
async function* readEvents(body) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  try {
    for (let piece; !(piece = await reader.read()).done;) {
      const blocks = (rest + piece.value).split('\n\n');
      rest = blocks.pop();
      yield* blocks.map(readEvent).filter(event => event.data !== undefined);
    }
  } finally {
    reader.cancel(); // who stops listening leaves nothing behind that is still sent
  }
}

function readEvent(block) {
  const event = {};
  for (const line of block.split('\n')) {
    const colon = line.indexOf(':');
    if (colon > 0) event[line.slice(0, colon)] = line.slice(colon + 1).trimStart();
  }
  return event;
}

/**
 * Messages of a stream, as {id, message}, until it ends: throws CallError unless it was over. {connected} tells in between whether
 * a node answers; nothing is missed meanwhile. `lastId`: goes on behind this one.
 */
export async function* stream(method, message, { lastId, signal } = {}) {
  const headers = { Accept: 'text/event-stream', ...(lastId && { 'Last-Event-ID': lastId }) };
  const answer = await post(`/lapse.v1.${method}`, message, headers, signal);
  if (!answer.ok) throw await errorOf(answer);
  for await (const { event, id, data } of readEvents(answer.body)) {
    const content = parse(data);
    if (event === 'status') yield { connected: content.connected };
    else if (event !== 'end') yield { id, message: content };
    else if (content.code !== 'ok') throw new CallError(content.code, content.message);
    else return;
  }
  throw new CallError('unavailable', 'the stream broke');
}

/** A document of the console itself: /console/who and the like. */
export async function fetchDocument(path, query) {
  if (outage.get()) throw new CallError('unavailable', 'This can\'t be made while the cluster doesn\'t answer. Open it again when it is back.');
  const answer = await ask(`/console/${path}?${new URLSearchParams(query)}`);
  if (!answer.ok) {
    const error = await errorOf(answer);
    if (error.code !== 'unauthenticated') throw error;
    await knownAgain(error);
    return fetchDocument(path, query);
  }
  return query.format === 'json' ? answer.json() : answer.text();
}
