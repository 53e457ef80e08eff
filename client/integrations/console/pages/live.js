// One event stream that all tabs share.
//
//   cluster --> console --> the tab that holds the lock --BroadcastChannel--> all tabs --> listeners
//
// A browser opens at most six connections to a host, so one stream for each tab would use them up. When the tab with the lock is
// closed, another tab acquires the lock and resumes after the last event that it has received.
//
// The stream starts at the position of the first response. A caller that listens before it reads misses no change, because a response
// is never older than an event that arrived before the request. Listeners receive {event}, or {resync: true} if events were missed
// and all data must be reloaded.

import { startPosition, stream } from './api.js';
import { IN, isRefused, problem, refreshInfo, waitForLogin, state } from './session.js';
import { observable } from './observable.js';
import { updateClusterTime, pause } from './time.js';

const PAUSE_MS = 500;

/** Whether the event stream is connected. */
export const connected = observable(true);

const channel = new BroadcastChannel('lapse-events');
const listeners = new Set();
let lastId; // The next stream resumes after this event.
let hasMissed = false; // The cluster no longer has the events after `lastId`, so the stream cannot resume.

function dispatch(update) {
  lastId = update.id ?? lastId;
  if (update.connected !== undefined) connected.set(update.connected);
  if (update.event || update.resync) for (const listener of [...listeners]) listener(update);
}

function broadcast(update) {
  channel.postMessage(update);
  dispatch(update);
}

/** Converts a message of Grants.Watch to an update for the listeners. */
function updateOf({ id, message, connected: isConnected }) {
  if (!message) return { connected: isConnected };
  const at = message.event ?? message.progress ?? message.created;
  if (at?.time_ms) updateClusterTime(at.time_ms);
  const resync = hasMissed;
  hasMissed = false;
  return { id, event: message.event, resync, connected: true };
}

async function readOnce() {
  if (lastId === undefined) {
    lastId = await startPosition;
    // Make the other tabs reload, because they may have loaded their data before the stream's start position.
    channel.postMessage({ resync: true });
  }
  for await (const received of stream('Grants/Watch', {}, { lastId: hasMissed ? null : lastId })) {
    if (received.message?.resync) {
      hasMissed = true;
      return; // A snapshot of all grants would follow. Start a new stream instead, and let each list reload its own data.
    }
    broadcast(updateOf(received));
  }
}

async function readForever() {
  while (state.get() === IN) {
    try {
      await readOnce();
    } catch (error) {
      broadcast({ connected: false });
      if (error.code === 'permission_denied') await refreshInfo();
      if (error.code === 'unauthenticated' || isRefused()) await waitForLogin(isRefused() ? problem.get() : error);
      else await pause(PAUSE_MS);
    }
  }
}

export function begin() {
  channel.addEventListener('message', ({ data }) => dispatch(data));
  problem.listen(found => found || reloadAll()); // Reads may have failed while the problem lasted.
  navigator.locks.request('lapse-events', readForever);
}

/** Makes all lists of this tab reload. */
export const reloadAll = () => dispatch({ resync: true });

/** Adds a listener. Returns a function that removes it. */
export function listen(listener) {
  listeners.add(listener);
  return () => listeners.delete(listener);
}
