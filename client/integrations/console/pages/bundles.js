// A bundle is a request for several resources. Its members are separate grants with the same bundle_id, which the pages show and
// change together. A grant without a bundle is treated as a bundle with one member.

import { change } from './api.js';
import { list, plain } from './text.js';

/**
 * A lapse.v1.Grant.
 * @typedef {Record<string, any>} Grant
 */

/** The maximum number of members, from lapse.v1.RequestRequest.more. */
export const MEMBERS_MAX = 8;

/** @type {(grant: Grant) => string} */
export const bundleIdOf = grant => grant.bundle_id ?? grant.id;

/**
 * Groups items by bundle. The bundles keep the order of the items, and the members of each have the order of their request.
 * @template T
 * @param {T[]} items
 * @param {(item: T) => Grant} grantOf
 * @returns {T[][]}
 */
export const groupByBundle = (items, grantOf = item => item) =>
  [...Map.groupBy(items, item => bundleIdOf(grantOf(item))).values()].map(members =>
    members.sort((a, b) => (grantOf(a).id < grantOf(b).id ? -1 : 1)),
  );

/**
 * Returns "db/orders", or "db/orders and k8s/prod".
 * @type {(grants: Grant[]) => string}
 */
export const resourcesOf = grants => list(grants.map(grant => plain(grant.resource)));

/**
 * Calls a method once for exactly these members of one bundle, and returns their new states. Throws CallError.
 * @param {string} method
 * @param {Grant[]} members
 * @param {object} fields The other fields of the request.
 * @returns {Promise<Grant[]>}
 */
export async function changeMembers(method, members, fields) {
  const [grant_id, ...others] = members.map(member => member.id);
  const response = await change(method, { grant_id, ...(others.length > 0 && { more_grant_ids: others }), ...fields });
  return (response.members ?? [response.grant]).filter(({ id }) => id === grant_id || others.includes(id));
}
