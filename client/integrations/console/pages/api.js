// Calls the lapse.v1 API with JSON. Messages and field names are those of proto/lapse/v1/*.proto.
//
// A call with an unknown outcome is retried, for example after the leader has failed or the login has expired. Every write has a
// request ID, so the cluster applies a retry only once. During an outage, a single node serves reads, and writes fail quickly.

import { observable } from './observable.js';
import { CallError, authenticatedFetch, errorOf, refreshInfo, waitForLogin } from './session.js';
import { updateClusterTime, pause } from './time.js';

const READ_MS = 60_000,
  CHANGE_MS = 15_000,
  PAUSE_MS = 250; // Timeouts of a read and of a write, and the pause between attempts.
const ATTEMPT_MS = 2000,
  PULSE_MS = 3000,
  CONSOLE_MS = 500; // Timeouts of an attempt and of a quorum check, and the extra time for the console to report a failure.
// Maximum attempts of a read during an outage. The limit exists because some reads require a quorum.
const OUTAGE_READS = 4;
const RECOVERY_MS = 1000; // How long a write waits for an outage to end.
const WITHOUT_OUTCOME = new Set(['unavailable', 'unknown', 'deadline_exceeded']);
const COUNTS = new Set([
  'revision',
  'epoch',
  'version',
  'policy_version',
  'id',
  'barrier',
  'barrier_id',
  'grants',
  'uses',
]);

/** Converts 64-bit numbers, which arrive as strings, and are recognized by their field names. All of them fit into a double. */
function withNumbers(name, value) {
  const isCount = COUNTS.has(name) || /_(ms|id|index|revision|grants|bytes)$/.test(name);
  return isCount && typeof value === 'string' && /^-?\d{1,16}$/.test(value) ? Number(value) : value;
}

/** The current outage as diagnosed by outage.js, or null if the cluster is available. */
export const outage = observable(null);

let setStartPosition;
/** The position of the first response, as a Last-Event-ID. A stream that starts there contains every later change. */
export const startPosition = new Promise(resolve => {
  setStartPosition = resolve;
});

const parse = text => JSON.parse(text, withNumbers);

async function post(path, message, headers, signal) {
  const options = {
    method: 'POST',
    headers: { 'Content-Type': 'application/json', ...headers },
    body: JSON.stringify(message),
    signal,
  };
  try {
    return await authenticatedFetch(path, options);
  } catch (error) {
    if (error instanceof CallError || error.name === 'AbortError') throw error;
    const failure = new CallError(
      'unavailable',
      'the console is not responding; check that `lapse console` is still running',
    );
    throw Object.assign(failure, { isOfConsole: true });
  }
}

/** Makes one attempt. If `node` is set, that endpoint responds without a quorum. `timeoutMs` also applies if the console hangs. */
async function attempt(method, message, { signal, node, timeoutMs }) {
  const headers = {
    ...(node && { 'Lapse-Node': node }),
    ...(timeoutMs && { 'Connect-Timeout-Ms': Math.round(timeoutMs) }),
  };
  const signals = [signal, timeoutMs && AbortSignal.timeout(Math.round(timeoutMs) + CONSOLE_MS)].filter(Boolean);
  const response = await post(`/lapse.v1.${method}`, message, headers, AbortSignal.any(signals));
  if (!response.ok) throw await errorOf(response);
  const body = parse(
    await response.text().catch(() => {
      throw new CallError('unavailable', 'the response was interrupted');
    }),
  );
  if (body.time_ms && !node) updateClusterTime(body.time_ms);
  return body;
}

/** Waits until the call can be retried. Throws the error if it cannot be retried. */
async function recover(error, mayRetry) {
  if (error.code === 'unauthenticated') return waitForLogin(error);
  if (!WITHOUT_OUTCOME.has(error.code) || !mayRetry) throw error;
  return pause(PAUSE_MS);
}

/** Makes one attempt to read. It is aborted when an outage starts, so that waiting reads do not use up the browser's connections. */
async function read(method, message, signal) {
  const node = outage.get()?.endpoint;
  const unavailable = new CallError(
    'unavailable',
    'This data cannot be read while the cluster is unavailable. The page retries automatically.',
  );
  if (outage.get() && !node) throw unavailable;
  const outageAbort = new AbortController();
  const end = outage.listen(found => found && !node && outageAbort.abort());
  try {
    return await attempt(method, message, {
      signal: AbortSignal.any([signal, outageAbort.signal].filter(Boolean)),
      node,
      timeoutMs: node && ATTEMPT_MS,
    });
  } catch (error) {
    throw !signal?.aborted && (outageAbort.signal.aborted || (node && WITHOUT_OUTCOME.has(error.code)))
      ? unavailable
      : error;
  } finally {
    end();
  }
}

/**
 * Calls a read-only method, with retries: call('Grants/List', {page_size: 10}).
 * @returns {Promise<object>} The response. Throws CallError.
 */
