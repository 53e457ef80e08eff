// The My access page: the user's active grants, pending requests and recently ended grants.

import { html, useState } from './preact.js';
import { change } from './api.js';
import { Applications, openButtons } from './applications.js';
import { Connect } from './connect.js';
import { useQuery, useGrants } from './data.js';
import { useValue } from './observable.js';
import { awaitsLogin, isLive, progress } from './policy.js';
import { link } from './route.js';
import { hasRole, info } from './session.js';
import { deciders, people, person, shown } from './text.js';
import { ago, duration, durationMsOf, moment, now } from './time.js';
import {
  Badge,
  Button,
  Choice,
  Countdown,
  Dialog,
  Empty,
  Failure,
  Field,
  Icon,
  Loading,
  PageHead,
  Reason,
  Resource,
  STATES,
  notify,
  useAction,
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
        <ul class="cards">${firstAccesses.map(access => html`<${Access} key=${access.grant.id} ...${access} />`)}</ul>${moreAccesses}</section>`
    }
    ${
      waiting.length > 0 &&
      html`
      <section><h2>Waiting for approval</h2>
        <ul class="cards">${firstWaiting.map(grant => html`<${Waiting} key=${grant.id} grant=${grant} />`)}</ul>${moreWaiting}</section>`
    }
    <${Applications} grants=${grants} />
    ${
      ended.length > 0 &&
      html`
      <section><h2>Recently ended</h2><ul class="rows">${ended.map(grant => html`<${Ended} key=${grant.id} grant=${grant} />`)}</ul></section>`
    }`;
}

// --- Current access --------------------------------------------------------------------------------------------------

export function Access({ grant, earlier, extension }) {
  const [Open, setOpen] = useState(null); // The component of the open dialog, or null.
  const hasStarted = grant.state === 'ACTIVE';
  const mayExtend = hasStarted && !extension && !grant.break_glass && !grant.max_uses && !grant.parent;
  return html`
    <li class="card">
      <div class="access-head">
        <h3><${Resource} grant=${grant} /></h3>
        ${
          hasStarted
            ? html`<${Countdown} until=${grant.deadline_ms} />`
            : html`<span class="soft">from ${moment(grant.not_before_ms)}</span>`
        }
      </div>
      ${hasStarted && html`<${TimeBar} grant=${grant} />`}
      <${Reason} grant=${grant} />
      ${earlier.map(each => html`<${TokenDeadline} grant=${each} />`)}
      <div class="buttons">
        ${hasStarted && (openButtons(grant) ?? html`<${Button} onClick=${() => setOpen(() => Connect)}>Connect<//>`)}
        ${mayExtend && html`<${Button} onClick=${() => setOpen(() => Extend)}>Extend<//>`}
        <${Button} kind="quiet" onClick=${() => setOpen(() => Finish)}>${hasStarted ? "I'm done" : 'Withdraw'}<//>
        ${extension && html`<span class="soft">${duration(extension.deadline_ms - grant.deadline_ms)} extension is waiting for approval</span>`}
      </div>
      ${Open && html`<${Open} grant=${grant} onClose=${() => setOpen(null)} />`}
    </li>`;
}

/** Warns that a bearer token opens new sessions only under its own grant. */
const TokenDeadline = ({ grant }) =>
  grant.token_sha256 &&
  html`
  <p class="unusual"><b>Your existing password or token opens new sessions only until
    ${' '}${moment(Math.min(grant.deadline_ms, grant.token_until_ms ?? Infinity))}.</b>
    ${' '}Open sessions can continue under the extension. Create a new one for later connections.</p>`;

/** Shows the remaining time as a bar. It is updated only when the page renders again; the countdown shows the seconds. */
function TimeBar({ grant }) {
  const total = grant.deadline_ms - (grant.access_started_ms || grant.activated_ms);
  return html`<progress max=${total} value=${Math.max(0, grant.deadline_ms - now())} aria-hidden="true" />`;
}

const MORE = [
  [15, '15 min'],
  [30, '30 min'],
  [60, '1 h'],
  [120, '2 h'],
].map(([minutes, text]) => [minutes * 60_000, text]);

function Extend({ grant, onClose }) {
  const [duration_ms, setDuration] = useState(MORE[1][0]);
  const [justification, setWhy] = useState('');
  const { run, busy, error } = useAction(async () => {
    const { grant: next } = await change('Grants/Request', { extends: grant.id, duration_ms, justification });
    notify(next.state === 'PENDING' ? 'Extension requested' : `You have access until ${moment(next.deadline_ms)}`);
    onClose();
  });
  return html`
    <${Dialog} title="Extend access" onClose=${onClose}>
      <p>Extend your access to ${shown(grant.resource)} beyond ${moment(grant.deadline_ms)}. An extension is approved like any other request.</p>
      <${TokenDeadline} grant=${grant} />
      <form onSubmit=${run}>
        <${Choice} label="Additional time" options=${MORE} isChosen=${ms => ms === duration_ms} onValue=${setDuration} />
        <${Field} label="Reason" placeholder="Why you need more time" as="textarea" rows="2" required value=${justification} onValue=${setWhy} />
        <${Failure} error=${error} />
        <div class="buttons end">
          <${Button} onClick=${onClose}>Cancel<//><${Button} kind="primary" type="submit" busy=${busy}>Request extension<//>
        </div>
      </form>
    <//>`;
}

