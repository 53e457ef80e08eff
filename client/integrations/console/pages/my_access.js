// The My access page: the user's active grants, pending requests and recently ended grants.

import { html } from './preact.js';
import { Applications, openButtons } from './applications.js';
import { bundleIdOf, groupByBundle, resourcesOf } from './bundles.js';
import { Connect } from './connect.js';
import { useQuery, useGrants } from './data.js';
import { Extend, Finish, TokenDeadline, finishLabel, isOwn, linkToRequestAgain, openDialog } from './grant_dialogs.js';
import { LockNote, useLocks } from './lock_status.js';
import { useValue } from './observable.js';
import { awaitsLogin, isLive, progress } from './policy.js';
import { link } from './route.js';
import { hasRole, info } from './session.js';
import { count, deciders, people, person, plain, shown } from './text.js';
import { ago, duration, durationMsOf, moment, now } from './time.js';
import {
  Badge,
  Button,
  Countdown,
  Empty,
  Failure,
  Icon,
  Loading,
  PageHead,
  Reason,
  Resource,
  STATES,
  useFirst,
} from './ui.js';

const RECENT = 8;
const ENDS = [5, 6, 7, 8, 9, 10, 11]; // lapse.v1.EventType, from EVENT_EXPIRED to EVENT_TIMED_OUT

/**
 * Merges each grant with its extensions. Returns [{grant: the last grant, earlier: the live grants that it extends, oldest first,
 * extension: the pending request for an extension}].
 */
function accessesOf(grants) {
  const live = grants.filter(isLive),
    extended = new Set(live.map(grant => grant.extends));
  const extensions = new Map(
    grants.filter(grant => grant.extends && grant.state === 'PENDING').map(grant => [grant.extends, grant]),
  );
  const byId = new Map(live.map(grant => [grant.id, grant]));
  const chainTo = id => (byId.has(id) ? [...chainTo(byId.get(id).extends), byId.get(id)] : []);
  return live
    .filter(grant => !extended.has(grant.id))
    .map(grant => ({ grant, earlier: chainTo(grant.extends), extension: extensions.get(grant.id) }));
}

/**
 * Returns the contents of the cards, as {accesses, waiting}. Each is a list of bundles, whose members have the form of accessesOf.
 * A bundle belongs to `accesses` as soon as one member is approved.
 */
export function cardsOf(grants) {
  const accesses = accessesOf(grants);
  const extensions = new Set(accesses.map(access => access.extension));
  const requests = grants
    .filter(grant => grant.state === 'PENDING' && !extensions.has(grant))
    .map(grant => ({ grant, earlier: [] }));
  // The extensions of a bundle form a new bundle, which may lack some members. The original request keeps them on one card.
  const byId = new Map(grants.map(grant => [grant.id, grant]));
  const originalOf = grant => (byId.has(grant.extends) ? originalOf(byId.get(grant.extends)) : grant);
  const cards = groupByBundle([...accesses, ...requests], member => originalOf(member.grant));
  const hasAccess = members => members.some(member => isLive(member.grant));
  return { accesses: cards.filter(hasAccess), waiting: cards.filter(members => !hasAccess(members)) };
}

/** Shows bundles from cardsOf. `locks` is the result of useLocks. */
export const Cards = ({ bundles, locks }) => html`
  <ul class="cards">${bundles.map(members => html`<${Card} key=${members[0].grant.id} members=${members} locks=${locks} />`)}</ul>`;

export function MyAccess() {
  const me = useValue(info);
  const isMine = grant => grant.subject === me.name || grant.requester === me.name;
  const { grants, error } = useGrants({ person: me.name }, isMine);
  return html`
    <${PageHead} title="My access" lead="Request access when you need it. It expires automatically.">
      ${hasRole(me, 'requester') && html`<a class="button primary" href=${link('request')}>Request access</a>`}
    <//>
    <${Failure} error=${error} />
    ${grants ? html`<${Overview} grants=${grants} />` : !error && html`<${Loading} />`}`;
}

/** Returns the ended grants, newest first. The cluster lists them for an hour; older ones come from the user's own audit records. */
function useEnded(grants) {
  const { response } = useQuery(
    'Audit/Query',
    {
      filter: { subject: info.get().name, types: ENDS },
      descending: true,
      page_size: RECENT,
    },
    { list: 'records', most: RECENT },
  );
  const listed = grants.filter(grant => !isLive(grant) && grant.state !== 'PENDING');
  const recorded = (response?.records ?? []).map(record => record.readable.grant);
  const isListed = new Set(listed.map(grant => grant.id));
  const older = recorded.filter(grant => !isListed.has(grant.id));
  return [...listed, ...older].sort((a, b) => b.ended_ms - a.ended_ms).slice(0, RECENT);
}

/** Returns a key that is equal for the members of a bundle that have ended in the same way. */
const endingOf = grant => JSON.stringify([bundleIdOf(grant), grant.state, grant.ended_by, grant.reason]);

