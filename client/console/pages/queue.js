// Waiting for me: a line for each request and for each emergency to review, and beside the list the one that the cursor is on.
//
// Nothing is decided that the approver hasn't gone to. Lines keep their places, the cursor moves only when they move it, and a letter
// only leads to a button: Enter presses it.

import { html, useLayoutEffect, useMemo, useRef, useState } from './preact.js';
import { change, outage } from './api.js';
import { useAnswer } from './data.js';
import { useValue } from './observable.js';
import { goesTogether, rulesOf } from './policy.js';
import { Review } from './reviews.js';
import { info } from './session.js';
import { count, person, plain, prose, shown } from './text.js';
import { duration } from './time.js';
import {
  Badge, Button, Choice, Dialog, Empty, Failure, Field, Loading, LongList, PageHead, Search, matcher, say, useAction, useSteady,
} from './ui.js';
import { unusualOf } from './unusual.js';
import { Asked, Decided, Decision, ruleSays, useWaiting } from './waiting.js';

const TOGETHER = 50; // requests at once: so many can still be read
const POLICIES = { list: 'policies', after: ['EVENT_POLICY_APPLIED', 'EVENT_POLICY_REMOVED'] };
const FILTERS = {
  all: ['All', () => true],
  unusual: ['Stand out', entry => entry.unusual.length > 0],
  routine: ['Routine', entry => entry.isRoutine],
  reviews: ['Reviews', entry => entry.isReview],
};

/** [{id, asked, unusual, isRoutine, isReview}]; `asked`: the grant or the review. Routine is what may be decided together with others. */
function entriesOf(waiting, reviews, policies, me) {
  const rules = rulesOf(policies ?? []), asks = new Map();
  for (const { requester } of waiting) asks.set(requester, (asks.get(requester) ?? 0) + 1);
  const requests = waiting.map(grant => {
    const unusual = unusualOf(grant, me, asks.get(grant.requester));
    return { id: grant.id, asked: grant, unusual, isRoutine: unusual.length === 0 && goesTogether(rules, grant) };
  });
  return [...requests, ...reviews.map(review => ({ id: `review ${review.name}`, asked: review, unusual: [['Emergency']], isReview: true }))];
}

