// What waits for an approver, and one request with all that a decision needs: beside their list (queue.js), and as the page to which
// links from elsewhere lead: #/request/ID.

import { createContext, html, useContext, useMemo, useState } from './preact.js';
import { change } from './api.js';
import { useAnswer, useGrant, useGrants } from './data.js';
import { Steps } from './my_access.js';
import { useValue } from './observable.js';
import { awaitsLogin, waitsFor } from './policy.js';
import { useReviews } from './reviews.js';
import { link } from './route.js';
import { hasRole, info } from './session.js';
import { count, person, plain, shown } from './text.js';
import { ago, duration, moment } from './time.js';
import { Badge, Button, Countdown, Facts, Failure, Field, Loading, PageHead, Resource, STATES, say, useAction } from './ui.js';
import { unusualOf } from './unusual.js';

const HISTORY = 5;
const TURN = 5; // requests of one person before it is the others' turn
/** What has become of a request, for those who could decide it. */
const OUTCOMES = { ...STATES, PENDING: 'Others have to agree, too', APPROVED: 'Approved', ACTIVE: 'Approved' };

/** "group:dba", ... of one's login: steps may name groups. Undefined until they are known. */
function useGroups(me) {
  const { answer, error } = useAnswer(me.logged_in ? 'Logins/List' : null, { mine: true });
  if (me.logged_in && !answer && !error) return undefined;
  return (answer?.logins ?? []).flatMap(login => login.groups ?? []);
}

/** The oldest first. But who asks for much doesn't stand before everybody else: after some of theirs come those of others. */
function inTurns(grants) {
  const asked = new Map(); // how often, by requester
  const turns = grants.map(grant => {
    const n = asked.get(grant.requester) ?? 0;
    asked.set(grant.requester, n + 1);
    return { grant, turn: Math.floor(n / TURN) };
  });
  return turns.sort((a, b) => a.turn - b.turn).map(({ grant }) => grant);
}

const ForMe = createContext();

/** What waits for this person, known once for all that show it: requests and reviews; undefined: not known yet. */
export function WithWaiting({ me, children }) {
  const groups = useGroups(me), reviews = useReviews(me, groups);
  const filter = hasRole(me, 'approver') ? { states: ['PENDING'] } : null;
  const { grants, isWhole, error } = useGrants(filter, grant => grant.state === 'PENDING');
  const waiting = useMemo(
    () => (groups && isWhole ? inTurns(grants.filter(grant => waitsFor(grant, me, groups)).reverse()) : undefined), [grants, isWhole, me, `${groups}`]);
  return html`<${ForMe.Provider} value=${{ waiting, reviews, error }}>${children}<//>`;
}

export const useWaiting = () => useContext(ForMe);

// ---- One request

export function OneRequest({ id }) {
  const me = useValue(info), groups = useGroups(me), { waiting = [] } = useWaiting();
  const { grant, extendedBy, error } = useGrant(id);
  const says = useRule(grant ?? {}), isForMe = grant && waitsFor(grant, me, groups);
  const unusual = isForMe ? unusualOf(grant, me, waiting.filter(each => each.requester === grant.requester).length) : [];
  const state = grant && html`<${Badge} tone=${grant.state === 'ACTIVE' ? 'accent' : 'plain'}>${STATES[grant.state]}<//>`;
  return html`
    <${PageHead} title=${grant && grant.state !== 'PENDING' ? 'Grant' : 'Request'} lead=${state} />
    <${Failure} error=${error} />
    ${error?.code === 'not_found' && html`<p><a class="button" href=${link('evidence', id)}>Look in the records</a></p>`}
    ${!grant && !error && html`<${Loading} />`}
    ${grant && html`
      <div class="card">
        <${Asked} grant=${grant} says=${says} unusual=${unusual} />
        ${isForMe
    ? html`<${Decision} grant=${grant} />`
    : html`<${Outcome} grant=${grant} extendedBy=${extendedBy} me=${me} />`}
      </div>`}`;
}

