// What pages show of the cluster, kept true by its events.

import { useEffect, useState } from './preact.js';
import { call, pages } from './api.js';
import { listen } from './live.js';

const GATHER_MS = 40; // events come in bursts: the page is drawn once for all of them

/** Calls `action` once for all calls within GATHER_MS. */
function gathered(action) {
  let timer = null;
  const later = () => { timer ??= setTimeout(() => { timer = null; action(); }, GATHER_MS); };
  later.cancel = () => clearTimeout(timer);
  return later;
}

/**
 * Grants that match `filter` (lapse.v1.Filter) and `wanted`, newest first, from now until stop().
 * An event about a grant has all of it, so the newest one holds, whichever comes first: it, or the answer of the list.
 */
class LiveGrants {
  constructor(filter, wanted, show) {
    Object.assign(this, { filter, wanted, show });
    this.grants = new Map(); // by id
    this.loading = 0; // until then also those that have ended stay, so that an older answer doesn't bring them back
    this.isWhole = false;
    this.publish = gathered(() => this.show({ grants: this.inOrder(), isWhole: this.isWhole }));
    this.stopListening = listen(news => this.hear(news));
    this.load();
  }

  stop() {
    this.stopListening();
    this.publish.cancel();
  }

  inOrder() {
    return [...this.grants.values()].filter(this.wanted).sort((a, b) => (a.id < b.id ? 1 : -1));
  }

  take(grant) {
    if ((this.grants.get(grant.id)?.revision ?? 0) <= grant.revision) this.grants.set(grant.id, grant);
    if (this.loading === 0 && !this.wanted(this.grants.get(grant.id))) this.grants.delete(grant.id);
  }

  hear({ event, anew }) {
    if (anew) this.load();
    if (!event?.grant || (!this.wanted(event.grant) && !this.grants.has(event.grant.id) && this.loading === 0)) return;
    this.take(event.grant);
    this.publish();
  }

  load() {
    this.loading++;
    this.readAll().catch(error => this.isWhole || this.show({ grants: null, error })).finally(() => this.loading--);
  }

  async readAll() {
    const listed = new Set();
    let upTo; // what is older than this, and not listed, has ended unseen
    for await (const page of pages('Grants/List', { filter: this.filter })) {
      upTo ??= page.revision;
      for (const grant of page.grants ?? []) {
        listed.add(grant.id);
        this.take(grant);
      }
      this.publish();
    }
    this.isWhole = true;
    for (const [id, grant] of this.grants) if (!this.wanted(grant) || (grant.revision <= upTo && !listed.has(id))) this.grants.delete(id);
  }
}

/**
 * {grants, isWhole, error}; `grants` is null until some are known, as without a filter, and has all of them once `isWhole`.
 * `wanted` says whether an event's grant is one of them.
 */
export function useGrants(filter, wanted) {
  const [view, setView] = useState({ grants: null });
  useEffect(() => {
    const live = filter && new LiveGrants(filter, wanted, setView);
    return () => live?.stop();
  }, [JSON.stringify(filter)]);
  return view;
}

const MOST = 10_000; // entries of a list that a page reads

/** All pages of a list as one answer, with the entries in `list`; `next_page_token` is left when there are more than MOST. */
async function readList(method, message, list, options) {
  const entries = [];
  for await (const page of pages(method, message, options)) {
    entries.push(...page[list] ?? []);
    if (!page.next_page_token || entries.length >= MOST) return { ...page, [list]: entries };
  }
}

/**
 * {answer, error} of a call; asked for again every `eachMs` in which somebody looks, and after events of these types ("EVENT_LOCKED", ...).
 * `method` null: not asked. `list`: the answer comes in pages, with their entries there.
 */
export function useAnswer(method, message = {}, { list = null, eachMs = 0, after = [] } = {}) {
  const [view, setView] = useState({});
  useEffect(() => {
    setView({});
    if (!method) return undefined;
    const abort = new AbortController();
    const ask = options => (list ? readList(method, message, list, options) : call(method, message, options));
    const load = () => ask({ signal: abort.signal }).then(
      answer => setView({ answer }),
      error => error.name === 'AbortError' || setView(before => ({ ...before, error })));
    const again = gathered(load);
    const end = listen(({ event, anew }) => (anew || after.includes(event?.type)) && again());
    const timer = eachMs && setInterval(() => document.hidden || load(), eachMs);
    load();
    return () => { abort.abort(); end(); again.cancel(); clearInterval(timer); };
  }, [method, JSON.stringify(message)]);
  return view;
}

/** One grant, as it is now: {grant, extendedBy, error}. */
export function useGrant(id) {
  const { answer, error } = useAnswer('Grants/Get', { grant_id: id });
  const [changed, setChanged] = useState(null);
  useEffect(() => listen(({ event }) => event?.grant?.id === id && setChanged(event.grant)), [id]);
  const grant = changed?.id === id && changed.revision > (answer?.grant?.revision ?? 0) ? changed : answer?.grant;
  return { grant, extendedBy: answer?.extended_by, error };
}
