// The console's entry point: renders the navigation and the current page.
//
//   text, time, observable                  basic utilities
//   session --> api --> live --> data       the user's identity; calls; the event stream; live data for pages
//   outage                                  detects that the cluster is unavailable
//   ui, route, policy, unusual              components; routing; policy predictions; unusual requests
//   my_access, request, ...                 one page each

import { html, render, useEffect, useErrorBoundary, useLayoutEffect, useState } from './preact.js';
import { outage } from './api.js';
import { useQuery } from './data.js';
import * as live from './live.js';
import { useValue } from './observable.js';
import { Outage, begin as watchForOutages } from './outage.js';
import { ROLES } from './policy.js';
import { land, link, route } from './route.js';
import * as session from './session.js';
import { list, person, plain, prose } from './text.js';
import { Button, Command, Failure, Icon, Loading, Notices, PageHead, ignoreSecondClicks, useAction } from './ui.js';
import { Agents, useAgentCount } from './agents.js';
import { Cluster } from './cluster.js';
import { Denials } from './denials.js';
import { LAST_DAY, Probes } from './probes.js';
import { Evidence } from './evidence.js';
import { Exposures, useExposureCount } from './exposures.js';
import { GrantDialog } from './grant_dialogs.js';
import { useHoldCount } from './holds.js';
import { MyAccess } from './my_access.js';
import { Queue } from './queue.js';
import { Request } from './request.js';
import { Revoke } from './revoke.js';
import { Standing } from './standing.js';
import { OneRequest, WithWaiting, useWaiting } from './waiting.js';

/** `roles` lists the roles that see a page in the navigation. Other users can still open it, and the cluster checks their permissions. */
const PAGES = [
  { path: '', name: 'My access', short: 'Access', icon: 'access', page: MyAccess },
  { path: 'agents', name: 'AI agents', short: 'Agents', icon: 'agents', page: Agents, roles: ['operator', 'auditor'] },
  { path: 'waiting', name: 'Waiting for me', short: 'Waiting', icon: 'waiting', page: Queue, roles: ['approver'] },
  { path: 'revoke', name: 'Revoke', icon: 'revoke', page: Revoke, roles: ['operator', 'approver'] },
  {
    path: 'exposures',
    name: 'Exposures',
    short: 'Open',
    icon: 'exposures',
    page: Exposures,
    roles: ['operator', 'auditor'],
  },
  { path: 'denials', name: 'Denials', icon: 'denials', page: Denials, roles: ['operator', 'auditor'] },
  { path: 'cluster', name: 'Cluster', icon: 'cluster', page: Cluster, roles: ['operator', 'auditor'] },
  { path: 'probes', name: 'Probes', icon: 'probes', page: Probes, roles: ['operator', 'auditor', 'approver'] },
  {
    path: 'standing',
    name: 'Standing access',
    short: 'Standing',
    icon: 'standing',
    page: Standing,
    roles: ['operator', 'auditor'],
  },
  { path: 'evidence', name: 'Evidence', icon: 'evidence', page: Evidence, roles: ['operator', 'auditor'] },
];
/** The routes that are useless without one of these roles, because the cluster would reject their forms. */
const REQUIRED_ROLES = new Map([
  ['waiting/', ['approver']],
  ['revoke/', ['operator', 'approver']],
  ['revoke/lock', ['operator']],
  ['revoke/offboard', ['operator']],
]);
/** The pages of optional features. `method` returns a feature's entries in `list`, and the event `after` announces a new entry. */
const FEATURES = {
  agents: { method: 'Tasks/List', list: 'tasks', after: 'EVENT_TASK_STARTED' },
  probes: { method: 'Audit/Query', message: LAST_DAY, list: 'records', after: 'EVENT_PROBE_RESULT' },
  standing: { method: 'Standing/ListScans', list: 'scans', after: 'EVENT_STANDING_SCANNED' },
};
/** Shows an existing request if the path has an ID, and otherwise the form for a new request. */
const AnyRequest = ({ path, query }) =>
  path[1] ? html`<${OneRequest} id=${path[1]} />` : html`<${Request} key=${String(query)} query=${query} />`;

