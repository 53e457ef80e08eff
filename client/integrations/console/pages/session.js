// The user's identity, and the state of the user's authentication with the console and the cluster.
//
//   #login=CODE --> POST /console/session --> token --> the Lapse-Token header of every request
//
//              a user is logged in                         the cluster returns "unauthenticated"
//   STARTING ---------------------------------> IN --------------------------------------> IN, with `problem`
//       |                                        |        <--------------------------------------
//       | no user is logged in                   | the console rejects the session         the user logs in again
//       '--------------> OUT <-------------------'
//
// A local console stores the token in the tab's sessionStorage, and not in a cookie, because all ports of a host share their cookies.
// A shared company console has its own host name, and uses an HttpOnly cookie instead of a token. There, a user in state OUT can
// log in:
//
//   POST /console/login --> the identity provider's login page --> /?code=...&state=... --> POST /console/session --> IN

import { observable } from './observable.js';
import { updateClusterTime, pause } from './time.js';

export const STARTING = 'starting',
  IN = 'in',
  OUT = 'out';
const KEY = 'lapse-token',
  INFO = 'lapse-info',
  PLACE = 'lapse-place',
  DRAFT = 'lapse-draft-2',
  LOCKED_OUT = 'locked_out';
const OTHER_TABS_MS = 250,
  RETRY_MS = 2000,
  INFO_EACH_MS = 60_000;
const UNCONFIRMED_LOGOUT =
  'The cluster has not confirmed the logout, so your database passwords and connections may still work. ' +
  'If this message remains, log in and finish your grants.';

export const state = observable(STARTING);
/** In state OUT: whether this console offers a login, and the error of the last attempt. */
export const entry = observable({ canLogIn: false, error: null });
/** The user's identity from GET /console/info. The previous value is kept during an outage and across a page reload. */
export const info = observable(JSON.parse(sessionStorage.getItem(INFO)));
/** The reason why the cluster rejects the user or does not respond, as {code, message}; null if there is no problem. */
export const problem = observable(null);

let token = sessionStorage.getItem(KEY);
const tabs = new BroadcastChannel(KEY); // Messages: {wanted} requests a token, {token} provides it, and {isOther} reports a login or logout.
let hasRequestedToken = false; // Whether a token was already requested from the other tabs.

/** An error from the console or the cluster. */
export class CallError extends Error {
  constructor(code, message) {
    super(message);
    this.code = code;
  }
}

/** Returns the CallError of a failed response. */
export async function errorOf(response) {
  const { code, message } = await response.json().catch(() => ({}));
  return new CallError(code ?? 'unknown', message ?? `the console responded with status ${response.status}`);
}

/** Calls fetch() with the user's credentials. */
export async function authenticatedFetch(path, options = {}, isFirst = true) {
  const response = await fetch(path, {
    ...options,
    headers: { ...options.headers, ...(token && { 'Lapse-Token': token }) },
  });
  const wanted = response.status === 401 && response.headers.get('WWW-Authenticate');
  if (!wanted) return response;
  if (wanted === 'Login' && state.get() === IN && isFirst) {
    // Another tab may have just logged in and changed the cookie.
    await pause(OTHER_TABS_MS);
    return authenticatedFetch(path, options, false);
  }
  forget(wanted === 'Login');
  throw new CallError(LOCKED_OUT, 'your console session has ended; log in again');
}

function forget(canLogIn) {
  const draft = sessionStorage.getItem(DRAFT);
  token = null;
  sessionStorage.clear();
  if (draft) sessionStorage.setItem(DRAFT, draft);
  entry.set({ ...entry.get(), canLogIn });
  state.set(hasRequestedToken || canLogIn ? OUT : STARTING);
}

// --- Logging in ------------------------------------------------------------------------------------------------------

/** Returns the one-time login parameters from the URL, and removes them from the address bar and the history. */
function takeFromAddress() {
  const code = new URLSearchParams(location.hash.slice(1)).get('login');
  const query = Object.fromEntries(new URLSearchParams(location.search));
  if (code === null && !query.state) return null;
  history.replaceState(null, '', `/${sessionStorage.getItem(PLACE) ?? ''}`);
  dispatchEvent(new Event('hashchange'));
  return code !== null ? { login: code } : query;
}

// A login link that is opened in an existing tab changes only the fragment, which does not load the page again.
addEventListener('hashchange', () => location.hash.startsWith('#login=') && location.reload());

/** Returns the fetch() options that post a message as JSON. */
export const posted = message => ({
  method: 'POST',
  headers: { 'Content-Type': 'application/json' },
  body: JSON.stringify(message),
});

/** Exchanges a local login code for a token, or the identity provider's code for a cookie. */
async function exchange(proof) {
  const refused = error => entry.set({ ...entry.get(), error });
  if (proof.error) return refused(new CallError(proof.error, proof.error_description ?? proof.error));
  const response = await fetch('/console/session', posted(proof));
  if (response.ok) {
    token = (await response.json()).token ?? token;
    tabs.postMessage({ isOther: true });
  } else if (!proof.login) {
    // A local console ignores a rejected login code, because a reopened page has a code that was already used.
    refused(await errorOf(response));
  }
}