function Overview({ grants }) {
  const { accesses, waiting } = cardsOf(grants);
  const ended = [...Map.groupBy(useEnded(grants), endingOf).values()].flatMap(members => groupByBundle(members));
  const [firstAccesses, moreAccesses] = useFirst(accesses, 'grant'),
    [firstWaiting, moreWaiting] = useFirst(waiting, 'request');
  const locks = useLocks([...firstAccesses, ...firstWaiting].flat().map(member => member.grant));
  return html`
    ${
      accesses.length === 0 &&
      waiting.length === 0 &&
      html`
      <${Empty} icon="access" title="You have no access at the moment">
        You have no active grants or pending requests. Request access when you need it.
      <//>`
    }
    ${
      accesses.length > 0 &&
      html`
      <section class="first"><h2 class="visually-hidden">Current access</h2>
        <${Cards} bundles=${firstAccesses} locks=${locks} />${moreAccesses}</section>`
    }
    ${
      waiting.length > 0 &&
      html`
      <section><h2>Waiting for approval</h2>
        <${Cards} bundles=${firstWaiting} locks=${locks} />${moreWaiting}</section>`
    }
    <${Applications} grants=${grants} locks=${locks} />
    ${
      ended.length > 0 &&
      html`
      <section><h2>Recently ended</h2><ul class="rows">${ended.map(members => html`<${Ended} key=${members[0].id} grants=${members} />`)}</ul></section>`
    }`;
}

// --- Cards -----------------------------------------------------------------------------------------------------------

/** Names the subject of another user's grant, or the requester of a grant that another user has requested for this user. */
const Whose = ({ grant }) =>
  !isOwn(grant)
    ? html`${' '}<${Badge} tone="accent">for ${person(grant.subject)}<//>`
    : grant.requester !== grant.subject && html`${' '}<${Badge}>requested by ${person(grant.requester)}<//>`;

/** Describes how an approver has shortened a grant. `among` are the grants that are shown with it. */
function describeShortening(grant, among) {
  const { approved_duration_ms: approvedMs, requested_duration_ms: requestedMs, resource } = grant;
  const { approver } = grant.approvals.find(approval => approval.duration_ms === approvedMs) ?? {};
  const peers = among.filter(other => other.bundle_id && other.bundle_id === grant.bundle_id);
  const isCommon = peers.every(other => other.approved_duration_ms === approvedMs);
  const what = `the ${grant.extends ? 'extension' : 'request'}${isCommon ? '' : ` for ${resource}`}`;
  return [approver, ` shortened ${what} from ${duration(requestedMs)} to ${duration(approvedMs)}.`];
}

/** Shows the approvers' comments on `grants`, and both durations of the grants that they have shortened. */
export function Comments({ grants }) {
  const comments = grants
    .flatMap(grant => grant.approvals ?? [])
    .filter(approval => approval.comment)
    .map(({ approver, comment }) => [approver, ': ', comment]);
  const shortenings = grants
    .filter(grant => grant.approved_duration_ms)
    .map(grant => describeShortening(grant, grants));
  return [...new Map([...shortenings, ...comments].map(note => [note.join(' '), note]))].map(
    ([key, [approver, text, comment]]) => html`
    <p key=${key} class="comment"><b>${person(approver)}</b>${plain(text)}${comment && shown(comment)}</p>`,
  );
}

/** Shows the remaining time of an active grant, or else its lock, its start or its duration. */
function Timing({ grant, lock }) {
  if (lock) return html`<${Badge} tone="open">Locked<//>`;
  if (grant.state === 'ACTIVE') return html`<${Countdown} until=${grant.deadline_ms} />`;
  const start = grant.not_before_ms > now() || grant.state === 'APPROVED' ? `from ${moment(grant.not_before_ms)}` : '';
  return html`<span class="soft">${grant.state === 'PENDING' && duration(durationMsOf(grant))} ${start}</span>`;
}

const isUsable = (grant, locks) => grant.state === 'ACTIVE' && !locks.has(grant.id);

const ConnectButtons = ({ grant, locks, kind }) =>
  isUsable(grant, locks) &&
  isOwn(grant) &&
  (openButtons(grant) ?? html`<${Button} kind=${kind} onClick=${() => openDialog(Connect, [grant])}>Connect<//>`);