function App() {
  const state = useValue(session.state),
    me = useValue(session.info),
    problem = useValue(session.problem);
  if (state === session.OUT) return html`<${LockedOut} />`;
  if (me && session.isRefused()) return html`<${Refused} me=${me} message=${problem.message} />`;
  if (state === session.STARTING || !me) return html`<${Starting} />`;
  return me.name ? html`<${Frame} key=${me.name} me=${me} />` : html`<${UnknownUser} me=${me} />`;
}

const Brand = ({ profile = '' }) =>
  html`<p class="brand"><img src="icon.svg" alt="" width="24" height="24" /><b>Lapse</b><span>${plain(profile)}</span></p>`;

/** The empty frame. index.html has the same markup, so that it appears before the scripts have loaded. */
const Starting = () => html`<header class="side"><${Brand} /></header><main><${Loading} /></main>`;

function Frame({ me }) {
  const { path, query, isBare } = useValue(route);
  const isLanding = isBare && session.hasRole(me, 'approver');
  const roles = REQUIRED_ROLES.get(`${path[0]}/${path[1] ?? ''}`);
  const Page = isLanding
    ? Landing
    : path[0] === 'request'
      ? AnyRequest
      : (PAGES.find(page => page.path === path[0])?.page ?? MyAccess);
  return html`
    <${WithWaiting} me=${me}>
      <${Side} me=${me} at=${isLanding ? null : path[0]} />
      <main><${ProblemBanner} /><${Outage} /><${ErrorBoundary} key=${path[0]}>
        ${roles && !session.hasRole(me, ...roles) ? html`<${MissingRole} roles=${roles} />` : html`<${Page} path=${path} query=${query} />`}
      <//></main>
      <${GrantDialog} />
      <${Notices} />
    <//>`;
}

const MissingRole = ({ roles }) => html`
  <${PageHead} title="This page is not available" lead="It requires the role ${list(roles, 'or')}, which you do not have." />`;

/** Sends an approver to the approval queue if it has entries, or if the approver may not request access. */
function Landing() {
  const { waiting, reviews, error } = useWaiting();
  const hasWork = waiting?.length > 0 || reviews?.length > 0 || !session.hasRole(session.info.get(), 'requester');
  const isKnown = Boolean(hasWork || error || (waiting && reviews));
  useLayoutEffect(() => {
    if (isKnown) land(hasWork ? 'waiting' : '');
  }, [isKnown]);
  return html`<${Loading} />`;
}

function toContent(event) {
  event.preventDefault();
  document.querySelector('h1').focus();
}

/**
 * Returns whether the user's roles put the page in the navigation. The page of an optional feature appears only if the cluster uses
 * the feature, or if the query for its first entry has failed or is inconclusive.
 */
function useIsListed(me, page) {
  const feature = FEATURES[page.path],
    hasRole = !page.roles || session.hasRole(me, ...page.roles);
  const [isUsed, setUsed] = useState(!feature);
  const { response, error } = useQuery(
    hasRole && !isUsed ? feature.method : null,
    { ...feature?.message, page_size: 1 },
    { after: [feature?.after] },
  );
  useEffect(() => {
    if (response?.[feature.list]?.length > 0 || response?.next_page_token) setUsed(true);
  }, [response]);
  return hasRole && (isUsed || Boolean(error));
}

function Side({ me, at }) {
  const { waiting = [], reviews = [] } = useWaiting();
  const counts = {
    waiting: waiting.length + reviews.length,
    revoke: useHoldCount(me),
    agents: useAgentCount(me),
    exposures: useExposureCount(me),
  };
  useEffect(
    () =>
      live.listen(({ event }) => {
        if (event?.grant?.subject === me.name && event.grant.resource.startsWith(ROLES)) session.refreshInfo(); // One of the user's roles was granted or has ended.
      }),
    [me.name],
  );
  // PAGES is constant, so every rendering calls the same hooks in the same order.
  const pages = PAGES.filter(
    page => useIsListed(me, page) || (page.path in FEATURES && (counts[page.path] > 0 || at === page.path)),
  );
  return html`
    <header class="side">
      <a class="skip" href="#" onClick=${toContent}>Skip to content</a>
      <${Brand} profile=${me.profile} />
      <nav aria-label="Pages"><ul>${pages.map(
        page => html`
        <li key=${page.path}>
          <a href=${link(page.path)} aria-current=${page.path === at ? 'page' : undefined}>
            <${Icon} name=${page.icon} /><span class="wide">${page.name}</span><span class="narrow">${page.short ?? page.name}</span>
            ${counts[page.path] > 0 && html`<span class="count">${counts[page.path].toLocaleString('en')}</span>`}
          </a>
        </li>`,
      )}</ul></nav>
      <${Me} me=${me} />
    </header>`;
}

