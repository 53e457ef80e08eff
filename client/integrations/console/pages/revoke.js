// The Revoke page: revokes a grant, locks a user or resource, or offboards a user. It previews the effect, and then shows the
// confirmation of each enforcement point.

import { html, useEffect, useState } from './preact.js';
import { call, endAccess, stream } from './api.js';
import { useQuery, useGrant } from './data.js';
import { ExposureList, useExposures } from './exposures.js';
import { Holds } from './holds.js';
import { Lock, LockResult, Offboard, useLock } from './lock.js';
import { LockNote, useLocks } from './lock_status.js';
import { useValue } from './observable.js';
import { covers, isLive } from './policy.js';
import { PREVIEW_EACH_MS, SessionList, Sessions, usePaused } from './preview.js';
import { Receipts } from './receipts.js';
import { readFirst, useRefreshed } from './refresh.js';
import { land, link } from './route.js';
import { hasRole, info } from './session.js';
import { count, person, plain, shown } from './text.js';
import { moment } from './time.js';
import {
  Badge,
  Button,
  Countdown,
  Empty,
  Failure,
  Field,
  Loading,
  LongList,
  PageHead,
  Reason,
  Resource,
  STATES,
  useAction,
  useStableSlots,
} from './ui.js';

const TABS = { '': ['Grants', Grants], lock: ['Lock', Lock], offboard: ['Offboard', Offboard], held: ['Holds', Holds] };

export function Revoke({ path, query }) {
  const [, what = '', which] = path;
  const me = useValue(info);
  if (what === 'progress') return html`<${Progress} key=${which} barrier=${Number(which)} />`;
  if (!TABS[what]) return html`<${RevokeOne} key=${what} id=${what} />`;
  const [, Tab] = TABS[what];
  return html`
    <${PageHead} title="Revoke" lead="Revoke access, and see which enforcement points have confirmed the revocation." />
    ${hasRole(me, 'operator') && html`<${Tabs} at=${what} />`}
    <${Tab} query=${query} />`;
}

const Tabs = ({ at }) => html`
  <nav class="tabs" aria-label="Revocation type"><ul>${Object.entries(TABS).map(
    ([name, [text]]) => html`
    <li><a href=${link('revoke', name)} aria-current=${name === at ? 'page' : undefined}>${text}</a></li>`,
  )}</ul></nav>`;

// --- The result of a command -----------------------------------------------------------------------------------------

/**
 * Returns the command that opened a barrier, as {event, noun, verb, target, lockName, wasKept}, or null for other commands.
 * A barrier's ID is the revision of its audit record. If a lock also revokes the grants of AI agents, its record is the previous one.
 */
async function readCommand(barrier, signal) {
  await call('Enforcement/GetBarrier', { barrier }, { signal }); // The stream would wait for a future revision.
  const events = [];
  const range = { from_revision: Math.max(barrier - 1, 1), to_revision: barrier };
  for await (const { message } of stream('Audit/Tail', range, { signal }))
    if (message.record) events.unshift(message.record.readable);
  const [event, previous] = events;
  const { grant, bulk_revocation: bulk } = event;
  const isLockOfAgents =
    bulk?.responsible && bulk.responsible === previous?.lock?.target && previous.time_ms === event.time_ms;
  const { lock } = isLockOfAgents ? previous : event;
  if (lock && lock.kind !== 'LOCK_LOGIN')
    return {
      event,
      noun: 'Lock',
      verb: 'locked',
      target: person(lock.target),
      lockName: lock.name,
      wasKept: lock.locked_ms < event.time_ms,
    };
  if (bulk?.person && (await isOffboarding(bulk, event, signal)))
    return {
      event,
      noun: 'Offboarding',
      verb: 'offboarded',
      target: person(bulk.person),
      lockName: `subject:${bulk.person}`,
    };
  if (!grant) return null;
  return {
    event,
    verb: 'revoked the access of',
    target: html`${person(grant.subject)} to <${Resource} grant=${grant} />`,
  };
}

/** Distinguishes an offboarding from a bulk revocation of the same person's grants. */
async function isOffboarding({ person: subject }, { time_ms: timeMs }, signal) {
  const filter = { subject, types: ['EVENT_OFFBOARDED'], from_ms: timeMs, to_ms: timeMs + 1 };
  return (await readFirst('Audit/Query', { filter }, 'records', 1, signal)).entries.length > 0;
}