/** Shows one grant, or the members of a bundle with the buttons that apply to all of them. */
function Card({ members, locks }) {
  const grants = members.map(member => member.grant),
    earlier = members.flatMap(member => member.earlier),
    extensions = members.flatMap(member => member.extension ?? []);
  const [grant] = grants,
    isBundle = grants.length > 1;
  const extensible = grants.filter(
    each => isUsable(each, locks) && !each.break_glass && !each.max_uses && !each.parent,
  );
  return html`
    <li class="card">
      <div class="access-head">
        <h3>${isBundle ? count(grants.length, 'resource') : html`<${Resource} grant=${grant} />`}<${Whose} grant=${grant} /></h3>
        ${!isBundle && html`<${Timing} grant=${grant} lock=${locks.get(grant.id)} />`}
      </div>
      ${!isBundle && isUsable(grant, locks) && html`<${TimeBar} grant=${grant} />`}
      <${Reason} grant=${grant} />
      ${
        isBundle
          ? html`<ul class="members">${grants.map(each => html`<${Member} key=${each.id} grant=${each} locks=${locks} />`)}</ul>`
          : html`${grant.state === 'PENDING' && html`<${Steps} grant=${grant} />`}<${LockNote} lock=${locks.get(grant.id)} />`
      }
      <${Comments} grants=${[...earlier, ...grants, ...extensions]} />
      ${earlier.map(each => html`<${TokenDeadline} grant=${each} />`)}
      <div class="buttons">
        ${!isBundle && html`<${ConnectButtons} grant=${grant} locks=${locks} />`}
        ${extensible.length > 0 && extensions.length === 0 && html`<${Button} onClick=${() => openDialog(Extend, extensible)}>Extend<//>`}
        <${Button} kind="quiet" onClick=${() => openDialog(Finish, grants)}>${finishLabel(grants)}<//>
      </div>
      ${extensions.length > 0 && html`<${PendingExtensions} members=${members} extensions=${extensions} />`}
    </li>`;
}

const Member = ({ grant, locks }) => html`
  <li>
    <div class="member-head">
      <span><${Resource} grant=${grant} /></span>
      <${Timing} grant=${grant} lock=${locks.get(grant.id)} /><${ConnectButtons} grant=${grant} locks=${locks} kind="plain small" />
    </div>
    ${grant.state === 'PENDING' && html`<${Steps} grant=${grant} />`}
    <${LockNote} lock=${locks.get(grant.id)} />
  </li>`;

function PendingExtensions({ members, extensions }) {
  const { grant, extension } = members.find(member => member.extension);
  const additional = duration(extension.approved_duration_ms ?? extension.deadline_ms - grant.deadline_ms);
  return html`
    <div class="buttons pending-extension">
      <span class="soft">${additional} extension${extensions.length < members.length && ` of ${resourcesOf(extensions)}`} is waiting for approval</span>
      <${Button} kind="quiet small" onClick=${() => openDialog(Finish, extensions)}>Withdraw<//>
    </div>`;
}

/** Shows the remaining time as a bar. It is updated only when the page renders again; the countdown shows the seconds. */
function TimeBar({ grant }) {
  const total = grant.deadline_ms - (grant.access_started_ms || grant.activated_ms);
  return html`<progress max=${total} value=${Math.max(0, grant.deadline_ms - now())} aria-hidden="true" />`;
}

// --- Pending requests and ended grants -------------------------------------------------------------------------------

const Step = ({ icon, children }) => html`
  <li class=${icon === 'check' ? 'done' : ''}>
    <span class="step-mark" aria-hidden="true">${icon && html`<${Icon} name=${icon} />`}</span><span>${children}</span>
  </li>`;

/** Shows the approvals so far. They are followed by the approvals that are still required, or by the end of the request. */
export function Steps({ grant }) {
  const steps = grant.automatic && !grant.needs_manual_approval ? [] : progress(grant);
  return html`
    <ol class="steps">
      ${steps.map(
        ({ count, approvers, by }) => html`
        ${by.length > 0 && html`<${Step} icon="check">${people(by.map(approval => approval.approver))} approved<//>`}
        ${grant.state === 'PENDING' && by.length < count && html`<${Step}>Needs ${deciders(count - by.length, approvers)}<//>`}`,
      )}
      ${awaitsLogin(grant) && html`<${Step}>Starts when ${person(grant.subject)} logs in for the first time<//>`}
      ${grant.ended_ms && !grant.approved_ms && html`<${Step} icon="dash"><${Ending} grant=${grant} /><//>`}
    </ol>`;
}

/** "Denied by oncall: use the replica" */
const Ending = ({ grant }) =>
  html`${STATES[grant.state]}${grant.ended_by && html`${' '}by ${person(grant.ended_by)}`}${grant.reason && html`: ${shown(grant.reason)}`}`;

/** Shows one grant, or the members of a bundle that have ended in the same way. */
function Ended({ grants }) {
  const [grant] = grants;
  // An extension that never started does not end the access, which may still be active.
  const isExtension = grant.extends && !grant.activated_ms;
  return html`
    <li>
      <div class="row-main">
        ${isExtension && 'Extension of '}${grants.map((each, i) => html`${i > 0 && html`<br />`}<${Resource} grant=${each} />`)}<${Whose} grant=${grant} />
        ${(grant.ended_by || grant.reason) && grant.ended_by !== info.get().name && html`<p><${Ending} grant=${grant} /></p>`}
      </div>
      <span class="soft">${ago(grant.ended_ms)}</span><${Badge}>${STATES[grant.state]}<//>
      ${!isExtension && html`<a class="button quiet small" href=${linkToRequestAgain(grants)}>Request again</a>`}
    </li>`;
}
