// My access: what I have and until when, what I wait for, and what I had.

import { html, useState } from './preact.js';
import { change } from './api.js';
import { useAnswer, useGrants } from './data.js';
import { useValue } from './observable.js';
import { awaitsLogin, progress } from './policy.js';
import { link } from './route.js';
import { hasRole, info } from './session.js';
import { deciders, people, person, shown } from './text.js';
import { ago, duration, moment, now } from './time.js';
import {
  Badge, Button, Choice, Command, Countdown, Dialog, Empty, Failure, Field, Icon, Loading, PageHead, Reason, Resource, STATES, say,
  shellWord, useAction, useFirst,
} from './ui.js';

const RECENT = 8;
const ENDS = [5, 6, 7, 8, 9, 10, 11]; // lapse.v1.EventType, from EVENT_EXPIRED to EVENT_TIMED_OUT
const isLive = grant => grant.state === 'ACTIVE' || grant.state === 'APPROVED';

/** A grant and those that extend it are one access: [{grant: the last of them, asked: the request for more time}]. */
function accessesOf(grants) {
  const live = grants.filter(isLive), extended = new Set(live.map(grant => grant.extends));
  const asked = new Map(grants.filter(grant => grant.extends && grant.state === 'PENDING').map(grant => [grant.extends, grant]));
  return live.filter(grant => !extended.has(grant.id)).map(grant => ({ grant, asked: asked.get(grant.id) }));
}

export function MyAccess() {
  const me = useValue(info);
  const isMine = grant => grant.subject === me.name || grant.requester === me.name;
  const { grants, error } = useGrants({ person: me.name }, isMine);
  return html`
    <${PageHead} title="My access" lead="It ends by itself. Ask for it when you need it.">
      ${hasRole(me, 'requester') && html`<a class="button primary" href=${link('request')}>Request access</a>`}
    <//>
    <${Failure} error=${error} />
    ${grants ? html`<${Overview} grants=${grants} />` : !error && html`<${Loading} />`}`;
}

/** What has ended, the newest first. The cluster lists it for an hour; the records have it all, and one may read one's own. */
function useEnded(grants) {
  const { answer } = useAnswer('Audit/Query', { filter: { subject: info.get().name, types: ENDS }, descending: true, page_size: RECENT });
  const listed = grants.filter(grant => !isLive(grant) && grant.state !== 'PENDING');
  const recorded = (answer?.records ?? []).map(record => record.readable.grant);
  const isListed = new Set(listed.map(grant => grant.id));
  const older = recorded.filter(grant => !isListed.has(grant.id));
  return [...listed, ...older].sort((a, b) => b.ended_ms - a.ended_ms).slice(0, RECENT);
}