/** A dialog that completes an active grant, or withdraws a request or a grant that has not started. */
function Finish({ grant, onClose }) {
  const hasStarted = grant.state === 'ACTIVE';
  const { run, busy, error } = useAction(async () => {
    const [method, reason] = hasStarted ? ['Grants/Complete', 'done'] : ['Grants/Cancel', 'no longer needed'];
    await change(method, { grant_id: grant.id, reason });
    notify(hasStarted ? 'Done. Your grant has ended' : 'Withdrawn');
    onClose();
  });
  return html`
    <${Dialog} title=${hasStarted ? 'Are you done?' : 'Withdraw this request?'} onClose=${onClose}>
      <p>${
        hasStarted
          ? html`Your access to ${shown(grant.resource)} will end now, and your open sessions there will be terminated.`
          : html`You will not get access to ${shown(grant.resource)}.`
      }</p>
      <${Failure} error=${error} />
      <div class="buttons end">
        <${Button} onClick=${onClose}>Keep it<//>
        <${Button} kind="primary" busy=${busy} onClick=${run}>${hasStarted ? "I'm done" : 'Withdraw'}<//>
      </div>
    <//>`;
}

// --- Pending requests and ended grants -------------------------------------------------------------------------------

export function Waiting({ grant }) {
  const [isConfirming, setConfirming] = useState(false);
  return html`
    <li class="card">
      <div class="access-head"><h3><${Resource} grant=${grant} /></h3><span class="soft">${duration(durationMsOf(grant))}${grant.not_before_ms > now() && ` from ${moment(grant.not_before_ms)}`}</span></div>
      <${Reason} grant=${grant} />
      <${Steps} grant=${grant} />
      <div class="buttons"><${Button} kind="quiet" onClick=${() => setConfirming(true)}>Withdraw<//></div>
      ${isConfirming && html`<${Finish} grant=${grant} onClose=${() => setConfirming(false)} />`}
    </li>`;
}

/** Shows the approval steps, with the approvals so far and those that are still required. */
export const Steps = ({ grant }) => html`
  <ol class="steps">${(grant.automatic && !grant.needs_manual_approval ? [] : progress(grant)).map(step => {
    const missing = step.count - step.by.length;
    const approvers = people(step.by.map(approval => approval.approver));
    return html`
      <li class=${missing === 0 ? 'done' : ''}>
        <span class="step-mark" aria-hidden="true">${missing === 0 && html`<${Icon} name="check" />`}</span>
        <span>${missing === 0 ? html`${approvers} approved` : html`Needs ${deciders(missing, step.approvers)}`}</span>
      </li>`;
  })}${
    awaitsLogin(grant) &&
    html`
      <li><span class="step-mark" aria-hidden="true"></span><span>Starts when ${person(grant.subject)} logs in for the first time</span></li>`
  }</ol>`;

function Ended({ grant }) {
  const again = { resource: grant.resource, actions: grant.actions.join(','), justification: grant.justification };
  return html`
    <li>
      <div class="row-main">
        <${Resource} grant=${grant} />
        ${
          grant.reason &&
          grant.ended_by !== info.get().name &&
          html`
          <p>${STATES[grant.state]}${grant.ended_by && html`${' '}by ${person(grant.ended_by)}`}: ${shown(grant.reason)}</p>`
        }
      </div>
      <span class="soft">${ago(grant.ended_ms)}</span><${Badge}>${STATES[grant.state]}<//>
      <a class="button quiet small" href=${link('request', again)}>Request again</a>
    </li>`;
}
