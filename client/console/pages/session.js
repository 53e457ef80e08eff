// Who is in front of this page, and whether the console and the cluster still know them.
//
//   #login=CODE --> POST /console/session --> token --> header Lapse-Token of all that is asked for
//
//              somebody is logged in                       the cluster: unauthenticated
//   STARTING ---------------------------------> IN --------------------------------------> IN, with `problem`
//       |                                        |        <--------------------------------------
//       | nobody                                 | the console doesn't know us any more    logged in again
//       '--------------> OUT <-------------------'
//
// On one's own machine the token lives in this tab's sessionStorage: all ports of a host share their cookies, so it is no cookie.
// A company's console has a host of its own, and a cookie that scripts don't see. Then there is no token, and who is OUT can
// log in:
//
//   POST /console/login --> the company's login page --> /?code=...&state=... --> POST /console/session --> IN

import { observable } from './observable.js';
import { noteClusterTime, pause } from './time.js';

export const STARTING = 'starting', IN = 'in', OUT = 'out';
const KEY = 'lapse-token', INFO = 'lapse-info', PLACE = 'lapse-place', DRAFT = 'lapse-draft', LOCKED_OUT = 'locked_out';
const OTHER_TABS_MS = 250, ASK_AGAIN_MS = 2000, INFO_EACH_MS = 60_000;

export const state = observable(STARTING);
/** OUT: whether one can log in here, and why that has failed. */
export const entry = observable({ canLogIn: false, error: null });
/** GET /console/info: who one is. Kept from before while the cluster can't say it, and until a page that is loaded again has asked. */
export const info = observable(JSON.parse(sessionStorage.getItem(INFO)));
/** Why the cluster doesn't know us now, or doesn't answer, as {code, message}; null: it does. */
export const problem = observable(null);

let token = sessionStorage.getItem(KEY);
const tabs = new BroadcastChannel(KEY); // {wanted}: a token; {token}; {isOther}: somebody has logged in or out in this browser
let othersAsked = false; // the other tabs, for a token

/** What is wrong, as the console and the cluster say it. */
export class CallError extends Error {
  constructor(code, message) {
    super(message);
    this.code = code;
  }
}

/** The error in an answer. */
export async function errorOf(answer) {
  const { code, message } = await answer.json().catch(() => ({}));
  return new CallError(code ?? 'unknown', message ?? `the console answered with status ${answer.status}`);
}

/** fetch() as whoever is in front of this page. */
export async function ask(path, options = {}, isFirst = true) {
  const answer = await fetch(path, { ...options, headers: { ...options.headers, ...(token && { 'Lapse-Token': token }) } });
  const wanted = answer.status === 401 && answer.headers.get('WWW-Authenticate');
  if (!wanted) return answer;
  if (wanted === 'Login' && state.get() === IN && isFirst) { // another tab may have just logged in, and changed the cookie
    await pause(OTHER_TABS_MS);
    return ask(path, options, false);
  }
  forget(wanted === 'Login');
  throw new CallError(LOCKED_OUT, 'the console doesn\'t know you any more');
}

function forget(canLogIn) {
  const draft = sessionStorage.getItem(DRAFT);
  token = null;
  sessionStorage.clear();
  if (draft) sessionStorage.setItem(DRAFT, draft);
  entry.set({ ...entry.get(), canLogIn });
  state.set(othersAsked || canLogIn ? OUT : STARTING);
}

// ---- Getting in

/** Of what is good for once nothing must stay in the address, nor in the history. */
function takeFromAddress() {
  const code = new URLSearchParams(location.hash.slice(1)).get('login');
  const query = Object.fromEntries(new URLSearchParams(location.search));
  if (code === null && !query.state) return null;
  history.replaceState(null, '', `/${sessionStorage.getItem(PLACE) ?? ''}`);
  dispatchEvent(new Event('hashchange'));
  return code !== null ? { login: code } : query;
}

const posted = message => ({ method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(message) });