function Overview({ grants }) {
  const accesses = accessesOf(grants);
  const extensions = new Set(accesses.map(access => access.asked));
  const waiting = grants.filter(grant => grant.state === 'PENDING' && !extensions.has(grant));
  const ended = useEnded(grants);
  const [firstAccesses, moreAccesses] = useFirst(accesses, 'grant'), [firstWaiting, moreWaiting] = useFirst(waiting, 'request');
  return html`
    ${accesses.length === 0 && waiting.length === 0 && html`
      <${Empty} icon="access" title="You have no access, and that is how it should be">
        Nothing of yours can be misused now. When you need something, ask for it.
      <//>`}
    ${accesses.length > 0 && html`
      <section class="first"><h2 class="visually-hidden">What I have</h2>
        <ul class="cards">${firstAccesses.map(access => html`<${Access} key=${access.grant.id} ...${access} />`)}</ul>${moreAccesses}</section>`}
    ${waiting.length > 0 && html`
      <section><h2>Waiting for approval</h2>
        <ul class="cards">${firstWaiting.map(grant => html`<${Waiting} key=${grant.id} grant=${grant} />`)}</ul>${moreWaiting}</section>`}
    ${ended.length > 0 && html`
      <section><h2>Before</h2><ul class="rows">${ended.map(grant => html`<${Ended} key=${grant.id} grant=${grant} />`)}</ul></section>`}`;
}

// ---- What I have

function Access({ grant, asked }) {
  const [Open, setOpen] = useState(null); // the dialog about it
  const hasBegun = grant.state === 'ACTIVE';
  const mayGoOn = hasBegun && !asked && !grant.break_glass && !grant.max_uses && !grant.parent;
  return html`
    <li class="card">
      <div class="access-head">
        <h3><${Resource} grant=${grant} /></h3>
        ${hasBegun
    ? html`<${Countdown} until=${grant.deadline_ms} />`
    : html`<span class="soft">from ${moment(grant.not_before_ms)}</span>`}
      </div>
      ${hasBegun && html`<${TimeBar} grant=${grant} />`}
      <${Reason} grant=${grant} />
      <div class="buttons">
        ${hasBegun && html`<${Button} onClick=${() => setOpen(() => Connect)}>Connect<//>`}
        ${mayGoOn && html`<${Button} onClick=${() => setOpen(() => Extend)}>More time<//>`}
        <${Button} kind="quiet" onClick=${() => setOpen(() => Finish)}>${hasBegun ? 'I\'m done' : 'Withdraw'}<//>
        ${asked && html`<span class="soft">${duration(asked.duration_ms)} more: waits for approval</span>`}
      </div>
      ${Open && html`<${Open} grant=${grant} onClose=${() => setOpen(null)} />`}
    </li>`;
}

/** How much of it is left, drawn when something else changes: the countdown has the seconds. */
function TimeBar({ grant }) {
  const total = grant.deadline_ms - (grant.access_started_ms || grant.activated_ms);
  return html`<progress max=${total} value=${Math.max(0, grant.deadline_ms - now())} aria-hidden="true" />`;
}

function Connect({ grant, onClose }) {
  const { answer, error } = useAnswer('Enforcement/FindPoints', { grant_id: grant.id });
  const addresses = [...new Set(answer?.points?.map(point => point.address))];
  const others = addresses.filter(address => !address.startsWith('postgresql://'));
  const isDatabase = others.length < addresses.length;
  return html`
    <${Dialog} title="How to connect" onClose=${onClose}>
      <${Failure} error=${error} />
      ${!answer && !error && html`<${Loading} />`}
      ${isDatabase && html`<${ConnectToDatabase} grant=${grant} />`}
      ${others.length > 0 && html`<p>You reach it at:</p>${others.map(address => html`<${Command} key=${address} text=${address} />`)}`}
      ${answer && !isDatabase && html`
        <p>Use ${shown(grant.resource)} as you always do. You are let in until ${moment(grant.deadline_ms)}, and need nothing else.</p>`}
      <div class="buttons end"><${Button} onClick=${onClose}>Close<//></div>
    <//>`;
}

function ConnectToDatabase({ grant }) {
  const action = grant.actions.find(each => each !== 'connect') ?? grant.actions[0];
  const command = `lapse connect ${shellWord(grant.resource)} --action ${shellWord(action)}`;
  return html`
    <p>In a terminal, with <code>psql</code>:</p><${Command} text=${command} />
    <p>For DBeaver, DataGrip and others:</p><${Command} text=${`${command} --listen 5432`} />
    <p class="soft">You need no password and no address. Whatever is open ends with your access.</p>`;
}

const MORE = [[15, '15 min'], [30, '30 min'], [60, '1 h'], [120, '2 h']].map(([minutes, text]) => [minutes * 60_000, text]);

