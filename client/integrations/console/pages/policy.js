// Predicts how the policies will treat a request before it is sent. The cluster makes the decision (proto/policy/). This module
// evaluates the rules in the same order, and omits the conditions that only the cluster can check.

const DEFAULT_MAX_MS = 30 * 24 * 3600_000;

/** The prefix of the resources that grant the approver, operator and auditor roles. A rule must name such a resource exactly. */
export const ROLES = 'lapse/roles/';
const isRole = resource => ['approver', 'operator', 'auditor'].some(role => resource === ROLES + role);
const ROLE_MS = 2 * 3600_000,
  ROLE_MAX_MS = 24 * 3600_000;

/** The rule that applies while no policy exists. */
const BUILT_IN = {
  name: '',
  description: 'No policy exists, so you may request any resource, and one approver must approve the request.',
};

/** "db/prod/*" covers "db/prod/orders" and "db/prod/*". */
export function covers(pattern, resource) {
  return (
    pattern === '*' || pattern === resource || (pattern.endsWith('/*') && resource.startsWith(pattern.slice(0, -1)))
  );
}

export const overlaps = (a, b) => covers(a, b) || covers(b, a);

const matches = (pattern, name) => (pattern.endsWith('*') ? name.startsWith(pattern.slice(0, -1)) : pattern === name);

/** Returns whether a pattern matches the user's name or groups. An empty list of patterns matches every user. */
export function isNamed(patterns, me, groups) {
  return patterns.length === 0 || patterns.some(pattern => [me.name, ...groups].some(name => matches(pattern, name)));
}

/** Returns all rules in evaluation order, each with the name of its policy. */
export function rulesOf(policies) {
  const sorted = [...policies].sort((a, b) => (a.priority ?? 0) - (b.priority ?? 0) || (a.name < b.name ? -1 : 1));
  const rules = sorted.flatMap(policy => (policy.rules ?? []).map(rule => ({ ...rule, policy: policy.name })));
  return rules.length > 0 ? rules : [BUILT_IN];
}

export const longest = rule =>
  rule.resources?.every(isRole)
    ? Math.min(rule.max_duration_ms || ROLE_MS, ROLE_MAX_MS)
    : rule.max_duration_ms || DEFAULT_MAX_MS;

function denies(rule, { resource, actions }) {
  const isAbout = !rule.actions || actions.some(action => rule.actions.includes(action));
  return rule.deny && isAbout && (rule.resources ?? []).some(pattern => overlaps(pattern, resource));
}

function allows(rule, { resource, actions, emergency }) {
  const isAbout = isRole(resource)
    ? Boolean(rule.resources?.includes(resource))
    : !rule.resources || rule.resources.some(pattern => covers(pattern, resource));
  const isWithin = !rule.actions || actions.every(action => rule.actions.includes(action));
  return (
    !rule.deny &&
    Boolean(rule.break_glass) === emergency &&
    isAbout &&
    isWithin &&
    !(rule.no_wildcards && resource.endsWith('*'))
  );
}

/** Returns whether the current version of the request's rule allows batch approval. `rules` is the result of rulesOf. */
export function allowsBatchApproval(rules, grant) {
  const rule = rules.find(each => each.policy === grant.policy && each.name === grant.rule);
  return (
    Boolean(rule?.approve_together) &&
    allows(rule, { ...grant, emergency: false }) &&
    grant.duration_ms <= longest(rule)
  );
}

/** Returns whether `text` satisfies a TextRule. TextRule patterns are a subset of regular expressions. */
function fits(rule, text) {
  if (!rule) return true;
  if (text.trim() === '') return !rule.required;
  return (
    [...text.trim()].length >= (rule.min_length ?? 0) &&
    (!rule.pattern || new RegExp(`^(?:${rule.pattern})$`).test(text))
  );
}

/** Returns the requirements of the rule that the request does not meet: "duration", "justification" or "ticket". */
function unmet(rule, request) {
  const tests = {
    duration: request.durationMs <= longest(rule),
    justification: fits(rule.justification, request.justification),
    ticket: fits(rule.ticket, request.ticket),
  };
  return Object.keys(tests).filter(name => !tests[name]);
}

/**
 * Predicts the rule that will apply, as {rule, denied, missing, quicker}. It is the first rule that the request satisfies, or else the
 * first that covers it, with the unmet requirements in `missing`. `quicker` is the {rule, missing} of a rule with automatic approval.
 * `request` is {resource, actions, durationMs, justification, ticket, emergency}.
 */
export function predictRule(rules, request) {
  const denied = rules.find(rule => denies(rule, request));
  if (denied) return { rule: denied, denied: true, missing: [] };
  const isTaken = rules.some(
    rule => !rule.deny && !rule.fallback && rule.resources?.some(pattern => overlaps(pattern, request.resource)),
  );
  const candidates = rules.filter(rule => allows(rule, request) && !(rule.fallback && isTaken));
  const rule = candidates.find(candidate => unmet(candidate, request).length === 0) ?? candidates[0];
  const automatic = !rule?.automatic && candidates.find(candidate => candidate.automatic);
  const quicker = automatic && { rule: automatic, missing: unmet(automatic, request) };
  return { rule, denied: false, missing: rule ? unmet(rule, request) : [], quicker };
}

// --- Approvals -------------------------------------------------------------------------------------------------------

/** Returns a grant's approval steps as [{count, approvers, by: [Approval]}]. Each approval counts for the first incomplete step. */
export function progress(grant) {
  const namesOf = step => (step.approvers ?? '').split(' ').filter(Boolean);
  const steps = (grant.steps ?? [{}]).map(step => ({ count: step.count ?? 1, approvers: namesOf(step), by: [] }));
  for (const approval of grant.approvals ?? []) steps.find(step => step.by.length < step.count)?.by.push(approval);
  return steps;
}

/** Returns whether the request has all approvals, and only waits for its subject's first login. */
export const awaitsLogin = grant =>
  grant.state === 'PENDING' &&
  ((grant.automatic && !grant.needs_manual_approval) || progress(grant).every(step => step.by.length >= step.count));

/** Returns whether the request waits for this user's approval. `groups` are the groups of the user's login. */
export function waitsFor(grant, me, groups = []) {
  const isRequester = grant.requester === me.name || grant.responsible === me.name,
    isOwn = isRequester || grant.subject === me.name;
  const hasDecided = (grant.approvals ?? []).some(approval => approval.approver === me.name);
  const mayDecide = me.roles.includes('approver') && (!isOwn || (grant.self_approval && isRequester));
  const step = progress(grant).find(each => each.by.length < each.count);
  return (
    grant.state === 'PENDING' &&
    !awaitsLogin(grant) &&
    mayDecide &&
    !hasDecided &&
    isNamed(step?.approvers ?? [], me, groups)
  );
}

/** Returns whether the grant allows access now or is scheduled to. Only such a grant can be revoked. */
export const isLive = grant => grant.state === 'ACTIVE' || grant.state === 'APPROVED';