function Progress({ barrier }) {
  const [title, setTitle] = useState('Revocation');
  const { content: command, error } = useRefreshed(signal => readCommand(barrier, signal), { key: String(barrier) });
  const { lock, error: lockError } = useLock(command?.lockName),
    isLifted = lock === null;
  const noun = command?.noun ?? 'Revocation';
  return html`
    <${PageHead} title=${isLifted ? `${noun} no longer in force` : title.replace('Revocation', noun)} />
    <div class="card">
      ${
        command &&
        html`
        <h2><span class="soft">${person(command.event.actor || 'The cluster')} ${command.verb}</span> <b>${command.target}</b>
          ${' '}<span class="soft">at ${moment(command.event.time_ms)}</span></h2>
        ${lock !== undefined && html`<${LockResult} lock=${lock} wasKept=${command.wasKept} />`}`
      }
      ${error?.code !== 'not_found' && html`<${Failure} error=${error ?? lockError} />`}
      <${Receipts} query=${{ barrier }} onTitle=${setTitle} isBrief=${isLifted} />
    </div>
    <${Back} />`;
}

const Back = () =>
  html`<div class="buttons"><a class="button quiet" href=${link('revoke')}>Back to all grants</a></div>`;

// --- Active and scheduled grants -------------------------------------------------------------------------------------

/** Shows the remaining time of an active grant, or the start of a scheduled one. */
const Timing = ({ grant }) =>
  grant.state === 'ACTIVE'
    ? html`<${Countdown} until=${grant.deadline_ms} />`
    : html`<span class="countdown">from ${moment(grant.not_before_ms)}</span>`;

const PAGE = 50;
const GRANT_ID = /^[0-7][0-9A-HJKMNP-TV-Z]{25}$/i;

/** Returns the filters for each meaning that `search` can have. The cluster has an index for each, except for a subtree. */
const filtersOf = search =>
  search
    ? [{ subject: search.includes(':') ? search : `user:${search}` }, { resource: search }, { ticket: search }]
    : [{}];

/** Returns false if the cluster cannot find `grant` for `search`. A user's name may be typed with a domain or as a SPIFFE ID. */
function mayMatch(search, grant) {
  const name = search.toLowerCase().split('@')[0].split(/[:/]/).at(-1);
  return covers(search, grant.resource) || `${grant.subject} ${grant.ticket}`.toLowerCase().includes(name);
}

/** Returns a handler that replaces an error with this code by `result`. */
const ignoring = (code, result) => error => (error.code === code ? result : Promise.reject(error));

const getGrant = (id, signal) =>
  call('Grants/Get', { grant_id: id }, { signal }).then(({ grant }) => grant, ignoring('not_found', null));

/**
 * Returns {grants, hasMore} with the grant whose ID is `search`, or else with the first `most` live grants that match it.
 * `approver` restricts a list to the grants that this user approved. The live grants of the `previous` result stay in the list.
 */
async function findGrants({ search, approver, most, previous }, signal) {
  const identified = GRANT_ID.test(search) && (await getGrant(search.toUpperCase(), signal));
  if (identified) return { grants: [identified], hasMore: false };
  const lists = await Promise.all(
    filtersOf(search).map(filter =>
      readFirst(
        'Grants/List',
        { filter: { ...filter, approver, states: ['APPROVED', 'ACTIVE'] } },
        'grants',
        most,
        signal,
      ).catch(ignoring('invalid_argument', { entries: [] })),
    ),
  );
  const grants = new Map(lists.flatMap(({ entries }) => entries).map(grant => [grant.id, grant]));
  const hasMore = lists.some(each => each.hasMore);
  // A grant that is missing from an incomplete list may only have moved to the next page.
  for (const { id } of hasMore ? (previous?.grants ?? []) : []) {
    const grant = !grants.has(id) && (await getGrant(id, signal));
    if (grant && isLive(grant)) grants.set(id, grant);
  }
  return { grants: [...grants.values()].sort((a, b) => (a.id < b.id ? 1 : -1)), hasMore };
}

/** Searches the grants that the user may revoke. The search is part of the URL, so that Back and a reload keep it. */
function Grants({ query }) {
  const search = query.get('search') ?? '';
  const [text, setText] = useState(search),
    typed = usePaused(text.trim());
  useEffect(() => {
    if (typed !== search) land('revoke', typed ? { search: typed } : {});
  }, [typed]);
  useEffect(() => {
    if (typed !== search) setText(search);
  }, [search]);
  return html`
    <div class="search" role="search">
      <${Field} label="Search" type="search" placeholder="User, resource, ticket or grant ID" spellcheck="false" value=${text} onValue=${setText} />
    </div>
    <${Matches} key=${search} search=${search} />`;
}

