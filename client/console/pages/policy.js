// What the policies say of a request before it is made. The cluster decides, by proto/policy/; this tells people beforehand
// what it will ask of them, so it looks at the rules in the same order and leaves out what only the cluster knows.

const DEFAULT_MAX_MS = 30 * 24 * 3600_000;

/** The resources of the roles approver, operator and auditor begin so. Only a rule that names one exactly gives the role. */
export const ROLES = 'lapse/roles/';
const isRole = resource => ['approver', 'operator', 'auditor'].some(role => resource === ROLES + role);
const ROLE_MS = 2 * 3600_000, ROLE_MAX_MS = 24 * 3600_000;

/** What holds as long as there is no policy. */
const BUILT_IN = { name: '', description: 'No policy is in force: you may ask for anything, and one approver decides.' };

/** "db/prod/*" covers "db/prod/orders" and "db/prod/*". */
export function covers(pattern, resource) {
  return pattern === '*' || pattern === resource || (pattern.endsWith('/*') && resource.startsWith(pattern.slice(0, -1)));
}

const overlaps = (a, b) => covers(a, b) || covers(b, a);

const matches = (pattern, name) => (pattern.endsWith('*') ? name.startsWith(pattern.slice(0, -1)) : pattern === name);

/** Whether one of the patterns takes in this person, by name or by group; no pattern takes in everybody. */
export function isNamed(patterns, me, groups) {
  return patterns.length === 0 || patterns.some(pattern => [me.name, ...groups].some(name => matches(pattern, name)));
}

/** All rules in the order in which they decide, each with its policy's name. */
export function rulesOf(policies) {
  const sorted = [...policies].sort((a, b) => (a.priority ?? 0) - (b.priority ?? 0) || (a.name < b.name ? -1 : 1));
  const rules = sorted.flatMap(policy => (policy.rules ?? []).map(rule => ({ ...rule, policy: policy.name })));
  return rules.length > 0 ? rules : [BUILT_IN];
}

export const longest = rule => (rule.resources?.every(isRole)
  ? Math.min(rule.max_duration_ms || ROLE_MS, ROLE_MAX_MS)
  : rule.max_duration_ms || DEFAULT_MAX_MS);

function denies(rule, { resource, actions }) {
  const isAbout = !rule.actions || actions.some(action => rule.actions.includes(action));
  return rule.deny && isAbout && (rule.resources ?? []).some(pattern => overlaps(pattern, resource));
}

function allows(rule, { resource, actions, emergency }) {
  const isAbout = isRole(resource)
    ? Boolean(rule.resources?.includes(resource))
    : !rule.resources || rule.resources.some(pattern => covers(pattern, resource));
  const isWithin = !rule.actions || actions.every(action => rule.actions.includes(action));
  return !rule.deny && Boolean(rule.break_glass) === emergency && isAbout && isWithin && !(rule.no_wildcards && resource.endsWith('*'));
}

/** Whether the rule of this request, as it is in force now, lets an approver decide it together with others. `rules`: of rulesOf. */
export function goesTogether(rules, grant) {
  const rule = rules.find(each => each.policy === grant.policy && each.name === grant.rule);
  return Boolean(rule?.approve_together) && allows(rule, { ...grant, emergency: false }) && grant.duration_ms <= longest(rule);
}

/** Whether the whole text is as a TextRule wants it. Its patterns are a part of what regular expressions are. */
function fits(rule, text) {
  if (!rule) return true;
  if (text.trim() === '') return !rule.required;
  return [...text.trim()].length >= (rule.min_length ?? 0) && (!rule.pattern || new RegExp(`^(?:${rule.pattern})$`).test(text));
}

/** What of the request the rule doesn't take: "duration", "justification", "ticket". */
function unmet(rule, request) {
  const tests = {
    duration: request.durationMs <= longest(rule),
    justification: fits(rule.justification, request.justification),
    ticket: fits(rule.ticket, request.ticket),
  };
  return Object.keys(tests).filter(name => !tests[name]);
}

/**
 * Which rule will hold: {rule, denied, missing, quicker}. The first that is met; otherwise the first that is about it, with what is
 * missing. `quicker`: {rule, missing} by which nobody would have to agree.
 * `request`: {resource, actions, durationMs, justification, ticket, emergency}
 */
export function foresee(rules, request) {
  const denied = rules.find(rule => denies(rule, request));
  if (denied) return { rule: denied, denied: true, missing: [] };
  const isTaken = rules.some(rule => !rule.deny && !rule.fallback && rule.resources?.some(pattern => overlaps(pattern, request.resource)));
  const candidates = rules.filter(rule => allows(rule, request) && !(rule.fallback && isTaken));
  const rule = candidates.find(candidate => unmet(candidate, request).length === 0) ?? candidates[0];
  const atOnce = !rule?.automatic && candidates.find(candidate => candidate.automatic);
  const quicker = atOnce && { rule: atOnce, missing: unmet(atOnce, request) };
  return { rule, denied: false, missing: rule ? unmet(rule, request) : [], quicker };
}

// ---- Who decides

/** A grant's steps with who has approved: [{count, approvers, by: [Approval]}]. Approvals count for the first step that isn't complete. */
export function progress(grant) {
  const namesOf = step => (step.approvers ?? '').split(' ').filter(Boolean);
  const steps = (grant.steps ?? [{}]).map(step => ({ count: step.count ?? 1, approvers: namesOf(step), by: [] }));
  for (const approval of grant.approvals ?? []) steps.find(step => step.by.length < step.count)?.by.push(approval);
  return steps;
}

/** It has all that it takes, and begins when its subject, whom nobody has seen yet, logs in. */
export const awaitsLogin = grant => grant.state === 'PENDING'
  && ((grant.automatic && !grant.needs_manual_approval) || progress(grant).every(step => step.by.length >= step.count));

/** Whether it waits for this one: as far as a page can know it, since groups stand in the login. */
export function waitsFor(grant, me, groups = []) {
  const asks = grant.requester === me.name || grant.responsible === me.name, isOwn = asks || grant.subject === me.name;
  const hasDecided = (grant.approvals ?? []).some(approval => approval.approver === me.name);
  const mayDecide = me.roles.includes('approver') && (!isOwn || (grant.self_approval && asks));
  const step = progress(grant).find(each => each.by.length < each.count);
  return grant.state === 'PENDING' && !awaitsLogin(grant) && mayDecide && !hasDecided && isNamed(step?.approvers ?? [], me, groups);
}
