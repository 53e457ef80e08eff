// The request form. It uses the policies to show what the user may request, for how long, and which approvals are required.

import { html, useEffect, useLayoutEffect, useRef, useState } from './preact.js';
import { call, change, outage } from './api.js';
import { MEMBERS_MAX } from './bundles.js';
import { useGrants, useQuery } from './data.js';
import { describeRequested } from './grant_dialogs.js';
import { useLocks } from './lock_status.js';
import { Cards, cardsOf } from './my_access.js';
import { awaitsLogin, covers, predictRule, longest, rulesOf } from './policy.js';
import { go, land, link } from './route.js';
import { IN, findDraft, info, isRefused, keepDraft, state } from './session.js';
import { count, deciders, plain, plainPerson, shown } from './text.js';
import { duration, parseDuration } from './time.js';
import { Button, Choice, Failure, Field, Loading, PageHead, notify, useAction } from './ui.js';

const MINUTE = 60_000;
const TIMES = [15, 30, 60, 120, 240, 480].map(minutes => minutes * MINUTE);
const OTHER = 'other';
const FEW = 12; // Maximum number of resources in the hint.
const FIND_MS = 3000;
const TYPING_MS = 500; // Pause in typing after which the form looks up the resource.
const LIVE = ['PENDING', 'APPROVED', 'ACTIVE'];

/** Shows the form. If the link names access that the user already has or has requested, it shows that grant first. */
export function Request({ query }) {
  const [wantsForm, setWantsForm] = useState(
    () => !query.get('resource') || query.has('subject') || query.getAll('resource').length > 1,
  );
  const subject = info.get().name;
  const { grants, isComplete, error } = useGrants(
    query.get('resource') ? { subject, states: LIVE } : null,
    grant => grant.subject === subject && LIVE.includes(grant.state),
  );
  const existing = (grants ?? []).filter(
    grant =>
      covers(grant.resource, query.get('resource')) &&
      splitActions(query.get('actions') ?? '').every(action => grant.actions.includes(action)),
  );
  const showsExisting = !wantsForm && existing.length > 0,
    hasShownExisting = useRef(false);
  useLayoutEffect(() => {
    // The request was denied or has otherwise ended. "My access" shows the outcome, which an empty form would hide.
    if (hasShownExisting.current && !showsExisting && !wantsForm) land('');
    hasShownExisting.current = showsExisting;
  }, [showsExisting]);
  if (showsExisting) return html`<${Existing} grants=${existing} onAnother=${() => setWantsForm(true)} />`;
  return html`<${NewRequest} query=${query} isReady=${wantsForm || isComplete || error} />`;
}

function Existing({ grants, onAnother }) {
  const { accesses, waiting } = cardsOf(grants),
    locks = useLocks(grants);
  const [title, lead] =
    accesses.length > 0
      ? ['Your request is approved', 'You already have a grant for this access.']
      : [
          'Your request is waiting for approval',
          'You have already requested this access. This page updates automatically.',
        ];
  return html`
    <${PageHead} title=${title} lead=${lead} />
    <section class="first"><h2 class="visually-hidden">Your requests</h2>
      <${Cards} bundles=${[...accesses, ...waiting]} locks=${locks} />
      <div class="buttons"><${Button} onClick=${onAnother}>Create another request<//></div>
    </section>`;
}

function NewRequest({ query, isReady }) {
  const { response, error } = useQuery(
    'Policies/List',
    { mine: true },
    { list: 'policies', after: ['EVENT_POLICY_APPLIED', 'EVENT_POLICY_REMOVED'] },
  );
  return html`
    <${PageHead} title="Request access" lead="Choose the shortest duration that you need. You can request an extension later." />
    <${Failure} error=${error} />
    ${response && isReady ? html`<${Form} rules=${rulesOf(response.policies)} query=${query} />` : !error && html`<${Loading} />`}`;
}

const splitActions = text => [...new Set(text.split(/[\s,]+/).filter(Boolean))];

