// Hooks that load cluster data for pages, and keep it current with the cluster's events.

import { useEffect, useState } from './preact.js';
import { call, pages } from './api.js';
import { listen } from './live.js';

const GATHER_MS = 40; // Events arrive in bursts, and the page is rendered once for each burst.

/** Calls `action` once for all calls within GATHER_MS. */
function debounced(action) {
  let timer = null;
  const later = () => {
    timer ??= setTimeout(() => {
      timer = null;
      action();
    }, GATHER_MS);
  };
  later.cancel = () => clearTimeout(timer);
  return later;
}

/**
 * Tracks the grants that match `filter` (lapse.v1.Filter) and `wanted`, newest first, until stop() is called.
 * An event contains the complete grant, so the highest revision wins, whether the event or the list response arrives first.
 */
class LiveGrants {
  constructor(filter, wanted, show) {
    Object.assign(this, { filter, wanted, show });
    this.grants = new Map(); // The grants by ID.
    // Number of loads in progress. Ended grants are kept during a load, so that an older response cannot restore them.
    this.loading = 0;
    this.isComplete = false;
    this.publish = debounced(() => this.show({ grants: this.inOrder(), isComplete: this.isComplete }));
    this.stopListening = listen(update => this.handleUpdate(update));
    this.load();
  }

  stop() {
    this.stopListening();
    this.publish.cancel();
  }

  inOrder() {
    return [...this.grants.values()].filter(this.wanted).sort((a, b) => (a.id < b.id ? 1 : -1));
  }

  store(grant) {
    if ((this.grants.get(grant.id)?.revision ?? 0) <= grant.revision) this.grants.set(grant.id, grant);
    if (this.loading === 0 && !this.wanted(this.grants.get(grant.id))) this.grants.delete(grant.id);
  }

  handleUpdate({ event, resync }) {
    if (resync) this.load();
    if (!event?.grant || (!this.wanted(event.grant) && !this.grants.has(event.grant.id) && this.loading === 0)) return;
    this.store(event.grant);
    this.publish();
  }

  load() {
    this.loading++;
    this.readAll()
      .catch(error => this.isComplete || this.show({ grants: null, error }))
      .finally(() => this.loading--);
  }

  async readAll() {
    const listed = new Set();
    let upTo; // The revision of the list response. A grant with an older revision that is not in the list has ended.
    for await (const page of pages('Grants/List', { filter: this.filter })) {
      upTo ??= page.revision;
      for (const grant of page.grants ?? []) {
        listed.add(grant.id);
        this.store(grant);
      }
      this.publish();
    }
    this.isComplete = true;
    for (const [id, grant] of this.grants)
      if (!this.wanted(grant) || (grant.revision <= upTo && !listed.has(id))) this.grants.delete(id);
  }
}

/**
 * Returns {grants, isWhole, error}. `grants` is null until the first page has loaded, or if `filter` is null. It is complete when
 * `isComplete` is true. `wanted` returns whether the grant of an event belongs in the list.
 */
export function useGrants(filter, wanted) {
  const [view, setView] = useState({ grants: null });
  useEffect(() => {
    const live = filter && new LiveGrants(filter, wanted, setView);
    return () => live?.stop();
  }, [JSON.stringify(filter)]);
  return view;
}

/**
 * Merges the pages of a list into one response, in the field `list`. A page can be short or empty although more follow, so a caller
 * that needs only the first entries sets `most`. `next_page_token` then remains set if there may be more entries.
 */
async function readList(method, message, list, most, options) {
  const entries = [],
    omissions = []; // Only ListSessions has this second list.
  for await (const page of pages(method, message, options)) {
    entries.push(...(page[list] ?? []));
    omissions.push(...(page.omissions ?? []));
    if (!page.next_page_token || entries.length >= most) return { ...page, omissions, [list]: entries };
  }
}

/**
 * Returns {response, error} for `send({signal})`, which runs again when `key` changes, every `eachMs` while the tab is visible, and
 * after the events in `after` ("EVENT_LOCKED", ...). It does not run if `key` is falsy.
 */
export function useLoaded(key, send, { eachMs = 0, after = [] } = {}) {
  const [view, setView] = useState({});
  useEffect(() => {
    setView({});
    if (!key) return undefined;
    const abort = new AbortController();
    // The numbers of the last load that has started, and of the last one that has finished. A late response never replaces a newer one.
    let started = 0,
      finished = 0;
    const load = async () => {
      const number = ++started;
      const update = await send({ signal: abort.signal }).then(
        response => ({ response }),
        error => before => ({ ...before, error }),
      );
      if (abort.signal.aborted || number < finished) return;
      finished = number;
      setView(update);
    };
    const again = debounced(load);
    const end = listen(({ event, resync }) => (resync || after.includes(event?.type)) && again());
    const timer = eachMs && setInterval(() => document.hidden || finished < started || load(), eachMs);
    load();
    return () => {
      abort.abort();
      end();
      again.cancel();
      clearInterval(timer);
    };
  }, [key]);
  return view;
}

/**
 * Returns {response, error} for a call, which is repeated as in useLoaded. Nothing is sent if `method` is null. For a paged method,
 * `list` names the field with the entries, and `most` is the number of entries after which no further page is read.
 */
export function useQuery(method, message = {}, { list = null, most = Infinity, ...when } = {}) {
  const send = options => (list ? readList(method, message, list, most, options) : call(method, message, options));
  return useLoaded(method && JSON.stringify([method, message]), send, when);
}

/** Returns the current states of a few grants. Each is returned unchanged until a newer state is known. */
export function useCurrent(grants) {
  const ids = grants.map(grant => grant.id),
    key = ids.join();
  const { response = [] } = useLoaded(key, options =>
    Promise.all(ids.map(async grant_id => (await call('Grants/Get', { grant_id }, options)).grant)),
  );
  const [changed, setChanged] = useState({});
  useEffect(
    () =>
      listen(
        ({ event: { grant } = {} }) =>
          ids.includes(grant?.id) && setChanged(before => ({ ...before, [grant.id]: grant })),
      ),
    [key],
  );
  const newer = (a, b) => (b?.id === a.id && b.revision > a.revision ? b : a);
  return grants.map(grant => [...response, changed[grant.id]].reduce(newer, grant));
}

/** Returns the current state of one grant, as {grant, members, extendedBy, error}. `members` is its bundle when it was loaded. */
export function useGrant(id) {
  const { response, error } = useQuery('Grants/Get', { grant_id: id });
  const [changed, setChanged] = useState(null);
  const [extension, setExtension] = useState(null);
  useEffect(
    () =>
      listen(({ event }) => {
        if (event?.grant?.id === id) setChanged(event.grant);
        if (event?.grant?.extends === id) setExtension(event.grant);
      }),
    [id],
  );
  const grant = changed?.id === id && changed.revision > (response?.grant?.revision ?? 0) ? changed : response?.grant;
  const members = response?.members;
  if (extension?.extends !== id) return { grant, members, extendedBy: response?.extended_by, error };
  // Like Grants.Get, omit an extension that has ended without becoming active.
  return {
    grant,
    members,
    extendedBy: extension.ended_ms && !extension.activated_ms ? undefined : extension.id,
    error,
  };
}
