// The Revoke page: revokes a grant, locks a user or resource, or offboards a user. It previews the effect, and then shows the
// confirmation of each enforcement point.

import { html, useMemo, useState } from './preact.js';
import { change } from './api.js';
import { useQuery, useGrant, useGrants } from './data.js';
import { Holds } from './holds.js';
import { Lock, Offboard } from './lock.js';
import { useValue } from './observable.js';
import { Sessions } from './preview.js';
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
  Search,
  matcher,
  useAction,
  useStableSlots,
} from './ui.js';

const TABS = { '': ['Grants', Grants], lock: ['Lock', Lock], offboard: ['Offboard', Offboard], held: ['Holds', Holds] };

export function Revoke({ path }) {
  const [, what = '', which] = path;
  const me = useValue(info);
  if (what === 'progress') return html`<${Progress} barrier=${Number(which)} />`;
  if (!TABS[what]) return html`<${RevokeOne} id=${what} />`;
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

const Progress = ({ barrier }) => html`
  <${PageHead} title="Revocation progress" />
  <div class="card"><${Receipts} query=${{ barrier }} /></div>
  <${Back} />`;

const Back = () =>
  html`<div class="buttons"><a class="button quiet" href=${link('revoke')}>Back to all grants</a></div>`;

// --- Active grants ---------------------------------------------------------------------------------------------------

const isActive = grant => grant.state === 'ACTIVE';

/** Returns the grants that the user may revoke: all grants for an operator, and otherwise those that the user approved. */
function useRevocable() {
  const me = useValue(info),
    isOperator = hasRole(me, 'operator');
  const isMine = grant => isOperator || (grant.approvals ?? []).some(approval => approval.approver === me.name);
  const filter = { states: ['ACTIVE'], ...(!isOperator && { approver: me.name }) };
  return useGrants(filter, grant => isActive(grant) && isMine(grant));
}

function Grants() {
  const { grants, error } = useRevocable();
  const [text, setText] = useState('');
  const found = useMemo(() => grants?.filter(matcher(text)), [grants, text]),
    slots = useStableSlots(found, text);
  if (!grants) return error ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  if (grants.length === 0 && slots.length === 0)
    return html`<${Empty} icon="access" title="No active grants">There is nothing to revoke.<//>`;
  const all = count(grants.length, 'grant');
  return html`
    <${Search} text=${text} onText=${setText} status=${found.length === grants.length ? all : `${found.length.toLocaleString('en')} of ${all}`} />
    <${LongList} items=${slots} label="Active grants" row=${({ item, isGone }) => html`<${Row} grant=${item} isOver=${isGone} />`} />`;
}

const Row = ({ grant, isOver }) => html`
  <div class="grant-row">
    <b>${person(grant.subject)}</b>
    <span class="what"><${Resource} grant=${grant} /></span>
    ${
      isOver
        ? html`<${Badge}>Ended<//>`
        : html`
      <${Countdown} until=${grant.deadline_ms} />
      <a class="button danger-quiet small" href=${link('revoke', grant.id)}
        aria-label="Revoke ${plain(grant.subject)}'s access to ${plain(grant.resource)}">Revoke</a>`
    }
  </div>`;

// --- One grant -------------------------------------------------------------------------------------------------------

function RevokeOne({ id }) {
  const { grant, error } = useGrant(id);
  return html`
    <${PageHead} title=${grant?.state === 'REVOKED' ? 'Revoked' : 'Revoke access'} />
    <${Failure} error=${error} />
    ${!grant && !error && html`<${Loading} />`}
    ${
      grant &&
      html`
      <div class="card">
        <div class="access-head">
          <h2><b>${person(grant.subject)}</b> <span class="soft">${isActive(grant) ? 'has' : 'had'} access to</span>
            ${' '}<a href=${link('request', id)}>${shown(grant.resource)}</a></h2>
          ${isActive(grant) && html`<${Countdown} until=${grant.deadline_ms} />`}
        </div>
        <${Reason} grant=${grant} />
        ${
          isActive(grant)
            ? html`<${Confirm} grant=${grant} />`
            : grant.state === 'REVOKED'
              ? html`<${Receipts} query=${{ grant_id: id }} />`
              : html`<p>This grant already ended at ${moment(grant.ended_ms)}. There is nothing to revoke.</p>`
        }
      </div>`
    }
    <${Back} />`;
}

const SESSIONS = ['EVENT_SESSION_STARTED', 'EVENT_SESSION_ENDED'];

function Confirm({ grant }) {
  const { response } = useQuery(
    'Enforcement/ListSessions',
    { filter: { subject: grant.subject } },
    { list: 'sessions', after: SESSIONS },
  );
  const [reason, setReason] = useState('');
  const { run, busy, error } = useAction(() => change('Grants/Revoke', { grant_id: grant.id, reason }));
  return html`
    ${response && html`<${Sessions} sessions=${response.sessions.filter(session => session.grant_id === grant.id)} />`}
    <form onSubmit=${run}>
      <${Field} label="Reason" required placeholder="Recorded in the audit log" value=${reason} onValue=${setReason} />
      <${Failure} error=${error} />
      <div class="buttons"><${Button} kind="danger" type="submit" busy=${busy}>Revoke now<//></div>
    </form>`;
}
