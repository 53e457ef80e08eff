// The parts that all pages are made of. What a colour says, a word says, too; red is for what ends access, and green for what
// is confirmed and over.

import { html, useEffect, useLayoutEffect, useMemo, useRef, useState } from './preact.js';
import { observable } from './observable.js';
import { link } from './route.js';
import { count, plain, prose, shown } from './text.js';
import { countdown, useNow } from './time.js';

// ---- Words

const ICONS = {
  agents: 'M3 5.5h10v8H3zM8 5.5v-3M6 9v1M10 9v1',
  access: 'M8 14.5a6.5 6.5 0 1 1 0-13 6.5 6.5 0 0 1 0 13M8 4.5V8l2.3 1.4',
  waiting: 'M2 9.5 4 3h8l2 6.5V13H2zM2 9.5h3.5L6.5 11h3l1-1.5H14',
  revoke: 'M8 14.5a6.5 6.5 0 1 1 0-13 6.5 6.5 0 0 1 0 13M3.5 12.5l9-9',
  exposures: 'M8 2 14.5 13.5h-13zM8 6.5v3M8 11.5h.01',
  cluster: 'M2 3h12v4H2zM2 9h12v4H2zM4.5 5h.01M4.5 11h.01',
  doors: 'M4 14V2h8v12M2 14h12M9.5 8h.01',
  standing: 'M5 13.5a3 3 0 1 1 0-6 3 3 0 0 1 0 6M7.2 8.3 13.5 2M11.5 4l2 2',
  evidence: 'M7 12A5 5 0 1 0 7 2a5 5 0 0 0 0 10M10.7 10.7 14 14',
  copy: 'M5.5 5.5h8v8h-8zM10.5 5.5v-3h-8v8h3',
  dash: 'M4 8h8',
  check: 'M3 8.5 6.5 12 13 4.5',
};

/** What a grant's state is called. */
export const STATES = {
  PENDING: 'Waiting', APPROVED: 'Starts later', ACTIVE: 'Active', EXPIRED: 'Ran out', COMPLETED: 'Done', REVOKED: 'Revoked',
  EXHAUSTED: 'Used up', DENIED: 'Denied', CANCELLED: 'Withdrawn', TIMED_OUT: 'Nobody decided',
};

export const Icon = ({ name }) => html`<svg class="icon" viewBox="0 0 16 16" aria-hidden="true"><path d=${ICONS[name]} /></svg>`;

export const Badge = ({ tone = 'plain', children }) => html`<span class="badge ${tone}">${children}</span>`;

/** Runs by the cluster's clock; not read out each second. */
export function Countdown({ until }) {
  const left = until - useNow();
  return html`<span class="countdown ${left < 5 * 60_000 ? 'soon' : ''}" role="timer" aria-live="off">${countdown(left)}</span>`;
}

/** An empty page says why it is empty, and what one can do. */
export const Empty = ({ icon, title, children }) => html`
  <div class="empty">${icon && html`<${Icon} name=${icon} />`}<h2>${title}</h2><p>${children}</p></div>`;

export const Loading = () => html`<div class="loading" role="status"><span class="visually-hidden">Loading</span></div>`;

/** What went wrong, in the cluster's words. */
export const Failure = ({ error }) => error && html`<p class="failure" role="alert">${prose(error.message)}</p>`;

/** Names and what they are: [[name, value], ...]; what is not there is left out. */
export function Facts({ of }) {
  const known = of.filter(([, value]) => value);
  return html`<dl class="facts">${known.map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>`;
}

/** What a grant is for, and why. */
export const Reason = ({ grant }) => html`
  <p class="why">${shown(grant.justification)} ${grant.ticket && html`<span class="ticket">${shown(grant.ticket)}</span>`}</p>`;

/** "db/prod/orders connect, read", which leads to the grant. */
export const Resource = ({ grant }) => html`
  <a href=${link('request', grant.id)}>${shown(grant.resource)}</a> <span class="soft">${plain(grant.actions.join(', '))}</span>`;

