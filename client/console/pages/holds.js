// Changes that would hit too many people wait for an operator, who sees whom, and confirms or dismisses them.

import { html, useState } from './preact.js';
import { change } from './api.js';
import { useAnswer } from './data.js';
import { go, link } from './route.js';
import { hasRole } from './session.js';
import { count, person, shown } from './text.js';
import { moment } from './time.js';
import { Button, Empty, Failure, Field, Loading, say, useAction, useFirst } from './ui.js';

// A hold grows and shrinks without an event.
const CHANGES = { after: ['EVENT_HOLD_OPENED', 'EVENT_HOLD_ENDED'], eachMs: 5000 };

/** For the side bar, of operators only. */
export function useHoldCount(me) {
  const { answer } = useAnswer(hasRole(me, 'operator') && 'Lifecycle/ListHolds', {}, { list: 'holds', after: CHANGES.after });
  return answer?.holds?.length ?? 0;
}

export function Holds() {
  const { answer, error } = useAnswer('Lifecycle/ListHolds', {}, { list: 'holds', ...CHANGES });
  if (!answer) return error ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  if (answer.holds.length === 0) {
    return html`<${Empty} icon="waiting" title="Nothing is held">A change that would end many people's access waits here for an operator.<//>`;
  }
  return html`<ul class="cards">${answer.holds.map(hold => html`<li class="card" key=${hold.name}><${Hold} hold=${hold} /></li>`)}</ul>`;
}

function Hold({ hold }) {
  const [reason, setReason] = useState('');
  const { answer, error } = useAnswer('Lifecycle/ListHeld', { prefix: `${hold.name} ` }, { list: 'people', ...CHANGES });
  const [first, more] = useFirst(answer?.people ?? [], 'name');
  const confirm = useAction(async () => {
    const { barrier } = await change('Lifecycle/Confirm', { name: hold.name, people: hold.people, reason });
    if (barrier) go('revoke', 'progress', String(barrier.id));
    else say('Confirmed');
  });
  const dismiss = useAction(async () => {
    await change('Lifecycle/Dismiss', { name: hold.name, reason });
    say('Dismissed');
  });
  return html`
    <h3><b>${shown(hold.name)}</b> <span class="soft">would hit ${hold.people === 1 ? '1 person' : `${hold.people} people`}</span></h3>
    <p>Held since ${moment(hold.opened_ms)}: ${shown(hold.reason)}. They keep their access until you decide. If it is a mistake, put it right.</p>
    <ul class="rows">${first.map(each => html`
      <li key=${each.name}>
        <span class="row-main"><b>${person(each.person)}</b> <span class="soft">${shown(each.reason)}</span></span>
        ${each.grant_id && html`<a href=${link('request', each.grant_id)}>${shown(each.resource)}</a> <span class="soft">${count(each.grants, 'grant')}</span>`}
      </li>`)}</ul>${more}
    <form class="decision" onSubmit=${event => event.preventDefault()}>
      <${Field} label="Reason" value=${reason} onValue=${setReason} />
      <${Button} busy=${dismiss.busy} onClick=${dismiss.run}>Dismiss<//>
      <${Button} kind="danger" busy=${confirm.busy} onClick=${confirm.run} disabled=${!answer}>End their access<//>
      <${Failure} error=${confirm.error ?? dismiss.error ?? error} />
    </form>`;
}
