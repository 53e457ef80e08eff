// Locks and offboarding.

import { html, useState } from './preact.js';
import { call, change, endAccess } from './api.js';
import { useQuery } from './data.js';
import { Preview, useTarget } from './preview.js';
import { readFirst, useRefreshed } from './refresh.js';
import { go } from './route.js';
import { hasRole, info } from './session.js';
import { list, person, plain, shown } from './text.js';
import { moment } from './time.js';
import { Button, Choice, Dialog, Failure, Field, Loading, notify, useAction, useStableSlots } from './ui.js';

const HOUR = 3600_000;
const PAGE = 100;
const CHANGES = ['EVENT_LOCKED', 'EVENT_UNLOCKED', 'EVENT_OFFBOARDED'];
const TIMES = [
  [0, 'Lifted'],
  [HOUR, 'In 1 h'],
  [8 * HOUR, 'In 8 h'],
  [24 * HOUR, 'In a day'],
];
const KINDS = {
  LOCK_SUBJECT: {
    name: 'A user',
    prefix: 'subject:',
    label: 'User',
    example: 'user:dev1',
    of: subject => ({ filter: { subject } }),
    effect: 'All access of this user is denied, regardless of grants.',
  },
  LOCK_RESOURCE: {
    name: 'A resource',
    prefix: 'resource:',
    label: 'Resource',
    example: 'db/prod/*',
    of: resource => ({ filter: { resource } }),
    effect: 'All access to this resource is denied. To lock the resources below it, end the name with /*.',
  },
  LOCK_POINT: {
    name: 'An enforcement point',
    prefix: 'point:',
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
  const { label, example, effect, of, prefix } = KINDS[kind];
  const existing = useLock(named.found && prefix + named.found.name).lock;
  const { run, busy, error } = useAction(async () => {
    await named.confirm();
    const { barrier } = await endAccess('Locks/Lock', {
      lock: { kind, target: target.trim(), reason, until_ms: -forMs },
    });
    if (barrier) go('revoke', 'progress', String(barrier.id));
    else notify(`Locked ${plain(target.trim())}`);
  });
  return html`
    <form class="card" onSubmit=${run}>
      <p>A lock denies access immediately, until it is lifted. Grants are kept and apply again afterwards, but the grants of a locked user's AI agents are revoked.</p>
      <${Choice} label="Lock" options=${KIND_NAMES} isChosen=${value => value === kind} onValue=${setKind} />
      <${Field} label=${label} required placeholder=${example} hint=${effect} spellcheck="false" value=${target} onValue=${setTarget} />
      <${Preview} target=${named} ...${named.found && of(named.found.name)} />
      ${existing && html`<p class="unusual" role="status"><b>Already ${describeLock(existing)}.</b> A shorter lock does not replace this one.</p>`}
      <${Choice} label="Until" options=${TIMES} isChosen=${ms => ms === forMs} onValue=${setFor} />
      <${Field} label="Reason" required placeholder=${kind === 'LOCK_RESOURCE' ? 'Shown to users who are denied access' : 'Kept in the audit log'} value=${reason} onValue=${setReason} />
      <${Failure} error=${error} />
      <div class="buttons"><${Button} kind="danger" type="submit" busy=${busy}>Lock now<//></div>
    </form>
    <${Locks} first=${existing} />`;
}

// --- Active locks ----------------------------------------------------------------------------------------------------

const describeLock = lock =>
  lock.offboarded ? 'offboarded' : `locked until ${lock.until_ms ? moment(lock.until_ms) : 'lifted'}`;

/** Returns {lock, error} for the lock with this name. `lock` is undefined while loading, and null if there is no such lock. */
export function useLock(name) {
  const { response, error } = useQuery(
    name && hasRole(info.get(), 'operator', 'auditor') && 'Locks/List',
    { prefix: name, page_size: 1 },
    { after: CHANGES },
  );
  return { lock: response && (response.locks?.find(lock => lock.name === name) ?? null), error };
}

/** Shows a command's lock, which is null once it is lifted. `wasKept` is true if an earlier lock has stayed in force instead. */
export function LockResult({ lock, wasKept }) {
  if (!lock)
    return html`<p class="unusual"><b>The lock was lifted or has expired,</b> so it no longer denies access.</p>`;
  return html`
    ${wasKept && html`<p class="unusual"><b>The existing lock stayed in force,</b> because a shorter lock does not replace it.</p>`}
    <ul class="rows lock-result"><${LockRow} lock=${lock} /></ul>`;
}

/** Lists one page of locks. `first` is the lock on the name in the form, which may not be on that page. */
function Locks({ first }) {
  const [most, setMost] = useState(PAGE);
  const { content, error } = useRefreshed(signal => readFirst('Locks/List', {}, 'locks', most, signal), {
    key: 'locks',
    version: most,
    isOutdatedBy: event => event.lock,
  });
  const { entries = [], hasMore } = content ?? {};
  const locks = hasMore && first ? [first, ...entries.filter(lock => lock.name !== first.name)] : entries;
  // A lock can leave an incomplete list without having been lifted, so only a complete list keeps its rows.
  const slots = useStableSlots(content && locks.map(lock => ({ ...lock, id: lock.name })), hasMore && locks);
  if (!content) return error ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  return html`
    <section>
      <h2>Active locks</h2>
      ${
        slots.length > 0 &&
        html`
        <ul class="rows">${slots.map(({ id, item, isGone }) => html`<${LockRow} key=${id} lock=${item} isOver=${isGone} />`)}</ul>`
      }
      ${hasMore && html`<div class="buttons"><${Button} onClick=${() => setMost(most + PAGE)}>Show more<//></div>`}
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
      ${hasRole(info.get(), 'operator') && html`<${Button} kind="quiet small" onClick=${() => setConfirming(true)} disabled=${isOver}>${isOver ? 'Lifted' : 'Lift'}<//>`}
      ${isConfirming && html`<${Lift} lock=${lock} onClose=${() => setConfirming(false)} />`}
    </li>`;
}

function Lift({ lock, onClose }) {
  const [reason, setReason] = useState('');
  const { run, busy, error } = useAction(async () => {
    // With the revision, a delayed request cannot lift a newer lock.
    const { revision } = await call('Locks/List', { page_size: 1 });
    await change('Locks/Unlock', { name: lock.name, reason }, { revision });
    notify(`Lifted the lock on ${plain(lock.target)}`);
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