function Outcome({ grant, extendedBy, me }) {
  const hasApproved = (grant.approvals ?? []).some(approval => approval.approver === me.name);
  const mayRevoke = grant.state === 'ACTIVE' && (hasRole(me, 'operator') || hasApproved);
  const facts = [
    ['Begins', grant.state === 'APPROVED' && moment(grant.not_before_ms)],
    ['Began', grant.activated_ms && moment(grant.activated_ms)],
    ['Ends', grant.deadline_ms && !grant.ended_ms && moment(grant.deadline_ms)],
    ['Ended', grant.ended_ms && moment(grant.ended_ms)],
    ['Ended by', grant.ended_by && person(grant.ended_by)],
    ['Reason for the end', grant.reason && shown(grant.reason)],
    ['Goes on as', extendedBy && html`<a href=${link('request', extendedBy)}>another grant</a>`],
  ];
  return html`
    <${Facts} of=${facts} />
    <div class="buttons">
      <a class="button" href=${link('evidence', grant.id)}>Evidence</a>
      ${mayRevoke && html`<a class="button danger" href=${link('revoke', grant.id)}>Revoke</a>`}
    </div>`;
}

/** What the rule says of itself that allowed the request, unless the policy is another one by now. */
export function ruleSays(policies, { policy, policy_version, rule }) {
  const found = policies?.find(each => each.name === policy && each.version === policy_version);
  return found?.rules.find(each => each.name === rule)?.description;
}

function useRule(grant) {
  const { answer } = useAnswer(grant.policy && 'Policies/List', { prefix: grant.policy, page_size: 1 }); // the shortest name is the first
  return ruleSays(answer?.policies, grant);
}

/** How the request was decided that stood here. */
export function Decided({ id }) {
  const { grant } = useGrant(id);
  return html`<${Badge}>${grant && awaitsLogin(grant) ? 'Approved' : OUTCOMES[grant?.state] ?? 'Decided'}<//>`;
}

/**
 * Who wants what, why, and what the policy `says` about it. `unusual`: of unusualOf. `isOver`: it waited for this person, and doesn't
 * any more.
 */
export function Asked({ grant, says, unusual, isOver = false }) {
  const isPending = grant.state === 'PENDING';
  const facts = [
    ['Action', plain(grant.actions.join(', '))],
    ['For', grant.subject !== grant.requester && person(grant.subject)],
    ['Responsible', grant.responsible && person(grant.responsible)],
    ['Its login said', grant.claims?.length > 0 && shown(grant.claims.join(', '))],
    ['Task', grant.task_id && html`<a href=${link('agents', grant.task_id)}>what else it has asked for</a>`],
    ['Through', grant.requested_via && shown(grant.requested_via)],
    ['Ticket', grant.ticket && shown(grant.ticket)],
    ['More time for', grant.extends && html`<a href=${link('request', grant.extends)}>another grant</a>`],
    ['The policy says', says && shown(says)],
    ['Rule', grant.policy ? html`${shown(grant.rule)}<span class="soft"> of ${shown(grant.policy)}</span>` : 'none: no policy is in force'],
    ['Asked', html`${ago(grant.requested_ms)}${isPending && html`<span class="soft">, lapses ${moment(grant.pending_until_ms)}</span>`}`],
    ['Used', grant.activated_ms > 0 && (grant.times_used ? html`${count(grant.times_used, 'time')}, last ${ago(grant.last_use_ms)}` : 'no use on record')],
    ['Emergency', grant.break_glass && 'yes: looked at afterwards'],
    ['Held', grant.needs_manual_approval && unusual.length === 0 && (grant.manual_approval_reason ? shown(grant.manual_approval_reason) : 'they have asked for much lately, or it would be automatic')],
  ];
  return html`
    <div class="access-head">
      <h2><b>${person(grant.requester)}</b> <span class="soft">${isPending ? 'asks for' : 'asked for'}</span>
        ${' '}<a href=${link('request', grant.id)}>${shown(grant.resource)}</a></h2>
      ${isOver ? html`<${Decided} id=${grant.id} />`
    : grant.state === 'ACTIVE' ? html`<${Countdown} until=${grant.deadline_ms} />` : html`<b>${duration(grant.duration_ms)}</b>`}
    </div>
    <blockquote>${shown(grant.justification)}</blockquote>
    ${unusual.length > 0 && html`
      <ul class="unusual" aria-label="Why it stands out">${unusual.map(([word, sentence]) => html`<li><b>${word}.</b> ${sentence}</li>`)}</ul>`}
    <${Facts} of=${facts} />
    ${(!grant.automatic || awaitsLogin(grant)) && html`<${Steps} grant=${grant} />`}`;
}

