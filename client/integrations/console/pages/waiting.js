// Loads an approver's pending requests, and shows the details of one request. The details appear next to the queue (queue.js), and
// as the page #/request/ID, which external links open.

import { createContext, html, useContext, useMemo, useState } from './preact.js';
import { call } from './api.js';
import { bundleIdOf, changeMembers, groupByBundle, resourcesOf } from './bundles.js';
import { useCurrent, useLoaded, useQuery, useGrant, useGrants } from './data.js';
import { LockNote, useLocks } from './lock_status.js';
import { Comments, Steps } from './my_access.js';
import { useValue } from './observable.js';
import { awaitsLogin, isLive, waitsFor } from './policy.js';
import { useReviews } from './reviews.js';
import { link } from './route.js';
import { hasRole, info } from './session.js';
import { count, person, plain, plainPerson, shown } from './text.js';
import { ago, duration, durationMsOf, moment, now, parseDuration } from './time.js';
import {
  Badge,
  Button,
  Countdown,
  Facts,
  Failure,
  Field,
  Loading,
  PageHead,
  Resource,
  STATES,
  notify,
  useAction,
  warn,
} from './ui.js';
import { unusualOf } from './unusual.js';

const HISTORY = 5;
const TURN = 5; // Number of one user's requests that are listed before the requests of the next user.
/** The labels of a request's outcome, as shown to approvers. */
const OUTCOMES = { ...STATES, PENDING: 'Needs more approvals', APPROVED: 'Approved', ACTIVE: 'Approved' };

/** Returns the groups of the user's login, such as "group:dba", which approval steps may name. Returns undefined while loading. */
function useGroups(me) {
  const { response, error } = useQuery(me.logged_in ? 'Logins/List' : null, { mine: true }, { list: 'logins' });
  if (me.logged_in && !response && !error) return undefined;
  return (response?.logins ?? []).flatMap(login => login.groups ?? []);
}

/** Orders requests oldest first, but in turns, so that one user's many requests cannot hide those of other users. */
function inTurns(requests) {
  const counts = new Map(); // The number of requests so far, by requester.
  const turns = requests.map(request => {
    const { requester } = request.members[0];
    const n = counts.get(requester) ?? 0;
    counts.set(requester, n + 1);
    return { request, turn: Math.floor(n / TURN) };
  });
  return turns.sort((a, b) => a.turn - b.turn).map(({ request }) => request);
}

/** Returns the requests that wait for the user, as [{id, members, decidable}]. The user may decide the `decidable` members of a bundle. */
const requestsFor = (grants, me, groups) =>
  groupByBundle(grants)
    .map(members => ({
      id: bundleIdOf(members[0]),
      members,
      decidable: members.filter(grant => waitsFor(grant, me, groups)),
    }))
    .filter(request => request.decidable.length > 0);

/** Returns the result of unusualOf for all members of a request. */
export const unusualOfAll = (members, me, waiting) => [
  ...new Map(members.flatMap(grant => unusualOf(grant, me, waiting)).map(finding => [finding[1], finding])).values(),
];

const ForMe = createContext();

/** Loads the requests and reviews that wait for the user once, for all components. They are undefined while loading. */
export function WithWaiting({ me, children }) {
  const groups = useGroups(me),
    reviews = useReviews(me, groups);
  const filter = hasRole(me, 'approver') ? { states: ['PENDING'] } : null;
  const { grants, isComplete, error } = useGrants(filter, grant => grant.state === 'PENDING');
  const waiting = useMemo(
    () => (groups && isComplete ? inTurns(requestsFor(grants.toReversed(), me, groups)) : undefined),
    [grants, isComplete, me, `${groups}`],
  );
  return html`<${ForMe.Provider} value=${{ waiting, reviews, error }}>${children}<//>`;
}

export const useWaiting = () => useContext(ForMe);

// --- One request -----------------------------------------------------------------------------------------------------

