// Holds: changes that would affect too many users. An operator reviews the affected users, and confirms or dismisses each hold.

import { html, useState } from './preact.js';
import { change, endAccess } from './api.js';
import { useQuery } from './data.js';
import { go, link } from './route.js';
import { hasRole } from './session.js';
import { count, person, shown } from './text.js';
import { moment } from './time.js';
import { Button, Empty, Failure, Field, Loading, notify, useAction, useFirst } from './ui.js';

// The set of users that a pending mass revocation affects can change without an event, so the list is also polled.
const CHANGES = { after: ['EVENT_HOLD_OPENED', 'EVENT_HOLD_ENDED'], eachMs: 5000 };

/** Returns the number of holds for the side bar. It is 0 unless the user is an operator. */
export function useHoldCount(me) {
  const { response } = useQuery(
    hasRole(me, 'operator') && 'Lifecycle/ListHolds',
    {},
    { list: 'holds', after: CHANGES.after },
  );
  return response?.holds?.length ?? 0;
}

export function Holds() {
  const { response, error } = useQuery('Lifecycle/ListHolds', {}, { list: 'holds', ...CHANGES });
  if (!response) return error ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  if (response.holds.length === 0) {
    return html`<${Empty} icon="waiting" title="No changes are on hold">A change that would revoke the access of many users waits here until an operator confirms it.<//>`;
  }
  return html`<ul class="cards">${response.holds.map(hold => html`<li class="card" key=${hold.name}><${Hold} hold=${hold} /></li>`)}</ul>`;
}

function Hold({ hold }) {
  const [reason, setReason] = useState('');
  const { response, error } = useQuery(
    'Lifecycle/ListHeld',
    { prefix: `${hold.name} ` },
    { list: 'people', ...CHANGES },
  );
  const [first, more] = useFirst(response?.people ?? [], 'name');
  const confirm = useAction(async () => {
    const { barrier } = await endAccess('Lifecycle/Confirm', { name: hold.name, people: hold.people, reason });
    if (barrier) go('revoke', 'progress', String(barrier.id));
    else notify('Confirmed');
  });
  const dismiss = useAction(async () => {
    await change('Lifecycle/Dismiss', { name: hold.name, reason });
    notify('Dismissed');
  });
  return html`
    <h2><b>${shown(hold.name)}</b> <span class="soft">would affect ${hold.people === 1 ? '1 user' : `${hold.people} users`}</span></h2>
    <p>On hold since ${moment(hold.opened_ms)}: ${shown(hold.reason)}. These users keep their access until you decide. If the change is a mistake, correct its cause.</p>
    <ul class="rows">${first.map(
      each => html`
      <li key=${each.name}>
        <span class="row-main"><b>${person(each.person)}</b> <span class="soft">${shown(each.reason)}</span></span>
        ${each.grant_id && html`<a href=${link('request', each.grant_id)}>${shown(each.resource)}</a> <span class="soft">${count(each.grants, 'grant')}</span>`}
      </li>`,
    )}</ul>${more}
    <form class="decision" onSubmit=${event => event.preventDefault()}>
      <${Field} label="Reason" value=${reason} onValue=${setReason} />
      <${Button} busy=${dismiss.busy} onClick=${dismiss.run}>Dismiss<//>
      <${Button} kind="danger" busy=${confirm.busy} onClick=${confirm.run} disabled=${!response}>Revoke their access<//>
      <${Failure} error=${confirm.error ?? dismiss.error ?? error} />
    </form>`;
}