export function Queue() {
  const me = useValue(info), { waiting, reviews, error } = useWaiting();
  const policies = useAnswer('Policies/List', {}, POLICIES).answer?.policies;
  const entries = useMemo(() => waiting && reviews && entriesOf(waiting, reviews, policies, me), [waiting, reviews, policies, me]);
  const [view, setView] = useState({ text: '', filter: 'all' }); // a new one is a new list
  const found = useMemo(() => {
    const matches = matcher(view.text);
    return entries?.filter(entry => FILTERS[view.filter][1](entry) && matches(entry.asked));
  }, [entries, view]);
  const places = useSteady(found, view);
  const isEmpty = places.length === 0 && !view.text && view.filter === 'all';
  const lead = entries?.length > 0 ? `${count(entries.length, 'decision')} to make. The oldest comes first.` : 'Nobody waits for you any more.';
  return html`
    <${PageHead} title="Waiting for me" lead=${!isEmpty && lead} />
    <${Failure} error=${error} />
    ${!entries && !error && isEmpty && html`<${Loading} />`}
    ${entries && isEmpty && html`<${Empty} icon="waiting" title="Nobody waits for you">A request that needs you appears here by itself.<//>`}
    ${!isEmpty && html`<${List} entries=${entries ?? []} places=${places} policies=${policies} view=${view} onView=${next => setView({ ...view, ...next })} />`}`;
}

/** Calls `keys[event.key]`. While somebody types, only keys that write nothing count. */
function useKeys(keys) {
  const newest = useRef();
  newest.current = keys;
  useLayoutEffect(() => {
    const onKey = event => {
      if (event.ctrlKey || event.altKey || event.metaKey || event.isComposing || document.querySelector('dialog[open]')) return;
      const isTyping = event.target.matches('input:not([type="checkbox"], [type="radio"])'), isChoosing = event.target.type === 'radio';
      if (isTyping ? !['Escape', 'ArrowDown'].includes(event.key) : isChoosing && event.key.startsWith('Arrow')) return;
      if (!Object.hasOwn(newest.current, event.key)) return;
      event.preventDefault();
      newest.current[event.key](isTyping);
    };
    addEventListener('keydown', onKey);
    return () => removeEventListener('keydown', onKey);
  }, []);
}

function List({ entries, places, policies, view, onView }) {
  const root = useRef(), find = selector => root.current.querySelector(selector);
  const [cursor, setCursor] = useState({}); // {view, at, isOpen}; `isOpen`: the request covers the list, where there is no room beside it
  const [picks, setPicks] = useState(new Set()), [together, setTogether] = useState(null);
  const { at = 0, isOpen = false } = cursor.view === view ? cursor : {};
  const current = places[at];
  const routine = places.filter(place => place.item.isRoutine && !place.isGone), picked = routine.filter(place => picks.has(place.id));

  const moveTo = (to, opens = isOpen) => setCursor({ view, at: Math.max(0, Math.min(places.length - 1, to)), isOpen: opens });
  const pick = id => { // returns whether it is picked now
    const next = new Set(picked.map(place => place.id));
    if (!next.delete(id) && next.size < TOGETHER) next.add(id);
    setPicks(next);
    return next.has(id);
  };
  const pickAll = () => setPicks(new Set(picked.length > 0 ? [] : routine.slice(0, TOGETHER).map(place => place.id)));
  const decidePicked = () => picked.length > 0 && setTogether(picked.map(place => place.item.asked));
  const leadTo = key => () => setCursor({ view, at, isOpen: true, key });
  const down = isTyping => moveTo(isTyping ? at : at + 1), up = () => moveTo(at - 1);
  useKeys({
    j: down, ArrowDown: down, k: up, ArrowUp: up, Home: () => moveTo(0), End: () => moveTo(Infinity), Escape: () => moveTo(at, false),
    a: leadTo('a'), d: leadTo('d'), c: leadTo('c'), x: () => current && pick(current.id), '*': pickAll, t: decidePicked,
    r: () => onView({}), '/': () => find('[type="search"]').focus(),
  });
  useLayoutEffect(() => {
    if (cursor.view !== view) return;
    find('[aria-current]')?.scrollIntoView({ block: 'nearest' });
    find(cursor.key ? `[data-key="${cursor.key}"]` : '[aria-current] .line')?.focus({ preventScroll: !cursor.key });
  }, [cursor]);
  useLayoutEffect(() => { // its buttons are disabled now, and the focus would be lost with them
    if (current?.isGone && find('.request').contains(document.activeElement)) moveTo(at, false);
  }, [current?.isGone]);

  const left = places.filter(place => !place.isGone).length;
  const sorted = useMemo(() => places.length, [view]), late = places.slice(sorted).filter(place => !place.isGone).length; // they stand last
  const filters = Object.entries(FILTERS).map(([name, [text, test]]) => [name, `${text} ${entries.filter(test).length.toLocaleString('en')}`]);
  const acts = useRef();
  acts.current = { open: id => moveTo(places.findIndex(place => place.id === id), true), pick };
  const row = (place, i) => html`<${Row} ...${place} isCurrent=${i === at} isPicked=${picks.has(place.id)} acts=${acts} />`;
  return html`
    <div class="queue" ref=${root}>
      <div>
        <${Search} text=${view.text} onText=${text => onView({ text })} status=${count(left, 'decision')} />
        <${Choice} label="Show" options=${filters} isChosen=${name => name === view.filter} onValue=${filter => onView({ filter })} />
        <div class="queue-bar">
          ${routine.length === 0 ? html`<p class="soft small">Several at once: where a rule allows it</p>`
    : html`<${Button} kind="quiet small" onClick=${pickAll}>${picked.length > 0 ? 'Select none' : 'Select routine'}<//>`}
          ${picked.length > 0 && html`<${Button} kind="primary small" onClick=${decidePicked}>Decide ${picked.length}<//>`}
          <${Button} kind="quiet small last" onClick=${() => onView({})}>${late > 0 ? `Sort ${late.toLocaleString('en')} new in` : 'Sort again'}<//>
        </div>
        ${places.length > 0 ? html`<${LongList} items=${places} label="What waits" kept=${at} row=${row} />`
    : html`<${Empty} icon="evidence" title="Nothing like that waits">Try other words, or another filter.<//>`}
      </div>
      <aside class=${isOpen ? 'open' : ''} aria-label="The chosen request">
        ${current && html`<${Chosen} key=${current.id} ...${current} policies=${policies} onClose=${() => moveTo(at, false)} />`}
        <${Keys} />
      </aside>
    </div>
    ${together && html`<${Together} grants=${together} onClose=${() => setTogether(null)} />`}`;
}

/** Drawn again only when it has changed: a key press changes two lines of fifty. */
const Row = row => useMemo(() => drawRow(row), [row.item, row.isGone, row.isCurrent, row.isPicked]);

const drawRow = ({ id, item: { asked, unusual, isRoutine, isReview }, isGone, isCurrent, isPicked, acts }) => html`
  <div class="queue-row ${isGone ? 'gone' : unusual.length > 0 ? 'odd' : ''}" aria-current=${isCurrent ? 'true' : undefined}>
    <label>${isRoutine && !isGone && html`
      <input type="checkbox" checked=${isPicked} onChange=${({ target }) => { target.checked = acts.current.pick(id); }} tabindex=${isCurrent ? 0 : -1}
        aria-label="Select ${plain(asked.requester)}, ${plain(asked.resource)}" />`}</label>
    <button type="button" class="line" tabindex=${isCurrent ? 0 : -1} onClick=${() => acts.current.open(id)}>
      <b>${person(asked.requester)}</b>
      <span class="what">${shown(asked.resource)} <span class="soft">${plain(asked.actions?.join(', '))}</span></span>
      <span class="lasts">${!isReview && duration(asked.duration_ms)}</span>
      <span class="reason">
        ${isGone ? (isReview ? html`<${Badge}>Looked at<//>` : html`<${Decided} id=${asked.id} />`)
    : unusual.length > 0 && html`<${Badge} tone="open">${unusual.map(([word]) => word).join(' · ')}<//>`}
        ${' '}<span class="soft">${shown(asked.justification)}</span>
      </span>
    </button>
  </div>`;

const Chosen = ({ item: { asked, unusual, isReview }, isGone, policies, onClose }) => html`
  <div class="card request">
    <${Button} kind="quiet small close" onClick=${onClose}>Back to the list<//>
    ${isReview ? html`<${Review} review=${asked} isOver=${isGone} />` : html`
      <${Asked} grant=${asked} says=${ruleSays(policies, asked)} unusual=${unusual} isOver=${isGone} />
      <${Decision} grant=${asked} isOver=${isGone} />`}
  </div>`;

const KEYS = [
  [['j', 'k'], 'next, previous'], [['/'], 'search'], [['a', 'Enter'], 'approve'], [['d', 'Enter'], 'deny'], [['c'], 'comment'],
  [['Esc'], 'to the list'], [['x', '*'], 'select one, all'], [['t'], 'decide together'], [['r'], 'sort again'],
];

const Keys = () => html`
  <ul class="keys" aria-label="Keys">${KEYS.map(([keys, what]) => html`<li>${keys.map(key => html`<kbd>${key}</kbd> `)}${what}</li>`)}</ul>`;

/** Decides exactly the `grants` that it shows, one after the other: each is a decision of its own, in the audit log too. */
function Together({ grants, onClose }) {
  const [comment, setComment] = useState('');
  const [outcomes, setOutcomes] = useState({}); // by id: {word} or {error}
  const isOpen = useRef(true);
  useLayoutEffect(() => () => { isOpen.current = false; }, []);
  const { run, busy } = useAction(async ({ currentTarget }) => {
    const [method, word] = currentTarget.value === 'yes' ? ['Grants/Approve', 'Approved'] : ['Grants/Deny', 'Denied'];
    const all = { ...outcomes };
    for (const { id } of grants.filter(grant => !all[grant.id]?.word)) {
      all[id] = await change(method, { grant_id: id, comment }).then(() => ({ word }), error => ({ error }));
      setOutcomes({ ...all });
      if (!isOpen.current || (all[id].error && outage.get())) break;
    }
    const done = grants.filter(grant => all[grant.id]?.word === word).length;
    if (done > 0) say(`${word} ${done} of ${count(grants.length, 'request')}`);
    if (done === grants.length && isOpen.current) onClose();
  });
  const left = grants.filter(grant => !outcomes[grant.id]?.word).length, failed = grants.filter(grant => outcomes[grant.id]?.error);
  return html`
    <${Dialog} title="Decide ${count(grants.length, 'request')} together" onClose=${onClose}>
      <ul class="together" tabindex="0" aria-label="These requests">${grants.map(grant => html`
        <li key=${grant.id}>
          <b>${person(grant.requester)}</b> ${shown(grant.resource)}
          ${' '}<span class="soft">${plain(grant.actions.join(', '))}, ${duration(grant.duration_ms)}</span>
          ${' '}${outcomes[grant.id]?.word && html`<${Badge}>${outcomes[grant.id].word}<//>`}
          <p class="soft">${shown(grant.justification)}</p>
        </li>`)}</ul>
      <${Field} label="Comment" placeholder="Each of them will read it" value=${comment} onValue=${setComment} />
      ${failed.length > 0 && html`
        <ul class="failure" role="alert">${failed.map(grant => html`
          <li key=${grant.id}><b>${shown(grant.resource)}:</b> ${prose(outcomes[grant.id].error.message)}</li>`)}</ul>`}
      <div class="buttons end">
        <${Button} kind="quiet" onClick=${onClose}>${busy ? 'Stop' : 'Close'}<//>
        <${Button} value="no" busy=${busy} onClick=${run}>Deny ${left}<//>
        <${Button} value="yes" kind="primary" busy=${busy} onClick=${run}>Approve ${left}<//>
      </div>
    <//>`;
}
