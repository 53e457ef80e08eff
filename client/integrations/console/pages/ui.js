// Components that all pages share. Every colour is accompanied by a label. Red marks actions that end access, and green marks
// confirmed results.

import { html, useEffect, useLayoutEffect, useMemo, useRef, useState } from './preact.js';
import { observable, useValue } from './observable.js';
import { link } from './route.js';
import { count, plain, prose, shown } from './text.js';
import { countdown, useNow } from './time.js';

// --- Display components ----------------------------------------------------------------------------------------------

const ICONS = {
  agents: 'M3 5.5h10v8H3zM8 5.5v-3M6 9v1M10 9v1',
  access: 'M8 14.5a6.5 6.5 0 1 1 0-13 6.5 6.5 0 0 1 0 13M8 4.5V8l2.3 1.4',
  waiting: 'M2 9.5 4 3h8l2 6.5V13H2zM2 9.5h3.5L6.5 11h3l1-1.5H14',
  revoke: 'M8 14.5a6.5 6.5 0 1 1 0-13 6.5 6.5 0 0 1 0 13M3.5 12.5l9-9',
  exposures: 'M8 2 14.5 13.5h-13zM8 6.5v3M8 11.5h.01',
  denials: 'M8 14A6 6 0 1 0 8 2a6 6 0 0 0 0 12M5 8h6',
  cluster: 'M2 3h12v4H2zM2 9h12v4H2zM4.5 5h.01M4.5 11h.01',
  probes: 'M4 14V2h8v12M2 14h12M9.5 8h.01',
  standing: 'M5 13.5a3 3 0 1 1 0-6 3 3 0 0 1 0 6M7.2 8.3 13.5 2M11.5 4l2 2',
  evidence: 'M7 12A5 5 0 1 0 7 2a5 5 0 0 0 0 10M10.7 10.7 14 14',
  copy: 'M5.5 5.5h8v8h-8zM10.5 5.5v-3h-8v8h3',
  dash: 'M4 8h8',
  check: 'M3 8.5 6.5 12 13 4.5',
};

/** The labels of grant states. */
export const STATES = {
  PENDING: 'Waiting',
  APPROVED: 'Starts later',
  ACTIVE: 'Active',
  EXPIRED: 'Expired',
  COMPLETED: 'Completed',
  REVOKED: 'Revoked',
  EXHAUSTED: 'Used up',
  DENIED: 'Denied',
  CANCELLED: 'Withdrawn',
  TIMED_OUT: 'Timed out',
};

export const Icon = ({ name }) =>
  html`<svg class="icon" viewBox="0 0 16 16" aria-hidden="true"><path d=${ICONS[name]} /></svg>`;

export const Badge = ({ tone = 'plain', children }) => html`<span class="badge ${tone}">${children}</span>`;

/** Counts down in cluster time. Screen readers do not announce each second. */
export function Countdown({ until }) {
  const left = until - useNow();
  return html`<span class="countdown ${left < 5 * 60_000 ? 'soon' : ''}" role="timer" aria-live="off">${countdown(left)}</span>`;
}

/** Explains why a page is empty, and what the user can do. */
export const Empty = ({ icon, title, children }) => html`
  <div class="empty">${icon && html`<${Icon} name=${icon} />`}<h2>${title}</h2><p>${children}</p></div>`;

export const Loading = () =>
  html`<div class="loading" role="status"><span class="visually-hidden">Loading</span></div>`;

/** Shows an error message. */
export const Failure = ({ error }) => error && html`<p class="failure" role="alert">${prose(error.message)}</p>`;

/** Shows a list of [name, value] pairs. Pairs with an empty value are omitted. */
export function Facts({ of }) {
  const known = of.filter(([, value]) => value);
  return html`<dl class="facts">${known.map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>`;
}

/** Shows a grant's justification and ticket. */
export const Reason = ({ grant }) => html`
  <p class="why">${shown(grant.justification)} ${grant.ticket && html`<span class="ticket">${shown(grant.ticket)}</span>`}</p>`;

/** Shows a grant's resource and actions, such as "db/prod/orders connect, read", with a link to the grant. */
export const Resource = ({ grant }) => html`
  <a href=${link('request', grant.id)}>${shown(grant.resource)}</a> <span class="soft">${plain(grant.actions.join(', '))}</span>`;