export function OneRequest({ id }) {
  const me = useValue(info),
    groups = useGroups(me),
    { waiting = [] } = useWaiting();
  const { grant, members: loaded = [], extendedBy, error } = useGrant(id);
  const bundle = useCurrent(loaded),
    members = bundle.length > 0 ? bundle : grant ? [grant] : [];
  const decidable = members.filter(member => waitsFor(member, me, groups)),
    isForMe = decidable.length > 0;
  const policies = usePolicies(members);
  const unusual = unusualOfAll(
    decidable,
    me,
    waiting.filter(each => each.members[0].requester === grant?.requester).length,
  );
  const isOpen = grant && !grant.ended_ms,
    locks = useLocks(isOpen ? [grant] : []),
    lock = isOpen ? locks.get(grant.id) : undefined;
  const state = lock
    ? html`<${Badge} tone="open">${STATES[grant.state]}, but locked<//>`
    : grant && html`<${Badge} tone=${grant.state === 'ACTIVE' ? 'accent' : 'plain'}>${STATES[grant.state]}<//>`;
  return html`
    <${PageHead} title=${grant && grant.state !== 'PENDING' && !isForMe ? 'Grant' : 'Request'} lead=${isForMe && members.length > 1 ? null : state} />
    <${Failure} error=${error} />
    ${error?.code === 'not_found' && html`<p><a class="button" href=${link('evidence', id)}>Search the audit log</a></p>`}
    ${!grant && !error && html`<${Loading} />`}
    ${
      grant &&
      html`
      <div class="card">
        <${RequestDetails} members=${isForMe ? members : [grant]} decidable=${decidable} policies=${policies} unusual=${unusual} />
        <${LockNote} lock=${lock} />
        ${
          isForMe
            ? html`<${Decision} grants=${decidable} />`
            : html`<${Outcome} grant=${grant} extendedBy=${extendedBy} me=${me} />`
        }
      </div>`
    }
    ${
      grant &&
      !isForMe &&
      members.length > 1 &&
      html`
      <section><h2>Requested together with</h2><${GrantRows} grants=${members.filter(member => member.id !== id)} /></section>`
    }`;
}

function Outcome({ grant, extendedBy, me }) {
  const hasApproved = (grant.approvals ?? []).some(approval => approval.approver === me.name);
  const mayRevoke = hasRole(me, 'operator') || hasApproved;
  const facts = [
    ['Started', grant.activated_ms && moment(grant.activated_ms)],
    ['Ended', grant.ended_ms && moment(grant.ended_ms)],
    ['Ended by', grant.ended_by && person(grant.ended_by)],
    ['End reason', grant.reason && shown(grant.reason)],
    ['Extended by', extendedBy && html`<a href=${link('request', extendedBy)}>another grant</a>`],
  ];
  return html`
    <${Facts} of=${facts} />
    <div class="buttons">
      <a class="button" href=${link('evidence', grant.id)}>Evidence</a>
      ${mayRevoke && grant.state === 'REVOKED' && html`<a class="button" href=${link('revoke', grant.id)}>Revocation result</a>`}
      ${mayRevoke && isLive(grant) && html`<a class="button danger" href=${link('revoke', grant.id)}>Revoke</a>`}
    </div>`;
}

/** Returns the description of the rule that allowed the request, unless its policy has changed since. */
function ruleDescription(policies, { policy, policy_version, rule }) {
  const found = policies?.find(each => each.name === policy && each.version === policy_version);
  return found?.rules.find(each => each.name === rule)?.description;
}

/** Returns the policies that allowed the grants, or undefined while loading. */
function usePolicies(grants) {
  const names = [...new Set(grants.flatMap(grant => grant.policy ?? []))];
  // Names are sorted, so an exact match precedes the longer names with this prefix.
  const load = options => Promise.all(names.map(prefix => call('Policies/List', { prefix, page_size: 1 }, options)));
  return useLoaded(names.join(), load).response?.flatMap(response => response.policies ?? []);
}

/** Shows the outcome of a request that is no longer waiting. */
export function Decided({ id }) {
  const { grant } = useGrant(id);
  return html`<${Badge}>${grant && awaitsLogin(grant) ? 'Approved' : (OUTCOMES[grant?.state] ?? 'Decided')}<//>`;
}

/** Warns if no enforcement point covers the resource of a request. The line is empty while loading, and if the query fails. */
export function Coverage({ grant }) {
  const { response } = useQuery('Grants/FindOffer', { grant_id: grant.id });
  return html`<p class="uncovered" aria-live="polite">${response?.uncovered && 'No enforcement point covers this resource'}</p>`;
}

const describeRule = grant =>
  grant.policy
    ? html`${shown(grant.rule)}<span class="soft"> of ${shown(grant.policy)}</span>`
    : 'none: no policy exists';

const describeAccess = grant => html`
  ${plain(grant.actions.join(', '))} <span class="soft">on</span> <a href=${link('request', grant.id)}>${shown(grant.resource)}</a>`;

