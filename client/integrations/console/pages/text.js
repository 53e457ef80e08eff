// Displays untrusted text safely.
//
// Preact escapes all markup. Invisible characters can still reverse a sentence or make two names look alike, so they are shown as
// code points, such as <U+202E>, as in the `lapse` command. The ranges are those of base/text.c, which
// tests/integrations/console/check_pages.py verifies.

import { html } from './preact.js';

const HIDDEN = [
  [0x0000, 0x001f],
  [0x007f, 0x009f],
  [0x00ad, 0x00ad],
  [0x034f, 0x034f],
  [0x061c, 0x061c],
  [0x115f, 0x1160],
  [0x17b4, 0x17b5],
  [0x180b, 0x180f],
  [0x200b, 0x200f],
  [0x2028, 0x202e],
  [0x2060, 0x206f],
  [0x3164, 0x3164],
  [0xfe00, 0xfe0d],
  [0xfeff, 0xfeff],
  [0xffa0, 0xffa0],
  [0xfff0, 0xfffb],
  [0x1bca0, 0x1bca3],
  [0x1d173, 0x1d17a],
  [0xe0000, 0xe0fff],
];

const escape = code => `\\u{${code.toString(16)}}`;
/** Matches the invisible characters, except for newlines and tabs. */
const hidden = new RegExp(
  `(?![\\n\\t])[${HIDDEN.map(([first, last]) => `${escape(first)}-${escape(last)}`).join('')}]`,
  'gu',
);

const number = character => `<U+${character.codePointAt(0).toString(16).toUpperCase().padStart(4, '0')}>`;

/** Returns a plain string with invisible characters escaped, for titles, labels and options. */
export function plain(text) {
  return String(text ?? '').replace(hidden, number);
}

/** Returns markup that highlights invisible characters, and isolates right-to-left text from its surroundings. */
export function shown(text) {
  const whole = String(text ?? '');
  const parts = whole.split(hidden);
  if (parts.length === 1) return html`<bdi>${whole}</bdi>`;
  const marks = whole.match(hidden).map(mark => html`<span class="hidden-character">${number(mark)}</span>`);
  return html`<bdi>${parts.map((part, i) => [part, marks[i]])}</bdi>`;
}

/** Renders a message, with the parts between backticks as code. */
export function prose(message) {
  return plain(message)
    .split('`')
    .map((part, i) => (i % 2 === 1 ? html`<code>${part}</code>` : part));
}

/** Renders a principal without its "user:" prefix. */
export function person(name) {
  return shown(String(name ?? '').replace(/^user:/, ''));
}

/** Like person, but returns a plain string. */
export const plainPerson = name => plain(name).replace(/^user:/, '');

export const people = names => names.map((name, i) => [i > 0 && ', ', person(name)]);

/** "1 session", "2 sessions". */
export function count(n, one, many = `${one}s`) {
  return `${n.toLocaleString('en')} ${n === 1 ? one : many}`;
}

const NUMBERS = ['none', 'one', 'two', 'three', 'four', 'five'];

/** Describes the approvals that a step needs: "two of lead*, dba*" or "one approver". Empty `approvers` means any approver. */
export function deciders(n, approvers = []) {
  const number = NUMBERS[n] ?? n;
  if (approvers.length === 0) return `${number} ${n === 1 ? 'approver' : 'approvers'}`;
  return html`${number} of ${people(approvers)}`;
}

/** "a", "a and b", "a, b and c". */
export function list(words, last = 'and') {
  return words.length < 2 ? words.join('') : `${words.slice(0, -1).join(', ')} ${last} ${words.at(-1)}`;
}