export function PageHead({ title, lead, children }) {
  const heading = useRef();
  useEffect(() => {
    document.title = `${title} · Lapse`;
    // Focus the heading after navigation, but not on the first load, so that a screen reader announces the new page.
    if (document.activeElement !== document.body) heading.current.focus({ preventScroll: true });
  }, [title]);
  return html`
    <header class="page-head">
      <div><h1 tabindex="-1" ref=${heading}>${title}</h1>${lead && html`<p>${lead}</p>`}</div>
      ${children}
    </header>`;
}

// --- Controls --------------------------------------------------------------------------------------------------------

/** Returns {run, busy, error}. `run` calls the action unless it is already running, and stores an exception in `error`. */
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

/** Shows a command with a Copy button. */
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

/** Quotes a word for the shell if it contains special characters. */
export const shellWord = word =>
  /^(?![=%])[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replace(/['\\]/g, "'\\$&'")}'`;

let fields = 0; // A counter for the IDs that associate labels with inputs.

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

/** Shows `options` ([[value, text], ...]) as a row of buttons. If `several` is true, more than one can be selected. */
export function Choice({ label, options, isChosen, onValue, several = false }) {
  const [name] = useState(() => `choice-${++fields}`);
  const type = several ? 'checkbox' : 'radio';
  return html`
    <fieldset class="choice"><legend>${label}</legend>
      <div>${options.map(
        ([value, text]) => html`
        <label key=${value}>
          <input type=${type} name=${name} checked=${isChosen(value)} onChange=${() => onValue(value)} /><span>${text}</span>
        </label>`,
      )}
      </div>
    </fieldset>`;
}

/** A modal dialog. Escape or a click outside closes it, and the browser keeps the focus inside. */
export function Dialog({ title, onClose, ignoresBackdrop = false, children }) {
  const dialog = useRef();
  useLayoutEffect(() => {
    dialog.current.showModal();
    return () => dialog.current?.close();
  }, []);
  // A selection that is dragged across the border also causes a click on the backdrop, so the press and the release must both be there.
  const isOnBackdrop = useRef(false);
  const onPointerDown = event => {
    isOnBackdrop.current = event.target === dialog.current;
  };
  const onPointerUp = event => {
    isOnBackdrop.current &&= event.target === dialog.current;
  };
  const onClick = event => event.target === dialog.current && isOnBackdrop.current && !ignoresBackdrop && onClose();
  return html`
    <dialog ref=${dialog} aria-label=${title} onClose=${onClose} onPointerDown=${onPointerDown} onPointerUp=${onPointerUp} onClick=${onClick}>
      <div class="dialog-body"><h2>${title}</h2>${children}</div>
    </dialog>`;
}

// --- Notices ---------------------------------------------------------------------------------------------------------

const currentNotice = observable(null);

/** Shows a notice for five seconds. Screen readers announce it. */
export function notify(text) {
  const notice = { text };
  currentNotice.set(notice);
  setTimeout(() => currentNotice.get() === notice && currentNotice.set(null), 5000);
}

const warnings = observable([]);

/** Shows a warning until the user dismisses it, for a failed action whose controls may have disappeared. */
export const warn = text => warnings.set([...new Set([...warnings.get(), text])]);

export function Notices() {
  const [notice, setNotice] = useState(null);
  useEffect(() => currentNotice.listen(setNotice), []);
  useLayoutEffect(() => () => warnings.set([]), []); // The next user of the tab must not see them.
  const dismiss = text => warnings.set(warnings.get().filter(each => each !== text));
  return html`
    <div class="notices" role="status">
      ${useValue(warnings).map(
        text => html`
        <div key=${text} class="failure"><span>${prose(text)}</span><${Button} kind="small" onClick=${() => dismiss(text)}>Dismiss<//></div>`,
      )}
      ${notice && html`<p><${Icon} name="check" />${notice.text}</p>`}
    </div>`;
}

// --- Stable lists ----------------------------------------------------------------------------------------------------

/**
 * Keeps the rows of a list in fixed positions, so that no button moves while the user is about to press it. Removed items keep their
 * slots and new items are appended, until the page is closed or `query` changes. Each of the `items` has an ID, and `items` is
 * undefined while loading. Only the items in `first` receive a new slot.
 * @returns {{id: string, item: object, isGone: boolean}[]}
 */
export function useStableSlots(items, query, first = items) {
  const slots = useMemo(() => new Map(), [query]);
  if (items) {
    for (const slot of slots.values()) slot.isGone = true;
    for (const item of first) if (!slots.has(item.id)) slots.set(item.id, { id: item.id });
    for (const item of items) if (slots.has(item.id)) Object.assign(slots.get(item.id), { item, isGone: false });
  }
  return [...slots.values()];
}

/**
 * Ignores the second click of a double click, which could hit a button that the first click has revealed. It also ignores the
 * repetitions of an Enter key that is held down.
 */
export function ignoreSecondClicks() {
  addEventListener(
    'keydown',
    event => event.repeat && event.key === 'Enter' && event.target.closest('button, a') && event.preventDefault(),
    true,
  );
  addEventListener(
    'click',
    event => {
      if (event.detail < 2 || !event.target.closest('button, a')) return;
      event.preventDefault();
      event.stopPropagation();
    },
    true,
  );
}

// --- Long lists ------------------------------------------------------------------------------------------------------

const MORE = 20;

/** Returns a function that tests whether a grant's fields contain all words of `text`. */
export function matcher(text) {
  const words = text.toLowerCase().split(/\s+/).filter(Boolean);
  const textOf = grant =>
    [grant.subject, grant.requester, grant.resource, grant.ticket, grant.justification, ...(grant.actions ?? [])]
      .join(' ')
      .toLowerCase();
  return grant => words.every(word => textOf(grant).includes(word));
}

/** A search field. `status` shows the number of matches. */
export const Search = ({ text, onText, status }) => html`
  <div class="search">
    <${Field} label="Search" type="search" placeholder="User, resource, action, reason, ticket" value=${text} onValue=${onText} />
    <p class="soft" role="status">${status}</p>
  </div>`;

/**
 * Returns the first items of a list, and a button that shows more. Use it if the rows are too varied for a LongList.
 * `what` is the singular noun for an item.
 * @returns {[object[], any]}
 */
export function useFirst(items, what) {
  const [n, setN] = useState(MORE);
  const left = items.length - n;
  const more =
    left > 0 &&
    html`
    <div class="buttons"><${Button} onClick=${() => setN(n + MORE)}>Show more of ${count(items.length, what)}<//></div>`;
  return [items.slice(0, n), more];
}

const STEP = 10; // The list is rendered again after this many rows have scrolled past.

/**
 * A virtual list that renders only the visible rows, so 10,000 rows cost as much as 50. `row(item, i)` renders a row with the height
 * --row-height. Screen readers receive the total. The row at index `kept` is always rendered, so that it can keep the focus.
 */
export function LongList({ items, row, label, kept }) {
  const list = useRef();
  const [{ first, last, height }, setRange] = useState({ first: 0, last: 4 * STEP, height: 0 });
  useLayoutEffect(() => {
    const updateRange = () => {
      const height = parseFloat(getComputedStyle(list.current).getPropertyValue('--row-height'));
      const top = Math.floor(-list.current.getBoundingClientRect().top / height / STEP) * STEP;
      const first = Math.max(0, top - STEP),
        last = top + Math.ceil(innerHeight / height) + 2 * STEP;
      setRange(before =>
        before.first === first && before.last === last && before.height === height ? before : { first, last, height },
      );
    };
    updateRange();
    addEventListener('scroll', updateRange, { passive: true });
    addEventListener('resize', updateRange);
    return () => {
      removeEventListener('scroll', updateRange);
      removeEventListener('resize', updateRange);
    };
  }, []);
  const drawn = new Set(
    [kept, ...Array.from({ length: Math.max(0, last - first) }, (_, i) => first + i)].filter(i => items[i]),
  );
  return html`
    <ul class="long-list" aria-label=${label} ref=${list} style=${{ height: `${items.length * height}px` }}>
      ${[...drawn]
        .sort((a, b) => a - b)
        .map(
          i => html`
        <li key=${items[i].id} aria-setsize=${items.length} aria-posinset=${i + 1} style=${{ top: `${i * height}px` }}>${row(items[i], i)}</li>`,
        )}
    </ul>`;
}
