// The My access page: the user's active grants, pending requests and recently ended grants.

import { html } from './preact.js';
import { Applications, openButtons } from './applications.js';
import { Connect } from './connect.js';
import { useQuery, useGrants } from './data.js';
import { Extend, Finish, TokenDeadline, finishLabel, isOwn, linkToRequestAgain, openDialog } from './grant_dialogs.js';
import { LockNote, useLocks } from './lock_status.js';
import { useValue } from './observable.js';
import { awaitsLogin, isLive, progress } from './policy.js';
import { link } from './route.js';
import { hasRole, info } from './session.js';
import { deciders, people, person, shown } from './text.js';
import { ago, duration, durationMsOf, moment, now } from './time.js';
import {
  Badge,
  Button,
  Countdown,
  Empty,
  Failure,
  Icon,
  Loading,
  PageHead,
  Reason,
  Resource,
  STATES,
  useFirst,
} from './ui.js';

const RECENT = 8;
const ENDS = [5, 6, 7, 8, 9, 10, 11]; // lapse.v1.EventType, from EVENT_EXPIRED to EVENT_TIMED_OUT

/**
 * Merges each grant with its extensions. Returns [{grant: the last grant, earlier: the live grants that it extends, oldest first,
 * extension: the pending request for an extension}].
 */
export function accessesOf(grants) {
  const live = grants.filter(isLive),
    extended = new Set(live.map(grant => grant.extends));
  const extensions = new Map(
    grants.filter(grant => grant.extends && grant.state === 'PENDING').map(grant => [grant.extends, grant]),
  );
  const byId = new Map(live.map(grant => [grant.id, grant]));
  const chainTo = id => (byId.has(id) ? [...chainTo(byId.get(id).extends), byId.get(id)] : []);
  return live
    .filter(grant => !extended.has(grant.id))
    .map(grant => ({ grant, earlier: chainTo(grant.extends), extension: extensions.get(grant.id) }));
}

export function MyAccess() {
  const me = useValue(info);
  const isMine = grant => grant.subject === me.name || grant.requester === me.name;
  const { grants, error } = useGrants({ person: me.name }, isMine);
  return html`
    <${PageHead} title="My access" lead="Request access when you need it. It expires automatically.">
      ${hasRole(me, 'requester') && html`<a class="button primary" href=${link('request')}>Request access</a>`}
    <//>
    <${Failure} error=${error} />
    ${grants ? html`<${Overview} grants=${grants} />` : !error && html`<${Loading} />`}`;
}

/** Returns the ended grants, newest first. The cluster lists them for an hour; older ones come from the user's own audit records. */
function useEnded(grants) {
  const { response } = useQuery(
    'Audit/Query',
    {
      filter: { subject: info.get().name, types: ENDS },
      descending: true,
      page_size: RECENT,
    },
    { list: 'records', most: RECENT },
  );
  const listed = grants.filter(grant => !isLive(grant) && grant.state !== 'PENDING');
  const recorded = (response?.records ?? []).map(record => record.readable.grant);
  const isListed = new Set(listed.map(grant => grant.id));
  const older = recorded.filter(grant => !isListed.has(grant.id));
  return [...listed, ...older].sort((a, b) => b.ended_ms - a.ended_ms).slice(0, RECENT);
}

