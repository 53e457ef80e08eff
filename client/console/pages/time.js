// Times as the cluster counts them. A laptop's clock may be wrong, and a countdown by it would promise access that has ended:
// each answer of the cluster says what time it is there, and countdowns run by that.

import { observable, useValue } from './observable.js';

const SECOND = 1000, MINUTE = 60 * SECOND, HOUR = 60 * MINUTE, DAY = 24 * HOUR;

/** How far the cluster is ahead of this machine. The one thing that this file remembers. */
let aheadMs = 0;

/** From an answer: its time_ms. What arrives late seems to be behind, so the greatest difference of late is the truest. */
export function noteClusterTime(timeMs) {
  const difference = timeMs - Date.now();
  aheadMs = difference > aheadMs || aheadMs - difference > SECOND ? difference : aheadMs;
}

export const now = () => Date.now() + aheadMs;

export const pause = ms => new Promise(resolve => setTimeout(resolve, ms));

const second = observable(0);
setInterval(() => second.set(now()), SECOND);

/** Cluster time in a component, which is drawn again with every second. */
export function useNow() {
  useValue(second);
  return now();
}

const two = number => String(number).padStart(2, '0');

/** What is left, as a clock shows it: "1:04:09", "42:17", "0:08"; from a day on "3 d 4 h". */
export function countdown(ms) {
  const left = Math.max(0, Math.ceil(ms / SECOND)) * SECOND;
  if (left >= DAY) return duration(left);
  const hours = Math.floor(left / HOUR), minutes = Math.floor(left / MINUTE) % 60, seconds = left / SECOND % 60;
  return hours > 0 ? `${hours}:${two(minutes)}:${two(seconds)}` : `${minutes}:${two(seconds)}`;
}

/** The two greatest units: "1 h 30 min". */
export function duration(ms) {
  const units = [[DAY, 'd'], [HOUR, 'h'], [MINUTE, 'min'], [SECOND, 's']];
  const parts = [];
  for (const [size, name] of units) {
    const n = Math.floor(ms / size);
    ms -= n * size;
    if (n > 0) parts.push(`${n} ${name}`);
    if (parts.length === 2 || (parts.length === 1 && n === 0)) break;
  }
  return parts.join(' ') || `${Math.round(ms)} ms`;
}

/** "90m", "1h 30m", "2 hours": milliseconds, or 0 for what is no duration. */
export function parseDuration(text) {
  const units = { s: SECOND, m: MINUTE, h: HOUR, d: DAY };
  const part = /(\d+(?:\.\d+)?)\s*([smhd])[a-z]*\s*/gy;
  let ms = 0, end = 0;
  const whole = text.trim().toLowerCase();
  for (let match; end < whole.length && (match = part.exec(whole)); end = part.lastIndex) ms += Number(match[1]) * units[match[2]];
  return end === whole.length ? Math.round(ms) : 0;
}

const clock = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit' });
const day = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short' });
const dayAndYear = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short', year: 'numeric' });

/** "14:02", on another day "21 Dec, 14:02". */
export function moment(ms) {
  const then = new Date(ms), today = new Date(now());
  if (then.toDateString() === today.toDateString()) return clock.format(then);
  const form = then.getFullYear() === today.getFullYear() ? day : dayAndYear;
  return `${form.format(then)}, ${clock.format(then)}`;
}

/** "21 Dec 2027" */
export const date = ms => dayAndYear.format(new Date(ms));

/** "just now", "12 min ago", then the moment. */
export function ago(ms) {
  const past = now() - ms;
  if (past < MINUTE) return 'just now';
  return past < 2 * HOUR ? `${duration(Math.floor(past / MINUTE) * MINUTE)} ago` : moment(ms);
}