// ---- Deciding

/** Two approvers at once: the request is decided by then, and no error. */
function tellWhoWasFirst(error) {
  if (error.code !== 'failed_precondition') throw error;
  say(`Somebody was faster: ${plain(error.message)}`);
}

/** Enter in the comment decides nothing: it may be the reason for a no. */
export function Decision({ grant, isOver = false }) {
  const [comment, setComment] = useState('');
  const decide = async (method, outcomeOf) => {
    const answer = await change(method, { grant_id: grant.id, comment }).catch(tellWhoWasFirst);
    if (answer) say(outcomeOf(answer.grant));
  };
  const approved = after => (awaitsLogin(after) ? 'Approved. Access begins when they log in for the first time'
    : after.state === 'PENDING' ? 'Approved. Others have to agree, too' : 'Approved. Access begins now');
  const approve = useAction(() => decide('Grants/Approve', approved));
  const deny = useAction(() => decide('Grants/Deny', () => 'Denied'));
  return html`
    <${History} name=${grant.subject} besides=${grant.id} />
    <div class="decision">
      <${Field} label="Comment" placeholder="Comment, which they will read" value=${comment} onValue=${setComment} disabled=${isOver} data-key="c" />
      <${Button} busy=${deny.busy} onClick=${deny.run} disabled=${isOver} data-key="d">Deny<//>
      <${Button} kind="primary" busy=${approve.busy} onClick=${approve.run} disabled=${isOver} data-key="a">Approve<//>
      <${Failure} error=${approve.error ?? deny.error} />
    </div>`;
}

/** Asked for when it is opened: it may be as long as the list that this stands in. */
function History({ name, besides }) {
  const [isOpen, setOpen] = useState(false);
  return html`
    <details class="history" onToggle=${event => setOpen(event.target.open)}>
      <summary>What else ${person(name)} has, or had in the last hour</summary>
      ${isOpen && html`<${Others} name=${name} besides=${besides} />`}
    </details>`;
}

/**
 * What else the person has, or had in the last hour, for which the cluster lists what has ended. The records go back further, and are
 * for those who answer for everybody: whoever may ask for somebody else could otherwise open them to any approver.
 */
function Others({ name, besides }) {
  const { grants, isWhole, error } = useGrants({ subject: name }, grant => grant.subject === name);
  const others = grants?.filter(grant => grant.id !== besides) ?? [];
  const denied = others.filter(grant => grant.state === 'DENIED').length;
  if (!isWhole) return error ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  if (others.length === 0) return html`<p class="soft">Nothing.</p>`;
  return html`
    <p class="soft">${count(others.length, 'other grant')}${denied > 0 && `, ${denied.toLocaleString('en')} of them denied`}</p>
    <ul class="rows">${others.slice(0, HISTORY).map(grant => html`
      <li key=${grant.id}>
        <span class="row-main"><${Resource} grant=${grant} /></span>
        <span class="soft">${ago(grant.requested_ms)}</span><${Badge}>${STATES[grant.state]}<//>
      </li>`)}</ul>`;
}
