// The dialogs in which a user connects with a grant, and extends or ends a grant or the members of a bundle.
//
// The frame of the page owns the open dialog. A card cannot own it, because the card disappears when its grant ends, and the user's
// input would be lost.

import { html, useLayoutEffect, useState } from './preact.js';
import { change } from './api.js';
import { changeMembers, groupByBundle, resourcesOf } from './bundles.js';
import { useCurrent } from './data.js';
import { observable, useValue } from './observable.js';
import { link, route } from './route.js';
import { info } from './session.js';
import { plainPerson, shown } from './text.js';
import { moment } from './time.js';
import { Button, Choice, Dialog, Failure, Field, STATES, notify, useAction } from './ui.js';

/**
 * A lapse.v1.Grant.
 * @typedef {Record<string, any>} Grant
 * @typedef {{grants: Grant[], onClose: () => void}} DialogProps
 */

const opened = observable(null); // {Component, grants}, or null if no dialog is open.
const close = () => opened.set(null);

/** @type {(Component: (props: DialogProps) => unknown, grants: Grant[]) => void} */
export const openDialog = (Component, grants) => opened.set({ Component, grants });

/** Shows the dialog of openDialog. */
export function GrantDialog() {
  const dialog = useValue(opened);
  useLayoutEffect(() => close, []);
  return dialog && html`<${WithCurrentGrants} key=${dialog.grants[0].id} ...${dialog} />`;
}

function WithCurrentGrants({ Component, grants: initial }) {
  const grants = useCurrent(initial),
    haveEnded = grants.every(grant => grant.ended_ms);
  // Navigation closes the dialog, except after the end of the grants, when the page navigates by itself.
  useLayoutEffect(() => (haveEnded ? undefined : route.listen(close)), [haveEnded]);
  return html`<${Component} grants=${grants} onClose=${close} />`;
}

// --- Descriptions ----------------------------------------------------------------------------------------------------

/** @type {(grant: Grant) => boolean} */
export const isOwn = grant => grant.subject === info.get().name;

/** Returns "Your" or "dev2's". */
const ownerOf = grant => (isOwn(grant) ? 'Your' : `${plainPerson(grant.subject)}'s`);

/**
 * Describes the result of a request, and names its subject.
 * @param {{grant: Grant, members?: Grant[]}} response
 * @returns {string}
 */
export function describeRequested({ grant, members = [grant] }) {
  const [subject, has] = isOwn(grant) ? ['You', 'have'] : [plainPerson(grant.subject), 'has'];
  const pending = members.filter(member => member.state === 'PENDING');
  if (pending.length > 0 && pending.length < members.length)
    return `Approved for ${resourcesOf(members.filter(member => !pending.includes(member)))}. Waiting for approval: ${resourcesOf(pending)}`;
  if (grant.state === 'ACTIVE')
    return `${subject} ${has} access until ${moment(Math.min(...members.map(member => member.deadline_ms)))}`;
  if (grant.state === 'APPROVED') return `${subject} will have access from ${moment(grant.not_before_ms)}`;
  if (grant.state !== 'PENDING') return `The grant has already ended (${STATES[grant.state].toLowerCase()})`;
  if (grant.extends) return `Extension requested${isOwn(grant) ? '' : ` for ${subject}`}`;
  return `Request sent. ${subject} will have access as soon as it is approved`;
}

/**
 * Returns the link to a form that requests the same access again.
 * @param {Grant[]} grants
 * @param {string} justification
 */
export const linkToRequestAgain = (grants, justification = grants[0].justification) =>
  link('request', [
    ...grants.flatMap(grant => [
      ['resource', grant.resource],
      ['actions', grant.actions.join(',')],
    ]),
    ['justification', justification],
    ...(isOwn(grants[0]) ? [] : [['subject', grants[0].subject]]),
  ]);

/**
 * Reports that the grant of an open dialog has ended.
 * @param {{grant: Grant, children?: unknown}} props
 */
export const EndedNote = ({ grant, children }) => html`
  <p class="failure" role="alert">The grant for ${shown(grant.resource)} ended at ${moment(grant.ended_ms)}
    ${' '}(${STATES[grant.state].toLowerCase()}). ${children}</p>`;

/**
 * Warns that a bearer token opens new sessions only under its own grant.
 * @param {{grant: Grant}} props
 */
export const TokenDeadline = ({ grant }) =>
  grant.token_sha256 &&
  html`
  <p class="unusual"><b>${isOwn(grant) ? 'Your' : 'The'} existing password or token opens new sessions only until
    ${' '}${moment(Math.min(grant.deadline_ms, grant.token_until_ms ?? Infinity))}.</b>
    ${' '}Open sessions can continue under the extension. Create a new one for later connections.</p>`;

// --- Extending -------------------------------------------------------------------------------------------------------

const MORE = [
  [15, '15 min'],
  [30, '30 min'],
  [60, '1 h'],
  [120, '2 h'],
].map(([minutes, text]) => [minutes * 60_000, text]);