function Overview({ grants }) {
  const accesses = accessesOf(grants);
  const extensions = new Set(accesses.map(access => access.extension));
  const waiting = grants.filter(grant => grant.state === 'PENDING' && !extensions.has(grant));
  const ended = useEnded(grants);
  const [firstAccesses, moreAccesses] = useFirst(accesses, 'grant'),
    [firstWaiting, moreWaiting] = useFirst(waiting, 'request');
  const locks = useLocks([...firstAccesses.map(access => access.grant), ...firstWaiting]);
  return html`
    ${
      accesses.length === 0 &&
      waiting.length === 0 &&
      html`
      <${Empty} icon="access" title="You have no access at the moment">
        You have no active grants or pending requests. Request access when you need it.
      <//>`
    }
    ${
      accesses.length > 0 &&
      html`
      <section class="first"><h2 class="visually-hidden">Current access</h2>
        <ul class="cards">${firstAccesses.map(access => html`<${Access} key=${access.grant.id} ...${access} locks=${locks} />`)}</ul>${moreAccesses}</section>`
    }
    ${
      waiting.length > 0 &&
      html`
      <section><h2>Waiting for approval</h2>
        <ul class="cards">${firstWaiting.map(grant => html`<${Waiting} key=${grant.id} grant=${grant} locks=${locks} />`)}</ul>${moreWaiting}</section>`
    }
    <${Applications} grants=${grants} locks=${locks} />
    ${
      ended.length > 0 &&
      html`
      <section><h2>Recently ended</h2><ul class="rows">${ended.map(grant => html`<${Ended} key=${grant.id} grant=${grant} />`)}</ul></section>`
    }`;
}

// --- Current access --------------------------------------------------------------------------------------------------

/** Names the subject of another user's grant, or the requester of a grant that another user has requested for this user. */
const Whose = ({ grant }) =>
  !isOwn(grant)
    ? html`${' '}<${Badge} tone="accent">for ${person(grant.subject)}<//>`
    : grant.requester !== grant.subject && html`${' '}<${Badge}>requested by ${person(grant.requester)}<//>`;

/** Shows both durations of a grant that an approver has shortened. */
function Shortening({ grant }) {
  const { approver } = grant.approvals.find(approval => approval.duration_ms === grant.approved_duration_ms) ?? {};
  return html`<p class="comment"><b>${person(approver)}</b> shortened the ${grant.extends ? 'extension' : 'request'} from ${duration(grant.requested_duration_ms)} to ${duration(grant.approved_duration_ms)}.</p>`;
}

/** Shows the approvers' comments on `grants`, and both durations of the grants that they have shortened. */
export function Comments({ grants }) {
  const approvals = grants.flatMap(grant => grant.approvals ?? []).filter(approval => approval.comment);
  const distinct = new Map(approvals.map(approval => [`${approval.approver} ${approval.comment}`, approval]));
  const comments = [...distinct].map(
    ([key, { approver, comment }]) =>
      html`<p key=${key} class="comment"><b>${person(approver)}:</b> ${shown(comment)}</p>`,
  );
  return [...grants.map(grant => grant.approved_duration_ms && html`<${Shortening} grant=${grant} />`), ...comments];
}