/** Returns the resources of a link as [{key, resource, actions}]. The nth parameter `actions` applies to the nth and later resources. */
function itemsOf(query) {
  const actions = query.getAll('actions');
  return (query.has('resource') ? query.getAll('resource') : [''])
    .slice(0, MEMBERS_MAX)
    .map((resource, key) => ({ key, resource, actions: splitActions(actions[key] ?? actions.at(-1) ?? '') }));
}

/** Returns the form's initial values: a draft that survived an expired login, or the values from a link. */
const begin = query =>
  findDraft() ?? {
    items: itemsOf(query),
    subject: query.get('subject') ?? '',
    durationMs: 30 * MINUTE,
    justification: query.get('justification') ?? '',
    ticket: '',
    emergency: false,
    binds: null,
  };

const isComplete = request =>
  request.resource && request.actions.length > 0 && request.durationMs > 0 && request.justification.trim();

/** Returns a warning if no enforcement point serves the resource and actions. A failed lookup never blocks the request. */
async function findMissing({ resource, actions, emergency }) {
  if (emergency || outage.get()) return null;
  const lookup = call(
    'Grants/FindOffer',
    { resource: resource.trim(), actions },
    { signal: AbortSignal.timeout(FIND_MS) },
  );
  return lookup.then(
    found => found.message,
    () => null,
  );
}

/** Returns whether no enforcement point covers the resource. The result is false while the user is typing, and if the lookup fails. */
function useIsUncovered({ resource, actions }) {
  const typed = JSON.stringify({ resource: resource.trim(), actions });
  const [settled, setSettled] = useState(typed);
  useEffect(() => {
    const timer = setTimeout(setSettled, TYPING_MS, typed);
    return () => clearTimeout(timer);
  }, [typed]);
  const canLookUp = settled === typed && resource.trim() && actions.length > 0;
  const { response } = useQuery(canLookUp ? 'Grants/FindOffer' : null, JSON.parse(settled));
  return Boolean(canLookUp && response?.uncovered);
}

/**
 * Returns whether to bind the grant to the browser's address. Unless the user has chosen, the grant is bound if the rule requires a
 * network, or if the resource is a database for which the rule allows a password only with a binding.
 */
function shouldBind(request, rule, offers) {
  const isDatabase = offers.some(offer => offer.connectable && covers(request.resource.trim(), offer.resource));
  const isNeeded =
    rule?.bind_network ||
    (isDatabase && rule?.token === 'TOKEN_BOUND' && !rule.bind_spiffe_id && !rule.bind_certificate);
  return Boolean(info.get().network && (request.binds ?? (isNeeded && !request.subject)));
}

async function submit(request, binds) {
  const [first, ...more] = request.items.map(({ resource, actions }) => ({ resource: resource.trim(), actions }));
  const response = await change('Grants/Request', {
    subject: request.subject || info.get().name,
    ...first,
    ...(more.length > 0 && { more }),
    justification: request.justification,
    ticket: request.ticket.trim(),
    duration_ms: request.durationMs,
    break_glass: request.emergency,
    ...(binds && { binding: { networks: [info.get().network] } }),
  });
  notify(
    (response.members ?? [response.grant]).every(awaitsLogin)
      ? `Approved. Access starts when ${plainPerson(response.grant.subject)} logs in for the first time`
      : describeRequested(response),
  );
  go('');
}