export function PageHead({ title, lead, children }) {
  const heading = useRef();
  useEffect(() => {
    document.title = `${title} · Lapse`;
    // After a click on a link, so that a screen reader says where one is; not when the page is opened.
    if (document.activeElement !== document.body) heading.current.focus({ preventScroll: true });
  }, [title]);
  return html`
    <header class="page-head">
      <div><h1 tabindex="-1" ref=${heading}>${title}</h1>${lead && html`<p>${lead}</p>`}</div>
      ${children}
    </header>`;
}

// ---- Things to do

/** {run, busy, error}: `run` does it once at a time, and what it throws is in `error`. */
export function useAction(action) {
  const [view, setView] = useState({ busy: false, error: null });
  const run = async event => {
    event?.preventDefault();
    if (view.busy) return;
    setView({ busy: true, error: null });
    try {
      await action(event);
      setView({ busy: false, error: null });
    } catch (error) {
      setView({ busy: false, error });
    }
  };
  return { ...view, run };
}

export const Button = ({ kind = 'plain', busy = false, children, ...more }) => html`
  <button type="button" class="button ${kind}" aria-busy=${busy} ...${more}>${children}</button>`;

/** A command to take along. */
export function Command({ text }) {
  const [copied, setCopied] = useState(false);
  const copy = async () => {
    await navigator.clipboard.writeText(text);
    setCopied(true);
    setTimeout(setCopied, 2000, false);
  };
  return html`
    <div class="command">
      <code>${plain(text)}</code>
      <button type="button" onClick=${copy}>
        <${Icon} name=${copied ? 'check' : 'copy'} /><span role="status">${copied ? 'Copied' : 'Copy'}</span>
      </button>
    </div>`;
}

/** Quotes what a shell would take for something else. */
export const shellWord = word => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll('\'', '\'\\\'\'')}'`);

let fields = 0; // for ids that tie a label to its input

/** A labelled input; `as`: "input" or "textarea". */
export function Field({ label, hint, as = 'input', onValue, ...more }) {
  const [id] = useState(() => `field-${++fields}`);
  const hintId = hint ? `${id}-hint` : undefined;
  return html`
    <div class="field">
      <label for=${id}>${label}</label>
      <${as} id=${id} aria-describedby=${hintId} autocomplete="off" onInput=${event => onValue(event.target.value)} ...${more} />
      ${hint && html`<p class="hint" id=${hintId}>${hint}</p>`}
    </div>`;
}

/** Some of the values as buttons in a row; `options`: [[value, text], ...]; `isChosen(value)`; `several`: more than one at a time. */
export function Choice({ label, options, isChosen, onValue, several = false }) {
  const [name] = useState(() => `choice-${++fields}`);
  const type = several ? 'checkbox' : 'radio';
  return html`
    <fieldset class="choice"><legend>${label}</legend>
      <div>${options.map(([value, text]) => html`
        <label key=${value}>
          <input type=${type} name=${name} checked=${isChosen(value)} onChange=${() => onValue(value)} /><span>${text}</span>
        </label>`)}
      </div>
    </fieldset>`;
}

/** Above the page; Escape and a click beside it close it. The browser keeps the focus inside. */
export function Dialog({ title, onClose, children }) {
  const dialog = useRef();
  useLayoutEffect(() => {
    dialog.current.showModal();
    return () => dialog.current?.close();
  }, []);
  const onClick = event => event.target === dialog.current && onClose();
  return html`
    <dialog ref=${dialog} aria-label=${title} onClose=${onClose} onClick=${onClick}>
      <div class="dialog-body"><h2>${title}</h2>${children}</div>
    </dialog>`;
}

// ---- What has just happened

const said = observable(null);

/** Says it for some seconds, to screen readers as well. */
export function say(text) {
  const notice = { text };
  said.set(notice);
  setTimeout(() => said.get() === notice && said.set(null), 5000);
}

export function Notices() {
  const [notice, setNotice] = useState(null);
  useEffect(() => said.listen(setNotice), []);
  return html`<div class="notices" role="status">${notice && html`<p><${Icon} name="check" />${notice.text}</p>`}</div>`;
}

// ---- Lists that hold still