/** @param {DialogProps} props */
export function Extend({ grants, onClose }) {
  const active = grants.filter(each => !each.ended_ms),
    [grant] = active;
  const [duration_ms, setDuration] = useState(MORE[1][0]);
  const [justification, setWhy] = useState('');
  const { run, busy, error } = useAction(async () => {
    const extensions = [];
    // After a partial extension, the grants belong to different bundles, which one call cannot extend.
    for (const [first, ...others] of groupByBundle(active)) {
      const more = others.length > 0 ? others.map(other => ({ extends: other.id })) : undefined;
      const response = await change('Grants/Request', { extends: first.id, more, duration_ms, justification });
      extensions.push(...(response.members ?? [response.grant]));
    }
    notify(describeRequested({ grant: extensions[0], members: extensions }));
    onClose();
  });
  const hasEnded = active.length === 0;
  const deadlines = new Set(active.map(each => moment(each.deadline_ms)));
  return html`
    <${Dialog} title="Extend access" onClose=${onClose}>
      ${grants.map(each => each.ended_ms && html`<${EndedNote} key=${each.id} grant=${each}>It can no longer be extended.<//>`)}
      ${
        hasEnded
          ? html`<p>You can request the access again with this reason.</p>`
          : html`
        <p>Extend ${isOwn(grant) ? 'your' : ownerOf(grant)} access to ${resourcesOf(active)} beyond ${deadlines.size > 1 ? 'the current deadlines' : [...deadlines]}. An extension is approved like any other request.</p>
        <${TokenDeadline} grant=${active.find(each => each.token_sha256) ?? grant} />`
      }
      <form onSubmit=${run}>
        ${!hasEnded && html`<${Choice} label="Additional time" options=${MORE} isChosen=${ms => ms === duration_ms} onValue=${setDuration} />`}
        <${Field} label="Reason" placeholder="Why you need more time" as="textarea" rows="2" required value=${justification} onValue=${setWhy} />
        <${Failure} error=${!hasEnded && error} />
        <div class="buttons end">
          <${Button} onClick=${onClose}>Cancel<//>
          ${
            hasEnded
              ? html`<a class="button primary" href=${linkToRequestAgain(grants, justification || undefined)} onClick=${onClose}>Request again</a>`
              : html`<${Button} kind="primary" type="submit" busy=${busy}>Request extension<//>`
          }
        </div>
      </form>
    <//>`;
}

// --- Ending ----------------------------------------------------------------------------------------------------------

const haveStarted = grants => grants.some(grant => grant.activated_ms);

/**
 * Returns the label of the button that ends the grants.
 * @param {Grant[]} grants
 */
export const finishLabel = grants => (!haveStarted(grants) ? 'Withdraw' : isOwn(grants[0]) ? "I'm done" : 'End access');

/** Returns [title, effect, result] for the Finish dialog. */
function describeFinish(grants) {
  const [grant] = grants,
    owner = ownerOf(grant),
    resource = resourcesOf(grants);
  const started = resourcesOf(grants.filter(each => each.activated_ms)),
    others = resourcesOf(grants.filter(each => !each.activated_ms));
  if (started)
    return [
      isOwn(grant) ? 'Are you done?' : `End ${owner} access?`,
      `${owner} access to ${started} will end now, and ${isOwn(grant) ? 'your' : 'their'} open sessions there will be terminated.${others && ` The request for ${others} will be withdrawn.`}`,
      `Done. ${owner} ${grants.length > 1 ? `grants for ${resource} have` : `grant for ${resource} has`} ended`,
    ];
  if (grant.extends)
    return [
      'Withdraw this extension?',
      `${owner} access to ${resource} will not be extended. It continues until its current deadline.`,
      `Withdrawn: the extension for ${resource}`,
    ];
  return [
    'Withdraw this request?',
    `${isOwn(grant) ? 'You' : plainPerson(grant.subject)} will not get access to ${resource}.`,
    `Withdrawn: the request for ${resource}`,
  ];
}

async function finish(grants) {
  // Complete would end all access if an extension had just been approved, so extensions are cancelled one by one.
  const isExtension = !haveStarted(grants) && grants[0].extends;
  for (const members of isExtension ? grants.map(grant => [grant]) : groupByBundle(grants)) {
    const method = haveStarted(members) || members.length > 1 ? 'Grants/Complete' : 'Grants/Cancel';
    await changeMembers(method, members, { reason: haveStarted(members) ? 'done' : 'no longer needed' });
  }
}

/**
 * Completes the active grants, and withdraws the requests and the grants that have not started.
 * @param {DialogProps} props
 */
export function Finish({ grants, onClose }) {
  // The dialog acts on the state that it described first, so that an approval cannot turn a withdrawal into the end of all access.
  const [described] = useState(grants);
  const [title, effect, result] = describeFinish(described);
  const open = grants.filter(grant => !grant.ended_ms);
  const { run, busy, error } = useAction(async () => {
    await finish(open);
    notify(result);
    onClose();
  });
  if (!busy && (open.length === 0 || (haveStarted(open) && !haveStarted(described))))
    return html`
      <${Dialog} title=${title} onClose=${onClose}>
        ${
          open.length === 0
            ? grants.map(grant => html`<${EndedNote} key=${grant.id} grant=${grant} />`)
            : html`<p class="failure" role="alert">The access has started in the meantime, so the request can no longer be withdrawn.</p>`
        }
        <div class="buttons end"><${Button} onClick=${onClose}>Close<//></div>
      <//>`;
  return html`
    <${Dialog} title=${title} onClose=${onClose}>
      <p>${effect}</p>
      <${Failure} error=${error} />
      <div class="buttons end">
        <${Button} onClick=${onClose}>Keep it<//>
        <${Button} kind="primary" busy=${busy} onClick=${run}>${finishLabel(described)}<//>
      </div>
    <//>`;
}
