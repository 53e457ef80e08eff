// One event stream for all tabs.
//
//   cluster --> console --> the tab that holds the lock --BroadcastChannel--> all tabs --> whoever listens
//
// A browser opens six connections to a host at most, so a stream in each tab would use them up. When the tab with the lock is
// closed, another one gets it and goes on behind the last event that it has seen.
//
// The stream begins where the first answer stood, and who listens first and asks afterwards misses nothing: an answer is never
// older than what was told before it was asked for. Listeners get {event}, or {anew: true}: events have been missed, so ask for
// everything again.

import { beginning, stream } from './api.js';
import { IN, knownAgain, state } from './session.js';
import { observable } from './observable.js';
import { noteClusterTime, pause } from './time.js';

const PAUSE_MS = 500;

/** Whether events arrive. */
export const connected = observable(true);

const channel = new BroadcastChannel('lapse-events');
const listeners = new Set();
let lastId; // behind which the next stream begins,
let hasMissed = false; // unless the cluster doesn't remember what came then

function tell(news) {
  lastId = news.id ?? lastId;
  if (news.connected !== undefined) connected.set(news.connected);
  if (news.event || news.anew) for (const listener of [...listeners]) listener(news);
}

function tellAll(news) {
  channel.postMessage(news);
  tell(news);
}

/** What a message of Grants.Watch means here. */
function newsOf({ id, message, connected: isConnected }) {
  if (!message) return { connected: isConnected };
  const at = message.event ?? message.progress ?? message.created;
  if (at?.time_ms) noteClusterTime(at.time_ms);
  const anew = hasMissed;
  hasMissed = false;
  return { id, event: message.event, anew, connected: true };
}

async function readOnce() {
  if (lastId === undefined) {
    lastId = await beginning;
    channel.postMessage({ anew: true }); // tabs that asked before
  }
  for await (const received of stream('Grants/Watch', {}, { lastId: hasMissed ? null : lastId })) {
    if (received.message?.resync) {
      hasMissed = true;
      return; // all grants would follow, for each page that is open: the next stream begins now, and each list asks for its own
    }
    tellAll(newsOf(received));
  }
}

async function readForever() {
  while (state.get() === IN) {
    try {
      await readOnce();
    } catch (error) {
      tellAll({ connected: false });
      if (error.code === 'unauthenticated') await knownAgain(error);
      else await pause(PAUSE_MS);
    }
  }
}

export function begin() {
  channel.addEventListener('message', ({ data }) => tell(data));
  navigator.locks.request('lapse-events', readForever);
}

/** Makes all lists of this tab ask again. */
export const askAnew = () => tell({ anew: true });

/** Returns what ends it. */
export function listen(listener) {
  listeners.add(listener);
  return () => listeners.delete(listener);
}