/** Requests the token from the console's other tabs. A tab that an external link opens has no token. */
function requestTokenFromTabs() {
  return new Promise(resolve => {
    tabs.addEventListener('message', ({ data }) => data.token && resolve(data.token));
    tabs.postMessage({ wanted: true });
    setTimeout(resolve, OTHER_TABS_MS, null);
  });
}

tabs.addEventListener('message', ({ data }) => {
  if (data.wanted && token) tabs.postMessage({ token });
  if (data.isOther && state.get() === OUT) location.reload();
  else if (data.isOther) refreshInfo();
});

export async function begin() {
  const proof = takeFromAddress();
  if (proof) await exchange(proof);
  else if (info.get() && !sessionStorage.getItem(DRAFT)) state.set(IN); // Show a reloaded page immediately, unless it has a draft that may belong to another user.
  await refreshInfo();
  if (state.get() === STARTING) {
    token = await requestTokenFromTabs();
    hasRequestedToken = true;
    await refreshInfo();
    if (state.get() === STARTING) state.set(OUT);
  }
  hasRequestedToken = true;
  setInterval(() => document.visibilityState === 'visible' && state.get() === IN && refreshInfo(), INFO_EACH_MS);
}

/** Returns whether the user has meanwhile logged in in another tab. */
const isIn = async () => {
  const response = await fetch('/console/info');
  return response.ok && !(await response.json()).problem;
};

/** Redirects to the identity provider's login page, which later returns to the current page. */
export async function logIn() {
  if (await isIn()) return location.reload();
  const response = await fetch('/console/login', posted({}));
  if (!response.ok) throw await errorOf(response);
  sessionStorage.setItem(PLACE, location.hash);
  location.assign((await response.json()).url);
}

/** Logs out. If the cluster does not confirm that the login's sessions are terminated, the login page shows a warning. */
export async function logOut() {
  // Set the warning first, because the login page can appear before the response, and a restarted console has lost the login.
  entry.set({ ...entry.get(), error: new CallError('unknown', UNCONFIRMED_LOGOUT) });
  const response = await authenticatedFetch('/console/logout', posted({}));
  if (!response.ok) throw await errorOf(response);
  const { warning } = await response.json();
  entry.set({ ...entry.get(), error: warning ? new CallError('unknown', warning) : null });
  tabs.postMessage({ isOther: true });
  keepDraft(null);
  forget(true);
}

// --- Drafts ----------------------------------------------------------------------------------------------------------

/** Saves the user's form input in this tab, so that it survives an expired login. Pass null to discard it. */
export function keepDraft(typed) {
  if (typed === null) sessionStorage.removeItem(DRAFT);
  else sessionStorage.setItem(DRAFT, JSON.stringify({ person: info.get().name, place: location.hash, typed }));
}

/** Returns the user's saved form input for the current page, or null. */
export function findDraft() {
  const kept = JSON.parse(sessionStorage.getItem(DRAFT));
  return kept?.person === info.get().name && kept.place === location.hash ? kept.typed : null;
}

// --- The user's identity ---------------------------------------------------------------------------------------------

/** Reloads the user's identity. The previous values are kept while the cluster cannot provide them. */
export async function refreshInfo() {
  const response = await authenticatedFetch('/console/info')
    .then(it => it.json())
    .catch(() => null);
  // The console also serves this path for a login that has ended. Such a response must not replace the login page.
  if (response === null || state.get() === OUT) return;
  if (token) sessionStorage.setItem(KEY, token);
  state.set(IN);
  if (response.time_ms) updateClusterTime(response.time_ms);
  info.set({ ...info.get(), problem: undefined, ...response });
  sessionStorage.setItem(INFO, JSON.stringify(info.get()));
  const drafted = JSON.parse(sessionStorage.getItem(DRAFT));
  if (drafted && response.name && response.name !== drafted.person) keepDraft(null); // The draft belongs to another user.
  if (response.problem) waitForLogin(response.problem);
  else problem.set(null);
}

let waiting = null;

/** Resolves when the cluster accepts the user again, for example after `lapse login` in a terminal. Rejected calls wait for this. */
export function waitForLogin(refusal) {
  if (problem.get()?.message !== refusal.message) problem.set({ code: refusal.code, message: refusal.message });
  waiting ??= (async () => {
    while (problem.get() !== null && state.get() === IN) {
      await pause(RETRY_MS);
      await refreshInfo();
    }
    waiting = null;
  })();
  return waiting;
}

/** Returns whether the cluster rejects every call of the user, because the user is locked or has no role. */
export const isRefused = () => problem.get()?.code === 'permission_denied';

/** Returns whether the user has one of the roles, directly or through a group of the login. */
export const hasRole = (me, ...roles) => roles.some(role => me?.roles?.includes(role));