function Matches({ search }) {
  const me = useValue(info),
    approver = hasRole(me, 'operator') ? undefined : me.name;
  const [most, setMost] = useState(PAGE);
  const { content, error } = useRefreshed(
    (signal, previous) => findGrants({ search, approver, most, previous }, signal),
    {
      key: `${approver}`,
      version: most,
      isOutdatedBy: ({ grant }, found) =>
        grant &&
        (found?.grants.some(({ id }) => id === grant.id) ||
          (!found?.hasMore && isLive(grant) && mayMatch(search, grant))),
    },
  );
  const slots = useStableSlots(content?.grants, approver),
    locks = useLocks(content?.grants ?? []);
  if (!content) return error ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  if (slots.length === 0 && search)
    return html`
      <${Empty} icon="evidence" title="No matching grants">
        No active or scheduled grant${approver && ' that you approved'} has exactly this user, resource, ticket or ID. To include the resources below a path, end it with /*.<//>`;
  if (slots.length === 0)
    return html`<${Empty} icon="access" title="No active or scheduled grants">There is nothing ${approver && 'that you approved '}to revoke.<//>`;
  return html`
    <p class="soft matches" role="status">${count(content.grants.length, 'grant')}${content.hasMore && ' shown. Search to find others.'}</p>
    <${LongList} items=${slots} label="Active and scheduled grants"
      row=${({ item, isGone }) => html`<${Row} grant=${item} isOver=${isGone} lock=${locks.get(item.id)} />`} />
    ${content.hasMore && html`<div class="buttons"><${Button} onClick=${() => setMost(most + PAGE)}>Show more<//></div>`}`;
}

const Row = ({ grant, isOver, lock }) => html`
  <div class="grant-row">
    <b>${person(grant.subject)}</b>
    <span class="what"><${Resource} grant=${grant} /></span>
    ${isOver ? html`<${Badge}>Ended<//>` : html`<${RowActions} grant=${grant} lock=${lock} />`}
  </div>`;

/** Only the search for an ID finds a grant that is not live. */
const RowActions = ({ grant, lock }) =>
  isLive(grant)
    ? html`
      ${lock ? html`<${Badge} tone="open">Locked<//>` : html`<${Timing} grant=${grant} />`}
      <a class="button danger-quiet small" href=${link('revoke', grant.id)}
        aria-label="Revoke ${plain(grant.subject)}'s access to ${plain(grant.resource)}">Revoke</a>`
    : html`<${Badge}>${STATES[grant.state]}<//><a class="button quiet small" href=${link('revoke', grant.id)}>Details</a>`;

// --- One grant -------------------------------------------------------------------------------------------------------

const VERBS = { PENDING: 'requests', APPROVED: 'will have', ACTIVE: 'has' };

function RevokeOne({ id }) {
  const { grant, extendedBy, error } = useGrant(id);
  const [title, setTitle] = useState('Revoke access');
  const locks = useLocks(grant ? [grant] : []),
    lock = grant && isLive(grant) && locks.get(grant.id);
  const verb = lock
    ? 'was granted'
    : grant && (VERBS[grant.state] ?? (grant.activated_ms ? 'was granted' : 'requested'));
  return html`
    <${PageHead} title=${title} />
    <${Failure} error=${error} />
    ${!grant && !error && html`<${Loading} />`}
    ${
      grant &&
      html`
      <div class="card">
        <div class="access-head">
          <h2><b>${person(grant.subject)}</b> <span class="soft">${verb} access to</span>
            ${' '}<a href=${link('request', id)}>${shown(grant.resource)}</a></h2>
          ${isLive(grant) && html`<${Timing} grant=${grant} />`}
        </div>
        <${Reason} grant=${grant} />
        <${LockNote} lock=${lock} />
        <${Revocation} grant=${grant} extendedBy=${extendedBy} onTitle=${setTitle} />
      </div>`
    }
    <${Back} />`;
}