function Me({ me }) {
  const connected = useValue(live.connected),
    isOut = useValue(outage);
  const logOut = useAction(session.logOut);
  return html`
    <div class="me">
      <b>${person(me.name)}</b><span class="wide">${me.roles.length > 0 ? me.roles.join(', ') : 'no role'}</span>
      <span class="live ${connected && !isOut ? '' : 'off'}" role="status">${isOut ? 'Not live' : connected ? 'Live' : 'Connecting …'}</span>
      ${me.can_log_out && html`<${Button} kind="quiet small" busy=${logOut.busy} onClick=${logOut.run}>Log out<//>`}
      <${Failure} error=${logOut.error} />
    </div>`;
}

/** An error boundary: the navigation keeps working when a page fails. */
function ErrorBoundary({ children }) {
  const [error, again] = useErrorBoundary();
  if (!error) return children;
  return html`
    <div class="empty"><h2>This page could not be displayed</h2><p>${plain(error.message)}</p><${Button} onClick=${again}>Retry<//></div>`;
}

// --- Login and authentication problems -------------------------------------------------------------------------------

/** Shows a message, and the command that it mentions with a Copy button. */
function Advice({ message }) {
  const command = message.match(/`([^`]+)`/)?.[1];
  return html`<p>${prose(message[0].toUpperCase() + message.slice(1))}.</p>${command && html`<${Command} text=${command} />`}`;
}

/** Shows an authentication or connection problem. Form input is kept, and rejected calls are retried when the problem is resolved. */
function ProblemBanner() {
  const problem = useValue(session.problem),
    isOut = useValue(outage);
  return problem && !isOut && html`<div class="banner" role="alert"><${Advice} message=${problem.message} /></div>`;
}

const Standalone = ({ title, children }) => html`
  <main class="alone"><img src="icon.svg" alt="" width="40" height="40" /><h1>${title}</h1>${children}</main>`;

function LockedOut() {
  const { canLogIn, error } = useValue(session.entry);
  if (canLogIn) return html`<${LogIn} before=${error} />`;
  return html`
    <${Standalone} title="Open the console from a terminal">
      <p>You are not logged in. Run this command to open the console with your identity:</p><${Command} text="lapse console" />
    <//>`;
}

function LogIn({ before }) {
  const { run, busy, error } = useAction(session.logIn);
  return html`
    <${Standalone} title="Lapse">
      <p>Temporary access that expires automatically.</p>
      <${Failure} error=${error ?? before} />
      <div class="buttons"><${Button} kind="primary" busy=${busy} onClick=${run}>Log in<//></div>
    <//>`;
}

/** Replaces all pages while the cluster rejects the user's calls. The pages load their data again when they return. */
function Refused({ me, message }) {
  const logOut = useAction(session.logOut);
  const isLocked = / is locked/.test(message);
  return html`
    <${Standalone} title=${isLocked ? 'Your access is locked' : 'You cannot use Lapse at the moment'}>
      <p role="alert">${prose(message)}.</p>
      <p class="soft">${isLocked && 'Your grants allow no access until the lock is lifted. '}This page updates automatically.</p>
      ${me.can_log_out && html`<div class="buttons"><${Button} busy=${logOut.busy} onClick=${logOut.run}>Log out<//></div>`}
      <${Failure} error=${logOut.error} />
    <//>`;
}

const UnknownUser = ({ me }) => html`
  <${Standalone} title="The cluster could not identify you">
    ${me.problem && html`<${Advice} message=${me.problem.message} />`}<p class="soft">This page retries automatically.</p>
    <${Outage} />
  <//>`;

ignoreSecondClicks();
document.body.replaceChildren();
render(html`<${App} />`, document.body);
session.begin().then(live.begin);
watchForOutages();
