// Cluster time. The local clock may be wrong, and a countdown by it could show access that has already expired. Countdowns therefore
// use the time in the cluster's responses.

import { observable, useValue } from './observable.js';

const SECOND = 1000,
  MINUTE = 60 * SECOND,
  HOUR = 60 * MINUTE,
  DAY = 24 * HOUR;

/** How far cluster time is ahead of the local clock. */
let aheadMs = 0;

/** Updates the offset from a response's time_ms. A delayed response understates the offset, so the largest recent value is used. */
export function updateClusterTime(timeMs) {
  const difference = timeMs - Date.now();
  aheadMs = difference > aheadMs || aheadMs - difference > SECOND ? difference : aheadMs;
}

export const now = () => Date.now() + aheadMs;

export const pause = ms => new Promise(resolve => setTimeout(resolve, ms));

const second = observable(0);
setInterval(() => second.set(now()), SECOND);

/** Returns the cluster time, and renders the component again every second. */
export function useNow() {
  useValue(second);
  return now();
}

const two = number => String(number).padStart(2, '0');

/** Formats a remaining time as "1:04:09", "42:17" or "0:08", or as "3 d 4 h" if it is a day or longer. */
export function countdown(ms) {
  const left = Math.max(0, Math.ceil(ms / SECOND)) * SECOND;
  if (left >= DAY) return duration(left);
  const hours = Math.floor(left / HOUR),
    minutes = Math.floor(left / MINUTE) % 60,
    seconds = (left / SECOND) % 60;
  return hours > 0 ? `${hours}:${two(minutes)}:${two(seconds)}` : `${minutes}:${two(seconds)}`;
}

/** Formats a duration with its two largest units: "1 h 30 min". */
export function duration(ms) {
  const units = [
    [DAY, 'd'],
    [HOUR, 'h'],
    [MINUTE, 'min'],
    [SECOND, 's'],
  ];
  const parts = [];
  for (const [size, name] of units) {
    const n = Math.floor(ms / size);
    ms -= n * size;
    if (n > 0) parts.push(`${n} ${name}`);
    if (parts.length === 2 || (parts.length === 1 && n === 0)) break;
  }
  return parts.join(' ') || `${Math.round(ms)} ms`;
}

/** Returns the duration of a grant, which an approver may have shortened. A request can have a deadline instead of a duration. */
export const durationMsOf = grant =>
  grant.approved_duration_ms ??
  grant.duration_ms ??
  grant.deadline_ms - Math.max(grant.not_before_ms ?? 0, grant.requested_ms);

const UNITS = new Map(
  [
    [1, 'ms'],
    [SECOND, 's sec secs second seconds'],
    [MINUTE, 'm min mins minute minutes'],
    [HOUR, 'h hr hrs hour hours'],
    [DAY, 'd day days'],
    [7 * DAY, 'w week weeks'],
  ].flatMap(([ms, names]) => names.split(' ').map(name => [name, ms])),
);

/** Parses "90m", "1h 30m" or "2 hours" to milliseconds. Returns 0 for an invalid duration or an unknown unit. */
export function parseDuration(text) {
  const part = /(\d+(?:\.\d+)?)\s*([a-z]+)\s*/gy;
  let ms = 0,
    end = 0;
  const whole = text.trim().toLowerCase();
  for (let match; end < whole.length && (match = part.exec(whole)); end = part.lastIndex)
    ms += Number(match[1]) * UNITS.get(match[2]);
  return (end === whole.length && Math.round(ms)) || 0;
}

const clock = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit' });
const day = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short' });
const dayAndYear = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short', year: 'numeric' });

/** Formats a time as "14:02", or as "21 Dec, 14:02" if it is on another day. */
export function moment(ms) {
  const then = new Date(ms),
    today = new Date(now());
  if (then.toDateString() === today.toDateString()) return clock.format(then);
  const form = then.getFullYear() === today.getFullYear() ? day : dayAndYear;
  return `${form.format(then)}, ${clock.format(then)}`;
}

/** "21 Dec 2027" */
export const date = ms => dayAndYear.format(new Date(ms));

/** Formats a past time as "just now" or "12 min ago", or as a clock time after two hours. */
export function ago(ms) {
  const past = now() - ms;
  if (past < MINUTE) return 'just now';
  return past < 2 * HOUR ? `${duration(Math.floor(past / MINUTE) * MINUTE)} ago` : moment(ms);
}
