// Locks and offboarding.

import { html, useState } from './preact.js';
import { call, change, endAccess } from './api.js';
import { useQuery } from './data.js';
import { Preview, useTarget } from './preview.js';
import { go } from './route.js';
import { list, person, shown } from './text.js';
import { moment } from './time.js';
import { Button, Choice, Dialog, Failure, Field, Loading, notify, useAction, useFirst, useStableSlots } from './ui.js';

const HOUR = 3600_000;
const TIMES = [
  [0, 'Lifted'],
  [HOUR, 'In 1 h'],
  [8 * HOUR, 'In 8 h'],
  [24 * HOUR, 'In a day'],
];
const KINDS = {
  LOCK_SUBJECT: {
    name: 'A user',
    label: 'User',
    example: 'user:dev1',
    of: subject => ({ filter: { subject } }),
    effect: 'All access of this user is denied, regardless of grants.',
  },
  LOCK_RESOURCE: {
    name: 'A resource',
    label: 'Resource',
    example: 'db/prod/*',
    of: resource => ({ filter: { resource } }),
    effect: 'All access to this resource is denied. To lock the resources below it, end the name with /*.',
  },
  LOCK_POINT: {
    name: 'An enforcement point',
    label: 'Enforcement point',
    example: 'edge-eu-1',
    of: point => ({ point }),
    effect: 'The enforcement point denies all access. Restart it after the lock is lifted.',
  },
};

const KIND_NAMES = Object.entries(KINDS).map(([kind, { name }]) => [kind, name]);

export function Lock() {
  const [kind, setKind] = useState('LOCK_SUBJECT');
  const [target, setTarget] = useState(''),
    [reason, setReason] = useState(''),
    [forMs, setFor] = useState(0);
  const named = useTarget(kind, target);
  const { label, example, effect, of } = KINDS[kind];
  const { run, busy, error } = useAction(async () => {
    await named.confirm();
    const { barrier } = await endAccess('Locks/Lock', {
      lock: { kind, target: target.trim(), reason, until_ms: -forMs },
    });
    if (barrier) go('revoke', 'progress', String(barrier.id));
    else notify('Locked');
  });
  return html`
    <form class="card" onSubmit=${run}>
      <p>A lock denies access immediately, until it is lifted. Grants are kept and apply again afterwards, but the grants of a locked user's AI agents are revoked.</p>
      <${Choice} label="Lock" options=${KIND_NAMES} isChosen=${value => value === kind} onValue=${setKind} />
      <${Field} label=${label} required placeholder=${example} hint=${effect} spellcheck="false" value=${target} onValue=${setTarget} />
      <${Preview} target=${named} ...${named.found && of(named.found.name)} />
      <${Choice} label="Until" options=${TIMES} isChosen=${ms => ms === forMs} onValue=${setFor} />
      <${Field} label="Reason" required placeholder="Shown to users who are denied access" value=${reason} onValue=${setReason} />
      <${Failure} error=${error} />
      <div class="buttons"><${Button} kind="danger" type="submit" busy=${busy}>Lock now<//></div>
    </form>
    <${Locks} />`;
}

// --- Active locks ----------------------------------------------------------------------------------------------------

function Locks() {
  const { response, error } = useQuery(
    'Locks/List',
    {},
    { list: 'locks', after: ['EVENT_LOCKED', 'EVENT_UNLOCKED', 'EVENT_OFFBOARDED'] },
  );
  const locks = (response?.locks ?? []).map(lock => ({ ...lock, id: lock.name }));
  const [first, more] = useFirst(locks, 'lock');
  const slots = useStableSlots(response && locks, '', first);
  if (!response) return error ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  return html`
    <section>
      <h2>Active locks</h2>
      ${
        slots.length > 0 &&
        html`
        <ul class="rows">${slots.map(({ id, item, isGone }) => html`<${LockRow} key=${id} lock=${item} isOver=${isGone} />`)}</ul>${more}`
      }
      ${locks.length === 0 && html`<p class="soft">None.</p>`}
    </section>`;
}

function LockRow({ lock, isOver }) {
  const [isConfirming, setConfirming] = useState(false);
  const until = lock.offboarded ? 'offboarded' : lock.until_ms ? `until ${moment(lock.until_ms)}` : 'until lifted';
  return html`
    <li>
      <span class="row-main"><b>${person(lock.target)}</b> <span class="soft">${shown(lock.reason)}</span></span>
      <span class="soft">${until}</span>
      <${Button} kind="quiet small" onClick=${() => setConfirming(true)} disabled=${isOver}>${isOver ? 'Lifted' : 'Lift'}<//>
      ${isConfirming && html`<${Lift} lock=${lock} onClose=${() => setConfirming(false)} />`}
    </li>`;
}

function Lift({ lock, onClose }) {
  const [reason, setReason] = useState('');
  const { run, busy, error } = useAction(async () => {
    // With the revision, a delayed request cannot lift a newer lock.
    const { revision } = await call('Locks/List', { page_size: 1 });
    await change('Locks/Unlock', { name: lock.name, reason }, { revision });
    notify('Lifted');
    onClose();
  });
  return html`
    <${Dialog} title="Lift the lock" onClose=${onClose}>
      <p>When the lock on <b>${person(lock.target)}</b> is lifted, grants that are still active allow access again.</p>
      <form onSubmit=${run}>
        <${Field} label="Reason" required value=${reason} onValue=${setReason} />
        <${Failure} error=${error} />
        <div class="buttons end"><${Button} onClick=${onClose}>Cancel<//><${Button} kind="primary" type="submit" busy=${busy}>Lift<//></div>
      </form>
    <//>`;
}

// --- Offboarding -----------------------------------------------------------------------------------------------------

export function Offboard() {
  const [subject, setSubject] = useState(''),
    [reason, setReason] = useState('');
  const named = useTarget('LOCK_SUBJECT', subject),
    { found } = named;
  const { run, busy, error } = useAction(async () => {
    await named.confirm();
    const { barrier } = await endAccess('Locks/Offboard', { subject: subject.trim(), reason });
    go('revoke', 'progress', String(barrier.id));
  });
  return html`
    <form class="card" onSubmit=${run}>
      <p>Offboard a user who has left the organization. This revokes all of the user's grants, and removes their roles and eligibilities.</p>
      <${Field} label="User" required placeholder="user:dev1" spellcheck="false" value=${subject} onValue=${setSubject} />
      <${Preview} target=${named} filter=${found && { person: found.name }}><${Loses} roles=${found?.roles ?? []} /><//>
      <${Field} label="Reason" required placeholder="Recorded in the audit log" value=${reason} onValue=${setReason} />
      <${Failure} error=${error} />
      <div class="buttons"><${Button} kind="danger" type="submit" busy=${busy}>Offboard now<//></div>
    </form>`;
}

const Loses = ({ roles }) => html`
  <p>${roles.length > 0 && `They lose the ${roles.length === 1 ? 'role' : 'roles'} ${list(roles)}. `}Their requests are withdrawn, and they are no longer eligible for anything.</p>`;
