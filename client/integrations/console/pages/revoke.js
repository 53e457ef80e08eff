// The Revoke page: revokes a grant, locks a user or resource, or offboards a user. It previews the effect, and then shows the
// confirmation of each enforcement point.

import { html, useMemo, useState } from './preact.js';
import { endAccess } from './api.js';
import { useQuery, useGrant, useGrants } from './data.js';
import { ExposureList, useExposures } from './exposures.js';
import { Holds } from './holds.js';
import { Lock, Offboard } from './lock.js';
import { useValue } from './observable.js';
import { isLive } from './policy.js';
import { SessionList, Sessions } from './preview.js';
import { Receipts } from './receipts.js';
import { link } from './route.js';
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
  Search,
  matcher,
  useAction,
  useStableSlots,
} from './ui.js';

const TABS = { '': ['Grants', Grants], lock: ['Lock', Lock], offboard: ['Offboard', Offboard], held: ['Holds', Holds] };

export function Revoke({ path }) {
  const [, what = '', which] = path;
  const me = useValue(info);
  if (what === 'progress') return html`<${Progress} key=${which} barrier=${Number(which)} />`;
  if (!TABS[what]) return html`<${RevokeOne} key=${what} id=${what} />`;
  const [, Tab] = TABS[what];
  return html`
    <${PageHead} title="Revoke" lead="Revoke access, and see which enforcement points have confirmed the revocation." />
    ${hasRole(me, 'operator') && html`<${Tabs} at=${what} />`}
    <${Tab} />`;
}

const Tabs = ({ at }) => html`
  <nav class="tabs" aria-label="Revocation type"><ul>${Object.entries(TABS).map(
    ([name, [text]]) => html`
    <li><a href=${link('revoke', name)} aria-current=${name === at ? 'page' : undefined}>${text}</a></li>`,
  )}</ul></nav>`;

function Progress({ barrier }) {
  const [title, setTitle] = useState('Revocation');
  return html`
    <${PageHead} title=${title} />
    <div class="card"><${Receipts} query=${{ barrier }} onTitle=${setTitle} /></div>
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

/** Returns the grants that the user may revoke: all grants for an operator, and otherwise those that the user approved. */
function useRevocable() {
  const me = useValue(info),
    isOperator = hasRole(me, 'operator');
  const isMine = grant => isOperator || (grant.approvals ?? []).some(approval => approval.approver === me.name);
  const filter = { states: ['APPROVED', 'ACTIVE'], ...(!isOperator && { approver: me.name }) };
  return useGrants(filter, grant => isLive(grant) && isMine(grant));
}

function Grants() {
  const { grants, error } = useRevocable();
  const [text, setText] = useState('');
  const found = useMemo(() => grants?.filter(matcher(text)), [grants, text]),
    slots = useStableSlots(found, text);
  if (!grants) return error ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  if (grants.length === 0 && slots.length === 0)
    return html`<${Empty} icon="access" title="No active or scheduled grants">There is nothing to revoke.<//>`;
  const all = count(grants.length, 'grant');
  return html`
    <${Search} text=${text} onText=${setText} status=${found.length === grants.length ? all : `${found.length.toLocaleString('en')} of ${all}`} />
    <${LongList} items=${slots} label="Active and scheduled grants" row=${({ item, isGone }) => html`<${Row} grant=${item} isOver=${isGone} />`} />`;
}

const Row = ({ grant, isOver }) => html`
  <div class="grant-row">
    <b>${person(grant.subject)}</b>
    <span class="what"><${Resource} grant=${grant} /></span>
    ${
      isOver
        ? html`<${Badge}>Ended<//>`
        : html`
      <${Timing} grant=${grant} />
      <a class="button danger-quiet small" href=${link('revoke', grant.id)}
        aria-label="Revoke ${plain(grant.subject)}'s access to ${plain(grant.resource)}">Revoke</a>`
    }
  </div>`;

// --- One grant -------------------------------------------------------------------------------------------------------

const VERBS = { PENDING: 'requests', APPROVED: 'will have', ACTIVE: 'has' };

function RevokeOne({ id }) {
  const { grant, extendedBy, error } = useGrant(id);
  const [title, setTitle] = useState('Revoke access');
  const verb = grant && (VERBS[grant.state] ?? (grant.activated_ms ? 'was granted' : 'requested'));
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
        <${Revocation} grant=${grant} extendedBy=${extendedBy} onTitle=${setTitle} />
      </div>`
    }
    <${Back} />`;
}

/** Shows the form that revokes the grant, the result of its revocation, or the reason why it cannot be revoked. */
function Revocation({ grant, extendedBy, onTitle }) {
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

const SESSIONS = { list: 'sessions', after: ['EVENT_SESSION_STARTED', 'EVENT_SESSION_ENDED'] };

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
  return html`<${Failure} error=${error} /><${ExposureList} exposures=${response?.exposures ?? []} />`;
}

function Confirm({ grant, extendedBy }) {
  const sessions = useSessions(grant, extendedBy);
  const { response: atResource } = useQuery(
    'Enforcement/ListSessions',
    { filter: { subject: grant.subject, resource: grant.resource }, with_omissions: true },
    { list: 'sessions' },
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