function Form({ rules, query }) {
  const [request, setRequest] = useState(() => begin(query));
  useLayoutEffect(() => keepDraft(request), [request]);
  useLayoutEffect(() => () => state.get() === IN && !isRefused() && keepDraft(null), []); // Discard the draft when the user leaves the form, but not after a logout or a lock.
  const set = name => value => setRequest(before => ({ ...before, [name]: value }));
  // Each resource is a separate request to the policies.
  const members = request.items.map(item => ({ ...request, ...item }));
  const forecasts = members.map(member => predictRule(rules, member));
  // The resources and actions that enforcement points serve. The page size is fixed.
  const offers = useQuery('Grants/ListOffers', { page_size: undefined }, { list: 'offers' }).response?.offers ?? [];
  const binds = members.some((member, i) => shouldBind(member, forecasts[i].rule, offers));
  const what = JSON.stringify(request.items);
  // The warning that no enforcement point serves the request, as {what, message, isMeant}.
  const [missing, setMissing] = useState({});
  const isMissing = missing.what === what;
  const { run, busy, error } = useAction(async () => {
    const message =
      !(isMissing && missing.isMeant) && (await Promise.all(members.map(findMissing))).filter(Boolean).join('; ');
    return message ? setMissing({ what, message }) : submit(request, binds);
  });
  const isPossible = members.every(isComplete) && forecasts.every(forecast => forecast.rule && !forecast.denied);
  return html`
    <form class="split" onSubmit=${run}>
      <div class="form">
        <${What} rules=${rules} offers=${offers} request=${request} set=${set} />
        <${HowLong} forecasts=${forecasts} request=${request} set=${set} />
        <${Why} forecasts=${forecasts} request=${request} set=${set} />
        ${info.get().network && html`<${Bind} network=${info.get().network} binds=${binds} onValue=${set('binds')} />`}
        ${
          isMissing &&
          html`
          <${Failure} error=${missing} />
          <label class="check">
            <input type="checkbox" checked=${Boolean(missing.isMeant)} onChange=${event => setMissing({ ...missing, isMeant: event.target.checked })} />
            <span>Request it anyway</span>
          </label>`
        }
        <${Failure} error=${error} />
        <div class="buttons">
          <${Button} kind="primary" type="submit" busy=${busy} disabled=${!isPossible}>Request access<//>
          <a class="button quiet" href=${link('')}>Cancel</a>
        </div>
      </div>
      <aside class="forecast ${members.some(member => member.resource) ? '' : 'unasked'}" aria-live="polite" aria-label="Predicted decision">
        ${members.map((member, i) => html`<${Forecast} key=${member.key} ...${forecasts[i]} request=${member} />`)}
      </aside>
    </form>`;
}

// --- The fields ------------------------------------------------------------------------------------------------------