/** A code on one's own machine gives a token; what the company's login page gave, a cookie. */
async function exchange(proof) {
  const refused = error => entry.set({ ...entry.get(), error });
  if (proof.error) return refused(new CallError(proof.error, proof.error_description ?? proof.error));
  const answer = await fetch('/console/session', posted(proof));
  if (answer.ok) {
    token = (await answer.json()).token ?? token;
    tabs.postMessage({ isOther: true });
  } else if (!proof.login) {
    refused(await errorOf(answer)); // a page that was kept and opened again comes with a code that was used
  }
}

/** A link from elsewhere opens a tab without a token; another tab of this console may have one. */
function askOtherTabs() {
  return new Promise(resolve => {
    tabs.addEventListener('message', ({ data }) => data.token && resolve(data.token));
    tabs.postMessage({ wanted: true });
    setTimeout(resolve, OTHER_TABS_MS, null);
  });
}

tabs.addEventListener('message', ({ data }) => {
  if (data.wanted && token) tabs.postMessage({ token });
  if (data.isOther && state.get() === OUT) location.reload();
  else if (data.isOther) learn();
});

export async function begin() {
  const proof = takeFromAddress();
  if (proof) await exchange(proof);
  else if (info.get() && !sessionStorage.getItem(DRAFT)) state.set(IN); // loaded again: at once, unless a draft must not be another's
  await learn();
  if (state.get() === STARTING) {
    token = await askOtherTabs();
    othersAsked = true;
    await learn();
    if (state.get() === STARTING) state.set(OUT);
  }
  othersAsked = true;
  setInterval(() => document.visibilityState === 'visible' && state.get() === IN && learn(), INFO_EACH_MS);
}

/** Whether this browser has been logged in meanwhile, in another tab. */
const isIn = async () => {
  const answer = await fetch('/console/info');
  return answer.ok && !(await answer.json()).problem;
};

/** At the company's login page; it sends the browser back to where it is now. */
export async function logIn() {
  if (await isIn()) return location.reload();
  const answer = await fetch('/console/login', posted({}));
  if (!answer.ok) throw await errorOf(answer);
  sessionStorage.setItem(PLACE, location.hash);
  location.assign((await answer.json()).url);
}

export async function logOut() {
  await ask('/console/logout', posted({}));
  tabs.postMessage({ isOther: true });
  keepDraft(null);
  forget(true);
}

// ---- What was typed

/** Keeps in this tab what this person is typing, also while their login has ended; null: they have sent it, or given it up. */
export function keepDraft(typed) {
  if (typed === null) sessionStorage.removeItem(DRAFT);
  else sessionStorage.setItem(DRAFT, JSON.stringify({ person: info.get().name, place: location.hash, typed }));
}

/** What this person had typed at this address, if it was kept. */
export function findDraft() {
  const kept = JSON.parse(sessionStorage.getItem(DRAFT));
  return kept?.person === info.get().name && kept.place === location.hash ? kept.typed : null;
}

// ---- Who one is

/** Asks who we are. While the cluster can't say it, what was known stays. */
export async function learn() {
  const answer = await ask('/console/info').then(it => it.json()).catch(() => null);
  if (answer === null) return;
  if (token) sessionStorage.setItem(KEY, token);
  state.set(IN);
  if (answer.time_ms) noteClusterTime(answer.time_ms);
  info.set({ ...info.get(), problem: undefined, ...answer });
  sessionStorage.setItem(INFO, JSON.stringify(info.get()));
  const drafted = JSON.parse(sessionStorage.getItem(DRAFT));
  if (drafted && answer.name && answer.name !== drafted.person) keepDraft(null); // somebody else's
  if (answer.problem) knownAgain(answer.problem);
  else problem.set(null);
}

let waiting = null;

/** Resolves when the cluster knows us again: somebody has typed `lapse login` elsewhere. All that was refused waits for this. */
export function knownAgain(refusal) {
  if (problem.get()?.message !== refusal.message) problem.set({ code: refusal.code, message: refusal.message });
  waiting ??= (async () => {
    while (problem.get() !== null && state.get() === IN) {
      await pause(ASK_AGAIN_MS);
      await learn();
    }
    waiting = null;
  })();
  return waiting;
}

/** By groups of the login, too, where there is one. */
export const hasRole = (me, ...roles) => roles.some(role => me?.roles?.includes(role));