/**
 * For a list whose entries have buttons: nothing moves while somebody is about to press one. What has gone keeps its place, what is new
 * comes last, until the page is left or `question` is another one. `items`: each with an id; undefined while they aren't known.
 * `first`: those of them that get a place if they have none yet.
 * @returns {{id: string, item: object, isGone: boolean}[]}
 */
export function useSteady(items, question, first = items) {
  const places = useMemo(() => new Map(), [question]);
  if (items) {
    for (const place of places.values()) place.isGone = true;
    for (const item of first) if (!places.has(item.id)) places.set(item.id, { id: item.id });
    for (const item of items) if (places.has(item.id)) Object.assign(places.get(item.id), { item, isGone: false });
  }
  return [...places.values()];
}

/**
 * Where nothing moves, the second click of a double click still finds what the first one has opened: it is for nobody. Nor is
 * an Enter that is held down.
 */
export function ignoreSecondClicks() {
  addEventListener('keydown', event => event.repeat && event.key === 'Enter' && event.target.closest('button, a') && event.preventDefault(), true);
  addEventListener('click', event => {
    if (event.detail < 2 || !event.target.closest('button, a')) return;
    event.preventDefault();
    event.stopPropagation();
  }, true);
}

// ---- Long lists

const MORE = 20;

/** Returns whether all words of `text` occur somewhere in what is known of a grant. */
export function matcher(text) {
  const words = text.toLowerCase().split(/\s+/).filter(Boolean);
  const textOf = grant => [grant.subject, grant.requester, grant.resource, grant.ticket, grant.justification, ...grant.actions ?? []].join(' ').toLowerCase();
  return grant => words.every(word => textOf(grant).includes(word));
}

/** What is searched for, and how many are found: `status`. */
export const Search = ({ text, onText, status }) => html`
  <div class="search">
    <${Field} label="Search" type="search" placeholder="Person, resource, action, reason, ticket" value=${text} onValue=${onText} />
    <p class="soft" role="status">${status}</p>
  </div>`;

/**
 * For entries that are too different to be a LongList: the first of them, and a button for more when there are more. What isn't on the
 * page costs nothing. `what`: one of them in a word.
 * @returns {[object[], any]}
 */
export function useFirst(items, what) {
  const [n, setN] = useState(MORE);
  const left = items.length - n;
  const more = left > 0 && html`
    <div class="buttons"><${Button} onClick=${() => setN(n + MORE)}>Show more of ${count(items.length, what)}<//></div>`;
  return [items.slice(0, n), more];
}

const STEP = 10; // rows; so the list is drawn anew with each tenth row that passes, not with each

/**
 * A list of which only what is in the window exists: 10,000 rows cost as much as 50. `row(item, i)` draws one; all are as high as
 * --row-height says. Screen readers are told how many there are. `kept`: the index of one that exists wherever it is, for the focus.
 */
export function LongList({ items, row, label, kept }) {
  const list = useRef();
  const [{ first, last, height }, setRange] = useState({ first: 0, last: 4 * STEP, height: 0 });
  useLayoutEffect(() => {
    const look = () => {
      const height = parseFloat(getComputedStyle(list.current).getPropertyValue('--row-height'));
      const top = Math.floor(-list.current.getBoundingClientRect().top / height / STEP) * STEP;
      const first = Math.max(0, top - STEP), last = top + Math.ceil(innerHeight / height) + 2 * STEP;
      setRange(before => (before.first === first && before.last === last && before.height === height ? before : { first, last, height }));
    };
    look();
    addEventListener('scroll', look, { passive: true });
    addEventListener('resize', look);
    return () => { removeEventListener('scroll', look); removeEventListener('resize', look); };
  }, []);
  const drawn = new Set([kept, ...Array.from({ length: Math.max(0, last - first) }, (_, i) => first + i)].filter(i => items[i]));
  return html`
    <ul class="long-list" aria-label=${label} ref=${list} style=${{ height: `${items.length * height}px` }}>
      ${[...drawn].sort((a, b) => a - b).map(i => html`
        <li key=${items[i].id} aria-setsize=${items.length} aria-posinset=${i + 1} style=${{ top: `${i * height}px` }}>${row(items[i], i)}</li>`)}
    </ul>`;
}