/** `locks` is the result of useLocks. */
export function Access({ grant, earlier, extension, locks }) {
  const hasStarted = grant.state === 'ACTIVE',
    lock = locks.get(grant.id),
    isUsable = hasStarted && !lock;
  const mayExtend = isUsable && !extension && !grant.break_glass && !grant.max_uses && !grant.parent;
  return html`
    <li class="card">
      <div class="access-head">
        <h3><${Resource} grant=${grant} /><${Whose} grant=${grant} /></h3>
        ${
          lock
            ? html`<${Badge} tone="open">Locked<//>`
            : hasStarted
              ? html`<${Countdown} until=${grant.deadline_ms} />`
              : html`<span class="soft">from ${moment(grant.not_before_ms)}</span>`
        }
      </div>
      ${isUsable && html`<${TimeBar} grant=${grant} />`}
      <${Reason} grant=${grant} />
      <${Comments} grants=${[...earlier, grant, extension ?? {}]} />
      <${LockNote} lock=${lock} />
      ${earlier.map(each => html`<${TokenDeadline} grant=${each} />`)}
      <div class="buttons">
        ${isUsable && isOwn(grant) && (openButtons(grant) ?? html`<${Button} onClick=${() => openDialog(Connect, grant)}>Connect<//>`)}
        ${mayExtend && html`<${Button} onClick=${() => openDialog(Extend, grant)}>Extend<//>`}
        <${Button} kind="quiet" onClick=${() => openDialog(Finish, grant)}>${finishLabel(grant)}<//>
      </div>
      ${
        extension &&
        html`
        <div class="buttons pending-extension">
          <span class="soft">${duration(extension.approved_duration_ms ?? extension.deadline_ms - grant.deadline_ms)} extension is waiting for approval</span>
          <${Button} kind="quiet small" onClick=${() => openDialog(Finish, extension)}>Withdraw<//>
        </div>`
      }
    </li>`;
}

/** Shows the remaining time as a bar. It is updated only when the page renders again; the countdown shows the seconds. */
function TimeBar({ grant }) {
  const total = grant.deadline_ms - (grant.access_started_ms || grant.activated_ms);
  return html`<progress max=${total} value=${Math.max(0, grant.deadline_ms - now())} aria-hidden="true" />`;
}

// --- Pending requests and ended grants -------------------------------------------------------------------------------

/** `locks` is the result of useLocks. */
export const Waiting = ({ grant, locks }) => html`
  <li class="card">
    <div class="access-head"><h3><${Resource} grant=${grant} /><${Whose} grant=${grant} /></h3><span class="soft">${duration(durationMsOf(grant))}${grant.not_before_ms > now() && ` from ${moment(grant.not_before_ms)}`}</span></div>
    <${Reason} grant=${grant} />
    <${Steps} grant=${grant} />
    <${Comments} grants=${[grant]} />
    <${LockNote} lock=${locks.get(grant.id)} />
    <div class="buttons"><${Button} kind="quiet" onClick=${() => openDialog(Finish, grant)}>Withdraw<//></div>
  </li>`;

const Step = ({ icon, children }) => html`
  <li class=${icon === 'check' ? 'done' : ''}>
    <span class="step-mark" aria-hidden="true">${icon && html`<${Icon} name=${icon} />`}</span><span>${children}</span>
  </li>`;

/** Shows the approvals so far. They are followed by the approvals that are still required, or by the end of the request. */
export function Steps({ grant }) {
  const steps = grant.automatic && !grant.needs_manual_approval ? [] : progress(grant);
  return html`
    <ol class="steps">
      ${steps.map(
        ({ count, approvers, by }) => html`
        ${by.length > 0 && html`<${Step} icon="check">${people(by.map(approval => approval.approver))} approved<//>`}
        ${grant.state === 'PENDING' && by.length < count && html`<${Step}>Needs ${deciders(count - by.length, approvers)}<//>`}`,
      )}
      ${awaitsLogin(grant) && html`<${Step}>Starts when ${person(grant.subject)} logs in for the first time<//>`}
      ${grant.ended_ms && !grant.approved_ms && html`<${Step} icon="dash"><${Ending} grant=${grant} /><//>`}
    </ol>`;
}

/** "Denied by oncall: use the replica" */
const Ending = ({ grant }) =>
  html`${STATES[grant.state]}${grant.ended_by && html`${' '}by ${person(grant.ended_by)}`}${grant.reason && html`: ${shown(grant.reason)}`}`;

function Ended({ grant }) {
  // An extension that never started does not end the access, which may still be active.
  const isExtension = grant.extends && !grant.activated_ms;
  return html`
    <li>
      <div class="row-main">
        ${isExtension && 'Extension of '}<${Resource} grant=${grant} /><${Whose} grant=${grant} />
        ${(grant.ended_by || grant.reason) && grant.ended_by !== info.get().name && html`<p><${Ending} grant=${grant} /></p>`}
      </div>
      <span class="soft">${ago(grant.ended_ms)}</span><${Badge}>${STATES[grant.state]}<//>
      ${!isExtension && html`<a class="button quiet small" href=${linkToRequestAgain(grant)}>Request again</a>`}
    </li>`;
}
