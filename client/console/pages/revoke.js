// Ending access: of one grant, of a person or a resource for a while (a lock), of somebody who has left. What will end is shown
// before, and then each enforcement point as it confirms.

import { html, useMemo, useState } from './preact.js';
import { change } from './api.js';
import { useAnswer, useGrant, useGrants } from './data.js';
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
  Badge, Button, Countdown, Empty, Failure, Field, Loading, LongList, PageHead, Reason, Resource, Search, matcher, useAction, useSteady,
} from './ui.js';

const TABS = { '': ['Grants', Grants], lock: ['Lock', Lock], offboard: ['Offboard', Offboard], held: ['Held', Holds] };

export function Revoke({ path }) {
  const [, what = '', which] = path;
  const me = useValue(info);
  if (what === 'progress') return html`<${Progress} barrier=${Number(which)} />`;
  if (!TABS[what]) return html`<${RevokeOne} id=${what} />`;
  const [, Tab] = TABS[what];
  return html`
    <${PageHead} title="Revoke" lead="Ends access everywhere, and shows who has confirmed it." />
    ${hasRole(me, 'operator') && html`<${Tabs} at=${what} />`}
    <${Tab} />`;
}

const Tabs = ({ at }) => html`
  <nav class="tabs" aria-label="What to end"><ul>${Object.entries(TABS).map(([name, [text]]) => html`
    <li><a href=${link('revoke', name)} aria-current=${name === at ? 'page' : undefined}>${text}</a></li>`)}</ul></nav>`;

const Progress = ({ barrier }) => html`
  <${PageHead} title="Ending access" />
  <div class="card"><${Receipts} question=${{ barrier }} /></div>
  <${Back} />`;

const Back = () => html`<div class="buttons"><a class="button quiet" href=${link('revoke')}>To all grants</a></div>`;

// ---- All that is in force

const isActive = grant => grant.state === 'ACTIVE';

/** Operators may revoke everything, approvers what they approved. */
function useRevocable() {
  const me = useValue(info), isOperator = hasRole(me, 'operator');
  const isMine = grant => isOperator || (grant.approvals ?? []).some(approval => approval.approver === me.name);
  const filter = { states: ['ACTIVE'], ...(!isOperator && { approver: me.name }) };
  return useGrants(filter, grant => isActive(grant) && isMine(grant));
}

function Grants() {
  const { grants, error } = useRevocable();
  const [text, setText] = useState('');
  const found = useMemo(() => grants?.filter(matcher(text)), [grants, text]), places = useSteady(found, text);
  if (!grants) return error ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  if (grants.length === 0 && places.length === 0) return html`<${Empty} icon="access" title="Nobody has access now">There is nothing to revoke.<//>`;
  const all = count(grants.length, 'grant');
  return html`
    <${Search} text=${text} onText=${setText} status=${found.length === grants.length ? all : `${found.length.toLocaleString('en')} of ${all}`} />
    <${LongList} items=${places} label="Grants in force" row=${({ item, isGone }) => html`<${Row} grant=${item} isOver=${isGone} />`} />`;
}

const Row = ({ grant, isOver }) => html`
  <div class="grant-row">
    <b>${person(grant.subject)}</b>
    <span class="what"><${Resource} grant=${grant} /></span>
    ${isOver ? html`<${Badge}>Ended<//>` : html`
      <${Countdown} until=${grant.deadline_ms} />
      <a class="button danger-quiet small" href=${link('revoke', grant.id)}
        aria-label="Revoke ${plain(grant.subject)}'s access to ${plain(grant.resource)}">Revoke</a>`}
  </div>`;

// ---- One grant

function RevokeOne({ id }) {
  const { grant, error } = useGrant(id);
  return html`
    <${PageHead} title=${grant?.state === 'REVOKED' ? 'Revoked' : 'Revoke access'} />
    <${Failure} error=${error} />
    ${!grant && !error && html`<${Loading} />`}
    ${grant && html`
      <div class="card">
        <div class="access-head">
          <h2><b>${person(grant.subject)}</b> <span class="soft">${isActive(grant) ? 'has' : 'had'} access to</span>
            ${' '}<a href=${link('request', id)}>${shown(grant.resource)}</a></h2>
          ${isActive(grant) && html`<${Countdown} until=${grant.deadline_ms} />`}
        </div>
        <${Reason} grant=${grant} />
        ${isActive(grant) ? html`<${Confirm} grant=${grant} />`
    : grant.state === 'REVOKED' ? html`<${Receipts} question=${{ grant_id: id }} />`
      : html`<p>It ended by itself at ${moment(grant.ended_ms)}. There is nothing to revoke.</p>`}
      </div>`}
    <${Back} />`;
}

const SESSIONS = ['EVENT_SESSION_STARTED', 'EVENT_SESSION_ENDED'];

function Confirm({ grant }) {
  const { answer } = useAnswer('Enforcement/ListSessions', { filter: { subject: grant.subject } }, { list: 'sessions', after: SESSIONS });
  const [reason, setReason] = useState('');
  const { run, busy, error } = useAction(() => change('Grants/Revoke', { grant_id: grant.id, reason }));
  return html`
    ${answer && html`<${Sessions} sessions=${answer.sessions.filter(session => session.grant_id === grant.id)} />`}
    <form onSubmit=${run}>
      <${Field} label="Reason" required placeholder="For the record" value=${reason} onValue=${setReason} />
      <${Failure} error=${error} />
      <div class="buttons"><${Button} kind="danger" type="submit" busy=${busy}>Revoke now<//></div>
    </form>`;
}