/** Shows the form that revokes the grant, the result of its revocation, or the reason why it cannot be revoked. */
function Revocation({ grant, extendedBy, onTitle }) {
  const me = useValue(info);
  const mayRevoke =
    hasRole(me, 'operator', 'approver') || [grant.subject, grant.requester, grant.responsible].includes(me.name);
  if (isLive(grant) && !mayRevoke)
    return html`<p class="remedy">Only an operator or an approver can revoke this grant.</p>`;
  if (isLive(grant)) return html`<${Confirm} grant=${grant} extendedBy=${extendedBy} />`;
  if (grant.state === 'PENDING') return html`<${Undecided} grant=${grant} />`;
  const end = html`<b>${STATES[grant.state]} at ${moment(grant.ended_ms)}.</b>`;
  if (!grant.activated_ms && grant.extends)
    return html`
      <p class="remedy">${end} This extension never started, but the grant that it extends may still be active.</p>
      <div class="buttons"><a class="button" href=${link('revoke', grant.extends)}>Open the extended grant</a></div>`;
  if (!grant.activated_ms) return html`<p class="remedy" role="status">${end} The access never started.</p>`;
  if (grant.state === 'REVOKED')
    return html`<${Receipts} query=${{ grant_id: grant.id }} onTitle=${onTitle}><${OpenSessions} grant=${grant} /><//>`;
  return html`
    <p class="remedy">${end} This grant can no longer be revoked.</p>
    ${extendedBy && html`<${Extension} id=${extendedBy} />`}
    <${OpenSessions} grant=${grant} />
    <${OpenExposures} grant=${grant} />`;
}

const Undecided = ({ grant }) => html`
  <p class="remedy">${grant.extends ? 'An extension' : 'The request'} is waiting for approval. An approver can deny it.</p>
  <div class="buttons"><a class="button" href=${link('request', grant.id)}>Open the request</a></div>`;

/** Follows the extensions of an ended grant, up to one that has not ended. */
function Extension({ id }) {
  const { grant, extendedBy, error } = useGrant(id);
  if (error) return html`<p class="unusual"><b>An extension may continue the access.</b> ${shown(error.message)}</p>`;
  if (!grant) return html`<${Loading} />`;
  if (grant.state === 'PENDING') return html`<${Undecided} grant=${grant} />`;
  if (!isLive(grant) && extendedBy) return html`<${Extension} id=${extendedBy} />`;
  if (!isLive(grant))
    return html`<div class="buttons"><a class="button" href=${link('revoke', id)}>Open its last extension</a></div>`;
  return html`
    <p class="unusual"><b>An extension continues the access until ${moment(grant.deadline_ms)}.</b></p>
    <div class="buttons"><a class="button danger" href=${link('revoke', id)}>Revoke the extension</a></div>`;
}

const SESSIONS = { list: 'sessions', eachMs: PREVIEW_EACH_MS };

/** Returns the reported sessions under the grant, its predecessor and the extension `extendedBy`, or undefined while loading. */
function useSessions(grant, extendedBy) {
  const { response } = useQuery('Enforcement/ListSessions', { filter: { subject: grant.subject } }, SESSIONS);
  return response?.sessions.filter(session => [grant.id, grant.extends, extendedBy].includes(session.grant_id));
}

function OpenSessions({ grant }) {
  const sessions = useSessions(grant) ?? [];
  return (
    sessions.length > 0 &&
    html`
    <div class="ends"><h3>${count(sessions.length, 'connection')} may still be open</h3><${SessionList} sessions=${sessions} /></div>`
  );
}

function OpenExposures({ grant }) {
  const { response, error } = useExposures(
    { selector: { grant_id: grant.id }, include_check_only: true },
    hasRole(info.get(), 'operator', 'auditor'),
  );
  return html`<${Failure} error=${error} /><${ExposureList} exposures=${response?.exposures ?? []} grantId=${grant.id} />`;
}

function Confirm({ grant, extendedBy }) {
  const sessions = useSessions(grant, extendedBy);
  const { response: atResource } = useQuery(
    'Enforcement/ListSessions',
    { filter: { subject: grant.subject, resource: grant.resource }, with_omissions: true },
    SESSIONS,
  );
  // The first list already has the sessions of this grant, whatever their resource.
  const omissions = atResource?.omissions.filter(each => each.cause !== 'pattern');
  const [reason, setReason] = useState('');
  const { run, busy, error } = useAction(() => endAccess('Grants/Revoke', { grant_id: grant.id, reason }));
  return html`
    ${sessions && omissions && html`<${Sessions} sessions=${sessions} omissions=${omissions} />`}
    <form onSubmit=${run}>
      <${Field} label="Reason" required placeholder="Recorded in the audit log" value=${reason} onValue=${setReason} />
      <${Failure} error=${error} />
      <div class="buttons"><${Button} kind="danger" type="submit" busy=${busy}>Revoke now<//></div>
    </form>`;
}
