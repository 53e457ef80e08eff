// The Waiting for me page: one row for each pending request and break-glass review, next to the details of the current row.
//
// The page prevents accidental decisions. Rows keep their positions, and the cursor moves only when the approver moves it. A letter
// key only focuses a button, which Enter then presses.

import { html, useLayoutEffect, useMemo, useRef, useState } from './preact.js';
import { outage } from './api.js';
import { changeMembers, resourcesOf } from './bundles.js';
import { useQuery } from './data.js';
import { useValue } from './observable.js';
import { allowsBatchApproval, rulesOf } from './policy.js';
import { Review } from './reviews.js';
import { info } from './session.js';
import { count, person, plain, prose, shown } from './text.js';
import { duration, durationMsOf } from './time.js';
import {
  Badge,
  Button,
  Choice,
  Dialog,
  Empty,
  Failure,
  Field,
  Loading,
  LongList,
  PageHead,
  Search,
  matcher,
  notify,
  useAction,
  useStableSlots,
} from './ui.js';
import { Coverage, RequestDetails, Decided, Decision, unusualOfAll, useWaiting } from './waiting.js';

const TOGETHER = 50; // Maximum number of requests in a batch, so that the approver can still read them all.
const POLICIES = { list: 'policies', after: ['EVENT_POLICY_APPLIED', 'EVENT_POLICY_REMOVED'] };
const FILTERS = {
  all: ['All', () => true],
  unusual: ['Unusual', entry => entry.unusual.length > 0],
  routine: ['Routine', entry => entry.isRoutine],
  reviews: ['Reviews', entry => entry.isReview],
};

/**
 * Returns [{id, request, members, decidable, unusual, isRoutine, isReview}]. `request` is the review, or the first grant in `decidable`.
 * Routine requests allow batch approval.
 */
function entriesOf(waiting, reviews, policies, me) {
  const rules = rulesOf(policies ?? []),
    byRequester = Map.groupBy(waiting, each => each.members[0].requester);
  const requests = waiting.map(({ id, members, decidable }) => {
    const unusual = unusualOfAll(decidable, me, byRequester.get(members[0].requester).length);
    const isRoutine = unusual.length === 0 && decidable.every(grant => allowsBatchApproval(rules, grant));
    return { id, request: decidable[0], members, decidable, unusual, isRoutine };
  });
  return [
    ...requests,
    ...reviews.map(review => ({
      id: `review ${review.name}`,
      request: review,
      decidable: [review],
      unusual: [['Emergency']],
      isReview: true,
    })),
  ];
}

