// Keeps an expensive result current, such as a search or a generated document. Unlike useQuery, it limits how often events repeat it.

import { useEffect, useState } from './preact.js';
import { pages } from './api.js';
import { listen } from './live.js';
import { pause } from './time.js';

const PAGE_SIZE_MAX = 1000;
const PAUSE_MS_MIN = 1000;
const PAUSE_FACTOR = 5; // The pause after a load, as a multiple of its duration.

/**
 * Reads the first `most` entries of a paged method, whose responses have them in the field `list`.
 * @param {string} method
 * @param {object} message
 * @param {string} list
 * @param {number} most
 * @param {AbortSignal} signal
 * @returns {Promise<{entries: object[], hasMore: boolean}>} `hasMore` is true if more entries may follow.
 */
export async function readFirst(method, message, list, most, signal) {
  const entries = [];
  for await (const page of pages(method, { ...message, page_size: Math.min(most, PAGE_SIZE_MAX) }, { signal })) {
    entries.push(...(page[list] ?? []));
    if (entries.length >= most)
      return { entries: entries.slice(0, most), hasMore: entries.length > most || Boolean(page.next_page_token) };
  }
  return { entries, hasMore: false };
}

/**
 * Returns the result of `load`, and loads it again after an outage, every `eachMs`, and after each event for which `isOutdatedBy`
 * returns true. A hidden tab waits until it is visible.
 * A change of `key` discards the result. A change of `version` loads it again at once, and keeps it meanwhile.
 * @template T
 * @param {(signal: AbortSignal, previous?: T) => Promise<T>} load
 * @param {{key: string, version?: unknown, eachMs?: number, isOutdatedBy?: (event: object, content?: T) => unknown}} options
 * @returns {{content?: T, error?: Error}} A failure discards the result, unless the cluster is unavailable.
 */
export function useRefreshed(load, { key, version, eachMs, isOutdatedBy }) {
  const [view, setView] = useState({});
  useEffect(() => {
    const abort = new AbortController(),
      { signal } = abort;
    let content = view.key === key ? view.content : undefined;
    let isBusy = false,
      isOutdated = true,
      missed = null; // During a load, the events since it began.
    const refresh = async () => {
      if (isBusy) return;
      isBusy = true;
      while (isOutdated && !signal.aborted && !(content && document.hidden)) {
        const began = performance.now();
        missed = [];
        isOutdated = false;
        const result = await load(signal, content).then(
          loaded => ({ content: loaded }),
          error => ({ error, content: error.code === 'unavailable' ? content : undefined }),
        );
        if (signal.aborted) return;
        ({ content } = result);
        setView({ ...result, key });
        isOutdated ||= missed.some(event => isOutdatedBy?.(event, content));
        missed = null;
        await pause(Math.max(PAUSE_MS_MIN, content ? PAUSE_FACTOR * (performance.now() - began) : 0));
      }
      isBusy = false;
    };
    const stopListening = listen(({ event, resync }) => {
      if (event && missed) missed.push(event);
      else isOutdated ||= Boolean(resync || isOutdatedBy?.(event, content));
      refresh();
    });
    const timer =
      eachMs &&
      setInterval(() => {
        isOutdated = true;
        refresh();
      }, eachMs);
    document.addEventListener('visibilitychange', refresh, { signal });
    refresh();
    return () => {
      abort.abort();
      stopListening();
      clearInterval(timer);
    };
  }, [key, version]);
  return view.key === key ? view : {};
}