export async function call(method, message = {}, { signal } = {}) {
  const untilMs = performance.now() + READ_MS;
  for (let inOutage = 0; ;) {
    try {
      const response = await read(method, message, signal);
      if (response.revision) setStartPosition(`${response.epoch}-${response.revision}`);
      return response;
    } catch (error) {
      await recover(
        error,
        !signal?.aborted && (!outage.get() || ++inOutage < OUTAGE_READS) && performance.now() < untilMs,
      );
    }
  }
}

const undecided = new Map(); // Maps each write with an unknown outcome to its request ID.

/**
 * Calls a method that ends access, and returns at its commit. The page must then show the progress of the barrier, because
 * the enforcement points may still allow the access.
 */
export const endAccess = (method, message) => change(method, { ...message, wait: 'COMMITTED' });

/**
 * Calls a method that writes. The write is applied at most once, even if the user retries it after an unknown outcome.
 * `conditions` has further fields of the request, which may differ in such a retry.
 */
export async function change(method, message, conditions = {}) {
  const what = JSON.stringify([method, message]),
    request_id = undecided.get(what) ?? crypto.randomUUID();
  if (outage.get()) await pause(RECOVERY_MS);
  if (outage.get())
    throw new CallError(
      'unavailable',
      'Nothing was sent, because the cluster is unavailable. Retry when it has recovered.',
    );
  let hasUnansweredAttempt = undecided.delete(what);
  const untilMs = performance.now() + CHANGE_MS;
  for (;;) {
    try {
      return await attempt(method, { request_id, ...message, ...conditions }, { timeoutMs: ATTEMPT_MS });
    } catch (error) {
      const mayRetry = !outage.get() && performance.now() < untilMs;
      if (WITHOUT_OUTCOME.has(error.code) && !mayRetry) {
        undecided.set(what, request_id);
        throw new CallError(
          'unknown',
          'The cluster did not respond, and may still apply this change. It is safe to retry: the change is applied only once.',
        );
      }
      if (WITHOUT_OUTCOME.has(error.code)) {
        hasUnansweredAttempt = true;
      } else if (hasUnansweredAttempt && error.code !== 'unauthenticated') {
        // The cluster does not remember refusals, so the refusal of a retry does not decide an earlier attempt.
        throw new CallError(
          'unknown',
          `An unanswered attempt may still apply this change. Its retry was refused: ${error.message}`,
        );
      }
      await recover(error, mayRetry);
    }
  }
}

/** Calls one endpoint of the profile, once. The node responds from its local state. */
export const callNode = (node, method, { signal, timeoutMs = ATTEMPT_MS } = {}) =>
  attempt(method, {}, { signal, node, timeoutMs });

/** Returns whether a quorum responds to a cheap read in time. A refusal also counts as a response, and can mean that the user is locked. */
export const hasQuorum = () =>
  attempt('Policies/List', { prefix: 'zzzz', page_size: 1 }, { timeoutMs: PULSE_MS }).then(
    () => true,
    error => {
      if (error.code === 'permission_denied') refreshInfo();
      return !WITHOUT_OUTCOME.has(error.code);
    },
  );

/** Yields the responses of a list method, page by page. */
export async function* pages(method, message, options) {
  let page_token = '';
  do {
    const page = await call(method, { page_size: 1000, ...message, page_token }, options);
    yield page;
    page_token = page.next_page_token ?? '';
  } while (page_token !== '');
}

// --- Streams ---------------------------------------------------------------------------------------------------------

/** Parses server-sent events from the chunks of a response body. */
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
    reader.cancel(); // Close the stream when the caller stops reading.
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
 * Yields the messages of a stream as {id, message}. Throws CallError unless the stream ends normally. It also yields {connected} when
 * the console loses or regains its connection to a node; no message is lost meanwhile. The stream resumes after `lastId`.
 */
export async function* stream(method, message, { lastId, signal } = {}) {
  const headers = { Accept: 'text/event-stream', ...(lastId && { 'Last-Event-ID': lastId }) };
  const response = await post(`/lapse.v1.${method}`, message, headers, signal);
  if (!response.ok) throw await errorOf(response);
  for await (const { event, id, data } of readEvents(response.body)) {
    const content = parse(data);
    if (event === 'status') yield { connected: content.connected };
    else if (event !== 'end') yield { id, message: content };
    else if (content.code !== 'ok') throw new CallError(content.code, content.message);
    else return;
  }
  throw new CallError('unavailable', 'the stream was interrupted');
}

/** Fetches a document that the console generates, such as /console/who. */
export async function fetchDocument(path, query) {
  if (outage.get())
    throw new CallError(
      'unavailable',
      'This document cannot be generated while the cluster is unavailable. Open it again when the cluster has recovered.',
    );
  const response = await authenticatedFetch(`/console/${path}?${new URLSearchParams(query)}`);
  if (!response.ok) {
    const error = await errorOf(response);
    if (error.code !== 'unauthenticated') throw error;
    await waitForLogin(error);
    return fetchDocument(path, query);
  }
  return query.format === 'json' ? response.json() : response.text();
}