export function Queue() {
  const me = useValue(info),
    { waiting, reviews, error } = useWaiting();
  const policies = useQuery('Policies/List', {}, POLICIES).response?.policies;
  const entries = useMemo(
    () => waiting && reviews && entriesOf(waiting, reviews, policies, me),
    [waiting, reviews, policies, me],
  );
  // Changing the search or the filter sorts the list again.
  const [view, setView] = useState({ text: '', filter: 'all' });
  const found = useMemo(() => {
    const matches = matcher(view.text);
    return entries?.filter(entry => FILTERS[view.filter][1](entry) && entry.decidable.some(matches));
  }, [entries, view]);
  const slots = useStableSlots(found, view);
  const isEmpty = slots.length === 0 && !view.text && view.filter === 'all';
  const lead =
    entries?.length > 0
      ? `${count(entries.length, 'decision')} to make. The oldest comes first.`
      : 'No decisions are pending.';
  return html`
    <${PageHead} title="Waiting for me" lead=${!isEmpty && lead} />
    <${Failure} error=${error} />
    ${!entries && !error && isEmpty && html`<${Loading} />`}
    ${entries && isEmpty && html`<${Empty} icon="waiting" title="No decisions are pending">Requests that need your approval appear here automatically.<//>`}
    ${!isEmpty && html`<${List} entries=${entries ?? []} slots=${slots} policies=${policies} view=${view} onView=${next => setView({ ...view, ...next })} />`}`;
}

/** Calls `keys[event.key]` for each key press. In an input field, only Escape and ArrowDown are handled. */
function useKeys(keys) {
  const newest = useRef();
  newest.current = keys;
  useLayoutEffect(() => {
    const onKey = event => {
      if (event.ctrlKey || event.altKey || event.metaKey || event.isComposing || document.querySelector('dialog[open]'))
        return;
      const isTyping = event.target.matches('input:not([type="checkbox"], [type="radio"])'),
        isChoosing = event.target.type === 'radio';
      if (isTyping ? !['Escape', 'ArrowDown'].includes(event.key) : isChoosing && event.key.startsWith('Arrow')) return;
      if (!Object.hasOwn(newest.current, event.key)) return;
      event.preventDefault();
      newest.current[event.key](isTyping);
    };
    addEventListener('keydown', onKey);
    return () => removeEventListener('keydown', onKey);
  }, []);
}

function List({ entries, slots, policies, view, onView }) {
  const root = useRef(),
    find = selector => root.current.querySelector(selector);
  const [cursor, setCursor] = useState({}); // {view, at, isOpen}. On a narrow screen, the request covers the list while `isOpen`.
  const [picks, setPicks] = useState(new Set()),
    [together, setTogether] = useState(null);
  const { at = 0, isOpen = false } = cursor.view === view ? cursor : {};
  const current = slots[at];
  const routine = slots.filter(slot => slot.item.isRoutine && !slot.isGone),
    picked = routine.filter(slot => picks.has(slot.id));

  const moveTo = (to, opens = isOpen) =>
    setCursor({ view, at: Math.max(0, Math.min(slots.length - 1, to)), isOpen: opens });
  const pick = id => {
    // Toggles the selection, and returns whether the row is now selected.
    const next = new Set(picked.map(slot => slot.id));
    if (!next.delete(id) && next.size < TOGETHER) next.add(id);
    setPicks(next);
    return next.has(id);
  };
  const pickAll = () => setPicks(new Set(picked.length > 0 ? [] : routine.slice(0, TOGETHER).map(slot => slot.id)));
  const decidePicked = () => picked.length > 0 && setTogether(picked.map(slot => slot.item));
  const leadTo = key => () => setCursor({ view, at, isOpen: true, key });
  const down = isTyping => moveTo(isTyping ? at : at + 1),
    up = () => moveTo(at - 1);
  useKeys({
    j: down,
    ArrowDown: down,
    k: up,
    ArrowUp: up,
    Home: () => moveTo(0),
    End: () => moveTo(Infinity),
    Escape: () => moveTo(at, false),
    a: leadTo('a'),
    d: leadTo('d'),
    c: leadTo('c'),
    s: leadTo('s'),
    x: () => current && pick(current.id),
    '*': pickAll,
    t: decidePicked,
    r: () => onView({}),
    '/': () => find('[type="search"]').focus(),
  });
  useLayoutEffect(() => {
    if (cursor.view !== view) return;
    find('[aria-current]')?.scrollIntoView({ block: 'nearest' });
    find(cursor.key ? `[data-key="${cursor.key}"]` : '[aria-current] .line')?.focus({ preventScroll: !cursor.key });
  }, [cursor]);
  useLayoutEffect(() => {
    // Move the focus, because the request's buttons are now disabled and would lose it.
    if (current?.isGone && find('.request').contains(document.activeElement)) moveTo(at, false);
  }, [current?.isGone]);

  const left = slots.filter(slot => !slot.isGone).length;
  // Requests that arrive after the list was sorted are appended at the end.
  const sorted = useMemo(() => slots.length, [view]),
    late = slots.slice(sorted).filter(slot => !slot.isGone).length;
  const filters = Object.entries(FILTERS).map(([name, [text, test]]) => [
    name,
    `${text} ${entries.filter(test).length.toLocaleString('en')}`,
  ]);
  const acts = useRef();
  acts.current = {
    open: id =>
      moveTo(
        slots.findIndex(slot => slot.id === id),
        true,
      ),
    pick,
  };
  const row = (slot, i) =>
    html`<${Row} ...${slot} isCurrent=${i === at} isPicked=${picks.has(slot.id)} acts=${acts} />`;
  return html`
    <div class="queue" ref=${root}>
      <div>
        <${Search} text=${view.text} onText=${text => onView({ text })} status=${count(left, 'decision')} />
        <${Choice} label="Show" options=${filters} isChosen=${name => name === view.filter} onValue=${filter => onView({ filter })} />
        <div class="queue-bar">
          ${
            routine.length === 0
              ? html`<p class="soft small">Batch approval requires a rule that allows it</p>`
              : html`<${Button} kind="quiet small" onClick=${pickAll}>${picked.length > 0 ? 'Select none' : 'Select routine'}<//>`
          }
          ${picked.length > 0 && html`<${Button} kind="primary small" onClick=${decidePicked}>Decide ${picked.length}<//>`}
          <${Button} kind="quiet small last" onClick=${() => onView({})}>${late > 0 ? `Sort again (${late.toLocaleString('en')} new)` : 'Sort again'}<//>
        </div>
        ${
          slots.length > 0
            ? html`<${LongList} items=${slots} label="Pending decisions" kept=${at} row=${row} />`
            : html`<${Empty} icon="evidence" title="No matching requests">Try another search term or filter.<//>`
        }
      </div>
      <aside class=${isOpen ? 'open' : ''} aria-label="Selected request">
        ${current && html`<${Chosen} key=${current.id} ...${current} policies=${policies} onClose=${() => moveTo(at, false)} />`}
        <${Keys} />
      </aside>
    </div>
    ${together && html`<${Together} entries=${together} onClose=${() => setTogether(null)} />`}`;
}

/** Renders a row only when it has changed, because a key press changes just two of about fifty rows. */
const Row = row => useMemo(() => drawRow(row), [row.item, row.isGone, row.isCurrent, row.isPicked]);

const drawRow = ({
  id,
  item: { request, decidable, unusual, isRoutine, isReview },
  isGone,
  isCurrent,
  isPicked,
  acts,
}) => html`
  <div class="queue-row ${isGone ? 'gone' : unusual.length > 0 ? 'odd' : ''}" aria-current=${isCurrent ? 'true' : undefined}>
    <label>${
      isRoutine &&
      !isGone &&
      html`
      <input type="checkbox" checked=${isPicked} onChange=${({ target }) => {
        target.checked = acts.current.pick(id);
      }} tabindex=${isCurrent ? 0 : -1}
        aria-label="Select ${plain(request.requester)}, ${resourcesOf(decidable)}" />`
    }</label>
    <button type="button" class="line" tabindex=${isCurrent ? 0 : -1} onClick=${() => acts.current.open(id)}>
      <b>${person(request.requester)}</b>
      <span class="what">${
        decidable.length > 1
          ? html`<span class="several"><b>${count(decidable.length, 'resource')}:</b> ${resourcesOf(decidable)}</span>`
          : html`${shown(request.resource)} <span class="soft">${plain(request.actions?.join(', '))}</span>`
      }</span>
      <span class="lasts">${!isReview && duration(durationMsOf(request))}</span>
      <span class="reason">
        ${
          isGone
            ? isReview
              ? html`<${Badge}>Reviewed<//>`
              : html`<${Decided} id=${request.id} />`
            : unusual.length > 0 &&
              html`<${Badge} tone="open">${[...new Set(unusual.map(([word]) => word))].join(' · ')}<//>`
        }
        ${' '}<span class="soft">${shown(request.justification)}</span>
      </span>
    </button>
  </div>`;

const Chosen = ({ item: { request, members, decidable, unusual, isReview }, isGone, policies, onClose }) => html`
  <div class="card request">
    <${Button} kind="quiet small close" onClick=${onClose}>Back to the list<//>
    ${
      isReview
        ? html`<${Review} review=${request} isOver=${isGone} />`
        : html`
      <${RequestDetails} members=${members} decidable=${decidable} policies=${policies} unusual=${unusual} isOver=${isGone} />
      <${Decision} grants=${decidable} isOver=${isGone} />`
    }
  </div>`;

const KEYS = [
  [['j', 'k'], 'next, previous'],
  [['/'], 'search'],
  [['a', 'Enter'], 'approve'],
  [['d', 'Enter'], 'deny'],
  [['c', 's'], 'comment, shorten'],
  [['Esc'], 'back to the list'],
  [['x', '*'], 'select one, all'],
  [['t'], 'decide together'],
  [['r'], 'sort again'],
];

const Keys = () => html`
  <ul class="keys" aria-label="Keys">${KEYS.map(([keys, what]) => html`<li>${keys.map(key => html`<kbd>${key}</kbd> `)}${what}</li>`)}</ul>`;

/** Decides exactly the listed `entries`, one after another. Each is a separate decision in the audit log. */
function Together({ entries, onClose }) {
  const [comment, setComment] = useState('');
  const [outcomes, setOutcomes] = useState({}); // Maps an entry's ID to {word} or {error}.
  const isOpen = useRef(true);
  useLayoutEffect(
    () => () => {
      isOpen.current = false;
    },
    [],
  );
  const { run, busy } = useAction(async ({ currentTarget }) => {
    const [method, word] = currentTarget.value === 'yes' ? ['Grants/Approve', 'Approved'] : ['Grants/Deny', 'Denied'];
    const all = { ...outcomes };
    for (const { id, decidable } of entries.filter(entry => !all[entry.id]?.word)) {
      all[id] = await changeMembers(method, decidable, { comment }).then(
        () => ({ word }),
        error => ({ error }),
      );
      setOutcomes({ ...all });
      if (!isOpen.current || (all[id].error && outage.get())) break;
    }
    const done = entries.filter(entry => all[entry.id]?.word === word).length;
    if (done > 0) notify(`${word} ${done} of ${count(entries.length, 'request')}`);
    if (done === entries.length && isOpen.current) onClose();
  });
  const left = entries.filter(entry => !outcomes[entry.id]?.word).length,
    failed = entries.filter(entry => outcomes[entry.id]?.error);
  return html`
    <${Dialog} title="Decide ${count(entries.length, 'request')} together" onClose=${onClose}>
      <ul class="together" tabindex="0" aria-label="These requests">${entries.map(
        ({ id, request, decidable }) => html`
        <li key=${id}>
          ${decidable.map(
            grant => html`
            <b>${person(grant.requester)}</b> ${shown(grant.resource)}
            ${' '}<span class="soft">${plain(grant.actions.join(', '))}, ${duration(durationMsOf(grant))}</span>
            ${' '}${outcomes[id]?.word && html`<${Badge}>${outcomes[id].word}<//>`}
            <${Coverage} grant=${grant} />`,
          )}
          <p class="soft">${shown(request.justification)}</p>
        </li>`,
      )}</ul>
      <${Field} label="Comment" placeholder="Shown to each requester" value=${comment} onValue=${setComment} />
      ${
        failed.length > 0 &&
        html`
        <ul class="failure" role="alert">${failed.map(
          ({ id, decidable }) => html`
          <li key=${id}><b>${resourcesOf(decidable)}:</b> ${prose(outcomes[id].error.message)}</li>`,
        )}</ul>`
      }
      <div class="buttons end">
        <${Button} kind="quiet" onClick=${onClose}>${busy ? 'Stop' : 'Close'}<//>
        <${Button} value="no" busy=${busy} onClick=${run}>Deny ${left}<//>
        <${Button} value="yes" kind="primary" busy=${busy} onClick=${run}>Approve ${left}<//>
      </div>
    <//>`;
}