function What({ rules, offers, request, set }) {
  const { items } = request;
  const [hadSubject] = useState(Boolean(request.subject)); // The field must not disappear when the user clears it.
  const allowsSubjects = items.some(item => predictRule(rules, { ...request, ...item, actions: [] }).rule?.subjects);
  const add = () =>
    set('items')([...items, { key: items.at(-1).key + 1, resource: '', actions: items.at(-1).actions, isAdded: true }]);
  const replace = (item, ...replacements) => set('items')(items.toSpliced(items.indexOf(item), 1, ...replacements));
  return html`
    ${items.map(
      (item, i) => html`
      <${Item} key=${item.key} number=${i + 1} rules=${rules} offers=${offers} request=${{ ...request, ...item }}
        set=${name => value => replace(item, { ...item, [name]: value })} onRemove=${i > 0 && (() => replace(item))} />`,
    )}
    ${
      !request.emergency &&
      items.length < MEMBERS_MAX &&
      html`<div class="buttons"><${Button} kind="plain small" onClick=${add}>Add another resource<//></div>`
    }
    ${(allowsSubjects || request.subject || hadSubject) && html`<${Field} label="Subject" placeholder="yourself" value=${request.subject} onValue=${set('subject')} />`}
    ${
      items.length === 1 &&
      rules.some(rule => rule.break_glass) &&
      html`
      <label class="check">
        <input type="checkbox" checked=${request.emergency} onChange=${event => set('emergency')(event.target.checked)} />
        <span><b>It is an emergency</b><br /><span class="soft">Break-glass access starts immediately and is reviewed afterwards</span></span>
      </label>`
    }`;
}

/** The fields of one resource. `number` starts at 1. */
function Item({ number, rules, offers, request, set, onRemove }) {
  const root = useRef(),
    suffix = number > 1 ? ` ${number}` : '';
  useLayoutEffect(() => {
    if (request.isAdded && !request.resource) root.current.querySelector('input').focus();
  }, []);
  const allowing = rules.filter(rule => !rule.deny && Boolean(rule.break_glass) === request.emergency);
  const suggestions = [
    ...new Set([...offers.map(offer => offer.resource), ...allowing.flatMap(rule => rule.resources ?? [])]),
  ]
    .filter(suggestion => suggestion !== '*')
    .sort();
  const served = offers.filter(offer => offer.resource === request.resource.trim()).map(offer => offer.action);
  const about = predictRule(rules, { ...request, actions: [] }).rule;
  const hint =
    request.resource && !about
      ? 'No policy allows you to request this resource.'
      : number === 1 &&
        suggestions.length > 0 &&
        html`You may request ${suggestions.slice(0, FEW).map((suggestion, i) => [i > 0 && ', ', html`<code>${shown(suggestion)}</code>`])}${
          suggestions.length > FEW && ` and ${count(suggestions.length - FEW, 'other resource')}`
        }.`;
  return html`
    <div class="request-item" ref=${root}>
      <${Field} label="Resource${suffix}" list="suggestions" class="mono" required placeholder="db/prod/orders" spellcheck="false" hint=${hint}
        value=${request.resource} onValue=${set('resource')} />
      ${number === 1 && html`<datalist id="suggestions">${suggestions.map(suggestion => html`<option value=${suggestion.replace(/\*$/, '')} />`)}</datalist>`}
      <${Actions} label="Action${suffix}" known=${served.length > 0 ? served : about && !about.actions ? [] : allowing.flatMap(rule => rule.actions ?? [])} chosen=${request.actions} onValue=${set('actions')} />
      ${onRemove && html`<${Button} kind="quiet small" aria-label="Remove resource ${number}" onClick=${onRemove}>Remove<//>`}
    </div>`;
}

/** Shows the actions that enforcement points or rules name as buttons, or an input field if there are none. */
function Actions({ label, known, chosen, onValue }) {
  if (known.length === 0) return html`<${TypedActions} label=${label} chosen=${chosen} onValue=${onValue} />`;
  const options = [...new Set([...known, ...chosen])].sort().map(action => [action, plain(action)]);
  const toggle = action =>
    onValue(chosen.includes(action) ? chosen.filter(each => each !== action) : [...chosen, action]);
  return html`<${Choice} label=${label} options=${options} several isChosen=${action => chosen.includes(action)} onValue=${toggle} />`;
}

/** The field keeps the text as it was typed, because the list of actions omits the separators. */
function TypedActions({ label, chosen, onValue }) {
  const [text, setText] = useState(chosen.join(', '));
  const type = typed => {
    setText(typed);
    onValue(splitActions(typed));
  };
  return html`<${Field} label=${label} required placeholder="read" spellcheck="false" value=${text} onValue=${type} />`;
}

function HowLong({ forecasts, request, set }) {
  const [other, setOther] = useState(() => (TIMES.includes(request.durationMs) ? null : duration(request.durationMs))); // The typed duration, or null if a preset is selected.
  const most = Math.min(...forecasts.map(({ rule }) => (rule && !rule.deny ? longest(rule) : Infinity)));
  const options = [...TIMES.filter(time => time <= most).map(time => [time, duration(time)]), [OTHER, 'Other']];
  const choose = value => {
    setOther(value === OTHER ? '' : null);
    if (value !== OTHER) set('durationMs')(value);
  };
  const type = text => {
    setOther(text);
    set('durationMs')(parseDuration(text));
  };
  return html`
    <${Choice} label="Duration" options=${options} isChosen=${value => value === (other === null ? request.durationMs : OTHER)} onValue=${choose} />
    ${
      other !== null &&
      html`
      <${Field} label="Custom duration" placeholder="1h 30m" value=${other} onValue=${type}
        hint=${request.durationMs > 0 ? duration(request.durationMs) : 'For example 45m, 1h 30m or 2d'} />`
    }`;
}

function Why({ forecasts, request, set }) {
  const required = forecasts.some(({ rule }) => rule?.ticket?.required),
    pattern = forecasts.map(({ rule, quicker }) => (quicker?.rule ?? rule)?.ticket?.pattern).find(Boolean),
    least = Math.max(...forecasts.map(({ rule }) => rule?.justification?.min_length ?? 0));
  return html`
    <${Field} label="Reason" as="textarea" rows="3" required value=${request.justification} onValue=${set('justification')}
      hint="${least ? `At least ${least} characters. ` : ''}Approvers and auditors read this reason." />
    <${Field} label=${required ? 'Ticket' : 'Ticket (optional)'} spellcheck="false"
      value=${request.ticket} onValue=${set('ticket')} hint=${pattern && html`For example <code>${plain(exampleOf(pattern))}</code>`} />`;
}

const Bind = ({ network, binds, onValue }) => html`
  <label class="check">
    <input type="checkbox" checked=${binds} onChange=${event => onValue(event.target.checked)} />
    <span><b>Bind to my IP address</b><br /><span class="soft">The access works only from ${network.split('/')[0]}. A policy can require this for a database password</span></span>
  </label>`;

/** Returns an example that matches a simple ticket pattern: "INC-[0-9]{1,8}" gives "INC-1234". */
function exampleOf(pattern) {
  const example = pattern.replace(/\[0-9\](\{[\d,]+\}|[+*])?/g, '1234');
  return new RegExp(`^(?:${pattern})$`).test(example) ? example : pattern;
}

// --- The predicted decision ------------------------------------------------------------------------------------------

const MISSING = {
  duration: rule => `At most ${duration(longest(rule))} at a time`,
  justification: rule => `A reason of at least ${rule.justification.min_length ?? 1} characters`,
  ticket: rule =>
    rule.ticket.pattern ? html`A ticket like <code>${plain(exampleOf(rule.ticket.pattern))}</code>` : 'A ticket',
};

/** Shows how the policies will treat one resource of the request. */
function Forecast({ rule, denied, missing, quicker, request }) {
  const isUncovered = useIsUncovered(request);
  return html`
  <div>
    ${request.items.length > 1 && request.resource && html`<p class="small"><code>${shown(request.resource)}</code></p>`}
    ${
      !request.resource
        ? html`<h2>Required approvals</h2><p class="soft">Enter a resource to see which approvals the request needs.</p>`
        : denied
          ? html`<h2>Not allowed</h2><p>${shown(rule.description || 'A policy denies this request.')}</p><${Source} rule=${rule} />`
          : !rule
            ? html`<h2>No policy allows this</h2><p class="soft">Request another resource, or fewer actions.</p>`
            : html`<${Allowed} rule=${rule} missing=${missing} quicker=${quicker} />`
    }
    ${
      isUncovered &&
      html`
      <p class="warning"><b>No enforcement point covers this resource.</b> A grant might have no effect. Check the spelling of the resource.</p>`
    }
  </div>`;
}

const Needs = ({ title, rule, missing }) => html`
  <h3>${title}</h3><ul>${missing.map(name => html`<li>${MISSING[name](rule)}</li>`)}</ul>`;

/** `quicker` is the {rule, missing} from predictRule. */
const Allowed = ({ rule, missing, quicker }) => html`
  <h2>${rule.automatic ? 'Automatic approval' : 'Needs approval'}</h2>
  <p>${shown(rule.description)}</p>
  ${
    rule.automatic
      ? html`<p class="soft">No approver is required. ${rule.break_glass && 'The access is reviewed afterwards.'}</p>`
      : html`<${Deciders} rule=${rule} />`
  }
  ${missing.length > 0 && html`<${Needs} title="The request still needs" rule=${rule} missing=${missing} />`}
  ${quicker && html`<${Needs} title="Automatic approval requires" ...${quicker} />`}
  ${rule.eligibility && html`<p class="soft">You must be eligible for this resource.</p>`}
  <${Source} rule=${rule} />`;

const Deciders = ({ rule }) => html`
  <ol class="steps">${(rule.steps ?? [{}]).map(
    step => html`
    <li><span class="step-mark" aria-hidden="true"></span><span>Needs ${deciders(step.count ?? 1, step.approvers)}</span></li>`,
  )}</ol>
  ${rule.decide_within_ms && html`<p class="soft">The request times out if it is not decided within ${duration(rule.decide_within_ms)}.</p>`}`;

const Source = ({ rule }) =>
  rule.policy &&
  html`
  <p class="soft small">Rule <code>${shown(rule.name)}</code> of the policy <code>${shown(rule.policy)}</code></p>`;