/** Shows one member of a bundle. `isExcluded` is true if the user's decision does not apply to it. */
function Member({ grant, description, isExcluded }) {
  const isPending = grant.state === 'PENDING';
  return html`
    <li>
      <div class="member-head">
        <span>${describeAccess(grant)}</span>
        ${!isPending ? html`<${Badge}>${OUTCOMES[grant.state]}<//>` : isExcluded && html`<${Badge}>Not your decision<//>`}
      </div>
      <p class="soft small">Rule ${describeRule(grant)}${description && html`: ${shown(description)}`}</p>
      ${(!grant.automatic || grant.needs_manual_approval) && html`<${Steps} grant=${grant} />`}
      ${isPending && html`<${Coverage} grant=${grant} />`}
    </li>`;
}

/**
 * Shows the requester, actions, resources, reason and rules of a request. `members` is one grant or the members of a bundle, of which
 * the user may decide those in `decidable`. `unusual` is the result of unusualOf. `isOver` is true if the request no longer waits for
 * this user.
 */
export function RequestDetails({ members: listed, decidable, policies, unusual, isOver = false }) {
  // The queue keeps the last pending state of a request that has left it.
  const current = useCurrent(isOver ? listed : []),
    members = isOver ? current : listed;
  const isDecidable = member => decidable.some(each => each.id === member.id);
  const grant = members.find(isDecidable) ?? members[0],
    isBundle = members.length > 1;
  const isPending = grant.state === 'PENDING',
    description = !isBundle && ruleDescription(policies, grant);
  const omitted = decidable.length > 0 && grant.bundle_size - members.length;
  const facts = [
    ['Starts', grant.not_before_ms > now() && !grant.ended_ms && moment(grant.not_before_ms)],
    ['Expires', grant.deadline_ms && !grant.ended_ms && moment(grant.deadline_ms)],
    ['For', grant.subject !== grant.requester && person(grant.subject)],
    ['Responsible', grant.responsible && person(grant.responsible)],
    ['Login claims', grant.claims?.length > 0 && shown(grant.claims.join(', '))],
    ['Task', grant.task_id && html`<a href=${link('agents', grant.task_id)}>all requests of this task</a>`],
    ['Requested via', grant.requested_via && shown(grant.requested_via)],
    ['Ticket', grant.ticket && shown(grant.ticket)],
    ['Bound to', grant.binding?.networks?.length > 0 && shown(grant.binding.networks.join(', '))],
    ['Extends', grant.extends && html`<a href=${link('request', grant.extends)}>another grant</a>`],
    ['Rule description', description && shown(description)],
    ['Rule', !isBundle && describeRule(grant)],
    [
      'Also requested',
      omitted > 0 && html`<a href=${link('request', grant.id)}>${count(omitted, 'resource')}, no longer pending</a>`,
    ],
    [
      'Requested',
      html`${ago(grant.requested_ms)}${isPending && html`<span class="soft">, times out ${moment(grant.pending_until_ms)}</span>`}`,
    ],
    [
      'Used',
      grant.activated_ms > 0 &&
        (grant.times_used
          ? html`${count(grant.times_used, 'time')}, last ${ago(grant.last_use_ms)}`
          : 'no use on record'),
    ],
    ['Emergency', grant.break_glass && 'yes; reviewed afterwards'],
    [
      'Manual approval',
      grant.needs_manual_approval &&
        unusual.length === 0 &&
        (grant.manual_approval_reason
          ? shown(grant.manual_approval_reason)
          : 'required because of many recent requests'),
    ],
  ];
  return html`
    <div class="access-head">
      <h2><b>${person(grant.requester)}</b> <span class="soft">${isPending ? 'requests' : 'requested'}</span>
        ${' '}${isBundle ? count(members.length, 'resource') : describeAccess(grant)}</h2>
      ${
        isOver
          ? html`<${Decided} id=${grant.id} />`
          : grant.state === 'ACTIVE'
            ? html`<${Countdown} until=${grant.deadline_ms} />`
            : html`<b>${duration(Math.max(...(isBundle ? decidable : members).map(durationMsOf)))}</b>`
      }
    </div>
    ${
      isBundle
        ? html`<ul class="members">${members.map(
            member =>
              html`<${Member} key=${member.id} grant=${member} description=${ruleDescription(policies, member)} isExcluded=${!isDecidable(member)} />`,
          )}</ul>`
        : isPending && html`<${Coverage} grant=${grant} />`
    }
    <blockquote tabindex="0">${shown(grant.justification)}</blockquote>
    ${
      unusual.length > 0 &&
      html`
      <ul class="unusual" aria-label="Why this request is unusual">${unusual.map(([word, sentence]) => html`<li><b>${word}.</b> ${sentence}</li>`)}</ul>`
    }
    <${Facts} of=${facts} />
    ${!isBundle && (!grant.automatic || awaitsLogin(grant)) && html`<${Steps} grant=${grant} />`}
    <${Comments} grants=${members} />`;
}

// --- Deciding --------------------------------------------------------------------------------------------------------

/** Shows a lasting warning if the request cannot be decided, for example because another approver decided first. */
function reportNotApplied(grants, error) {
  if (error.code !== 'failed_precondition') throw error;
  warn(
    `Your decision on ${plainPerson(grants[0].requester)}'s request for ${resourcesOf(grants)} was not applied: ${error.message}`,
  );
}