function Extend({ grant, onClose }) {
  const [duration_ms, setDuration] = useState(MORE[1][0]);
  const [justification, setWhy] = useState('');
  const { run, busy, error } = useAction(async () => {
    const { grant: next } = await change('Grants/Request', { extends: grant.id, duration_ms, justification });
    say(next.state === 'PENDING' ? 'Asked for more time' : `You have access until ${moment(next.deadline_ms)}`);
    onClose();
  });
  return html`
    <${Dialog} title="More time" onClose=${onClose}>
      <p>For ${shown(grant.resource)}, from ${moment(grant.deadline_ms)} on. It is approved as any request.</p>
      <form onSubmit=${run}>
        <${Choice} label="How much more" options=${MORE} isChosen=${ms => ms === duration_ms} onValue=${setDuration} />
        <${Field} label="Reason" placeholder="Why it takes longer" as="textarea" rows="2" required value=${justification} onValue=${setWhy} />
        <${Failure} error=${error} />
        <div class="buttons end">
          <${Button} onClick=${onClose}>Cancel<//><${Button} kind="primary" type="submit" busy=${busy}>Ask for more time<//>
        </div>
      </form>
    <//>`;
}

/** Ends access that has begun, and withdraws what hasn't. */
function Finish({ grant, onClose }) {
  const hasBegun = grant.state === 'ACTIVE';
  const { run, busy, error } = useAction(async () => {
    const [method, reason] = hasBegun ? ['Grants/Complete', 'done'] : ['Grants/Cancel', 'not needed any more'];
    await change(method, { grant_id: grant.id, reason });
    say(hasBegun ? 'Done. Your grant has ended' : 'Withdrawn');
    onClose();
  });
  return html`
    <${Dialog} title=${hasBegun ? 'Are you done?' : 'Withdraw it?'} onClose=${onClose}>
      <p>${hasBegun
    ? html`Your access to ${shown(grant.resource)} ends now, and whatever is open there with it.`
    : html`You will not get access to ${shown(grant.resource)}.`}</p>
      <${Failure} error=${error} />
      <div class="buttons end">
        <${Button} onClick=${onClose}>Keep it<//>
        <${Button} kind="primary" busy=${busy} onClick=${run}>${hasBegun ? 'I\'m done' : 'Withdraw'}<//>
      </div>
    <//>`;
}

// ---- What I wait for, and what I had

function Waiting({ grant }) {
  const [asking, setAsking] = useState(false);
  return html`
    <li class="card">
      <div class="access-head"><h3><${Resource} grant=${grant} /></h3><span class="soft">${duration(grant.duration_ms)}</span></div>
      <${Reason} grant=${grant} />
      <${Steps} grant=${grant} />
      <div class="buttons"><${Button} kind="quiet" onClick=${() => setAsking(true)}>Withdraw<//></div>
      ${asking && html`<${Finish} grant=${grant} onClose=${() => setAsking(false)} />`}
    </li>`;
}

/** Who has agreed, and who is still waited for. */
export const Steps = ({ grant }) => html`
  <ol class="steps">${(grant.automatic && !grant.needs_manual_approval ? [] : progress(grant)).map(step => {
    const missing = step.count - step.by.length;
    const agreed = people(step.by.map(approval => approval.approver));
    return html`
      <li class=${missing === 0 ? 'done' : ''}>
        <span class="step-mark" aria-hidden="true">${missing === 0 && html`<${Icon} name="check" />`}</span>
        <span>${missing === 0 ? html`${agreed} agreed` : html`Needs ${deciders(missing, step.approvers)}`}</span>
      </li>`;
  })}${awaitsLogin(grant) && html`
      <li><span class="step-mark" aria-hidden="true"></span><span>Begins when ${person(grant.subject)} logs in for the first time</span></li>`}</ol>`;

function Ended({ grant }) {
  const again = { resource: grant.resource, actions: grant.actions.join(','), justification: grant.justification };
  return html`
    <li>
      <span class="row-main"><${Resource} grant=${grant} /></span>
      <span class="soft">${ago(grant.ended_ms)}</span><${Badge}>${STATES[grant.state]}<//>
      <a class="button quiet small" href=${link('request', again)}>Ask again</a>
    </li>`;
}
