// Finds the locks that deny the access of grants, so that no page presents such a grant as usable.
//
// Only operators and auditors may list locks, and a requester receives no events about them. For these users, the page polls
// Grants.Preview, whose refusal names the lock of a resource.

import { html, useRef } from './preact.js';
import { call, pages } from './api.js';
import { useLoaded } from './data.js';
import { covers } from './policy.js';
import { hasRole, info } from './session.js';
import { person, shown } from './text.js';

const POLL_MS = 2000;
const LOCKS_MAX = 100;
const PREVIEW_ITEMS_MAX = 24; // The limit of lapse.v1.PreviewRequest.items.
const LOCK_EVENTS = ['EVENT_LOCKED', 'EVENT_UNLOCKED', 'EVENT_OFFBOARDED'];
const LOCK_REFUSAL = /^(\S+) is locked \((.*)\); ask an operator/s; // The message of locks_refuse in store/lookup/lock_lookup.c.

/**
 * @typedef {{id: string, state: string, subject: string, resource: string, actions: string[]}} Grant
 * @typedef {{target: string, reason?: string}} Lock
 */

/** @type {(grants: Grant[], options: {signal: AbortSignal}) => Promise<(Lock | undefined)[]>} */
async function findByListing(grants, options) {
  const { locks = [], next_page_token: hasMore } = await call('Locks/List', { page_size: LOCKS_MAX }, options);
  // Each offboarding leaves a lock, so a long list is searched by name instead of being read completely.
  for (const prefix of hasMore ? ['resource:', ...new Set(grants.map(grant => `subject:${grant.subject}`))] : [])
    for await (const page of pages('Locks/List', { prefix }, options)) locks.push(...(page.locks ?? []));
  return grants.map(grant =>
    locks.find(lock =>
      lock.kind === 'LOCK_RESOURCE'
        ? covers(lock.target, grant.resource)
        : [lock.target, ...(lock.other_names ?? [])].includes(grant.subject),
    ),
  );
}

/** @type {(grants: Grant[], options: {signal: AbortSignal}) => Promise<(Lock | undefined)[]>} */
async function findByPreview(grants, options) {
  const previews = [];
  while (previews.length < grants.length) {
    const items = grants
      .slice(previews.length, previews.length + PREVIEW_ITEMS_MAX)
      .map(({ resource, actions }) => ({ resource, action: actions[0] }));
    previews.push(...(await call('Grants/Preview', { items }, options)).previews);
  }
  return grants.map((grant, i) => {
    const [, target, reason] = previews[i].refusal?.match(LOCK_REFUSAL) ?? [];
    if (target && covers(target, grant.resource)) return { target, reason };
    // A user who may not request access receives another refusal, although only a lock can deny the user's active grant.
    const isOwn = grant.subject === info.get().name && grant.state === 'ACTIVE';
    const isDenied = isOwn && !hasRole(info.get(), 'requester') && previews[i].availability === 'AVAILABILITY_REFUSED';
    return isDenied ? { target: grant.resource } : undefined;
  });
}

/**
 * Returns the locks that deny all access of `grants`, by grant ID. It keeps the previous result while it is loading, and after an error.
 * @param {Grant[]} grants
 * @returns {Map<string, Lock>}
 */
export function useLocks(grants) {
  const mayList = hasRole(info.get(), 'operator', 'auditor');
  const load = async options => {
    const locks = await (mayList ? findByListing : findByPreview)(grants, options);
    return new Map(grants.map((grant, i) => [grant.id, locks[i]]).filter(([, lock]) => lock));
  };
  const key = JSON.stringify([mayList, ...grants.map(grant => [grant.id, grant.state])]);
  const { response } = useLoaded(grants.length > 0 && key, load, { eachMs: mayList ? 0 : POLL_MS, after: LOCK_EVENTS });
  const latest = useRef(new Map());
  latest.current = response ?? latest.current;
  return latest.current;
}

/**
 * Shows the lock that denies a grant's access, if there is one.
 * @param {{lock?: Lock}} props
 */
export const LockNote = ({ lock }) =>
  lock &&
  html`
  <p class="unusual" role="status"><b>${person(lock.target)} is locked${lock.reason ? ':' : '.'}</b>
    ${lock.reason && html`${' '}${shown(lock.reason)}<br />`} Access is denied until the lock expires or an operator lifts it.</p>`;