/** Describes the result of an approval, and names the subject and a shortened duration. */
function describeApproved(grants) {
  const [grant] = grants,
    subject = plainPerson(grant.subject);
  const durations = new Set(grants.map(each => each.approved_duration_ms));
  const approved = `Approved${durations.size === 1 && grant.approved_duration_ms ? ` for ${duration(grant.approved_duration_ms)}` : ''}`;
  const pending = grants.filter(each => each.state === 'PENDING');
  if (grants.every(awaitsLogin)) return `${approved}. Access starts when ${subject} logs in for the first time`;
  if (pending.length > 0)
    return `${approved}. More approvals are required before ${subject} has access to ${resourcesOf(pending)}`;
  if (grant.extends) return `${approved}. The access of ${subject} continues until ${moment(grant.deadline_ms)}`;
  return `${approved}. Access starts ${grant.state === 'APPROVED' ? `at ${moment(grant.not_before_ms)}` : 'now'} for ${subject}`;
}

/**
 * The Approve and Deny buttons, which decide exactly these `grants` of one request. Enter in a field decides nothing, because the
 * comment may explain a denial.
 */
export function Decision({ grants, isOver = false }) {
  const [comment, setComment] = useState(''),
    [shorter, setShorter] = useState('');
  const shorterMs = parseDuration(shorter);
  const decide = async (method, fields, outcomeOf) => {
    const after = await changeMembers(method, grants, { comment, ...fields }).catch(error =>
      reportNotApplied(grants, error),
    );
    if (after) notify(outcomeOf(after));
  };
  const approve = useAction(() => {
    if (shorter.trim() && !shorterMs)
      throw new Error(
        `Nothing was approved, because "${shorter}" is not a duration. Enter 45m or 1h 30m, for example.`,
      );
    return decide('Grants/Approve', shorterMs > 0 && { duration_ms: shorterMs }, describeApproved);
  });
  const deny = useAction(() =>
    decide('Grants/Deny', {}, () => `Denied the request of ${plainPerson(grants[0].requester)}`),
  );
  return html`
    <${History} name=${grants[0].subject} besides=${bundleIdOf(grants[0])} />
    <div class="decision">
      <${Field} label="Comment" placeholder="Comment for the requester" value=${comment} onValue=${setComment} disabled=${isOver} data-key="c" />
      <${Field} label="Shorten to" placeholder="Shorten to, such as 30m" spellcheck="false" value=${shorter} onValue=${setShorter} disabled=${isOver} data-key="s" />
      <${Button} busy=${deny.busy} onClick=${deny.run} disabled=${isOver} data-key="d">Deny<//>
      <${Button} kind="primary" busy=${approve.busy} onClick=${approve.run} disabled=${isOver} data-key="a">Approve${shorterMs > 0 && ` for ${duration(shorterMs)}`}<//>
      <${Failure} error=${approve.error ?? deny.error} />
    </div>`;
}

/** Loads the user's other grants only when the section is opened, because the list may be long. */
function History({ name, besides }) {
  const [isOpen, setOpen] = useState(false);
  return html`
    <details class="history" onToggle=${event => setOpen(event.target.open)}>
      <summary>Other grants of ${person(name)} in the last hour</summary>
      ${isOpen && html`<${Others} name=${name} besides=${besides} />`}
    </details>`;
}

/**
 * Lists the user's other grants, including those that ended in the last hour. Older grants are in the audit log, which is restricted
 * to operators and auditors. Otherwise a request on another user's behalf would reveal that user's history to any approver.
 */
function Others({ name, besides }) {
  const { grants, isComplete, error } = useGrants({ subject: name }, grant => grant.subject === name);
  const others = grants?.filter(grant => bundleIdOf(grant) !== besides) ?? [];
  const denied = others.filter(grant => grant.state === 'DENIED').length;
  if (!isComplete) return error ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  if (others.length === 0) return html`<p class="soft">No other grants.</p>`;
  return html`
    <p class="soft">${count(others.length, 'other grant')}${denied > 0 && `, ${denied.toLocaleString('en')} of them denied`}</p>
    <${GrantRows} grants=${others.slice(0, HISTORY)} />`;
}

const GrantRows = ({ grants }) => html`
  <ul class="rows">${grants.map(
    grant => html`
    <li key=${grant.id}>
      <span class="row-main"><${Resource} grant=${grant} /></span>
      <span class="soft">${ago(grant.requested_ms)}</span><${Badge}>${STATES[grant.state]}<//>
    </li>`,
  )}</ul>`;
