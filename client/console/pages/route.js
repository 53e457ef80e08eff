// Where one is stands behind the # of the address: #/request/01J...?from=... So a link from elsewhere works, and the server has
// one page.

import { observable } from './observable.js';

function read() {
  const [path, query = ''] = location.hash.replace(/^#\/?/, '').split('?');
  return { path: path.split('/').map(decodeURIComponent), query: new URLSearchParams(query), isBare: location.hash === '' };
}

/** {path, query, isBare}; `isBare`: the address names no page. */
export const route = observable(read());
addEventListener('hashchange', () => route.set(read()));

/** link('request', id), link('evidence', {resource: 'db/prod/orders'}) */
export function link(...parts) {
  const query = typeof parts.at(-1) === 'object' ? new URLSearchParams(parts.pop()) : '';
  return `#/${parts.map(encodeURIComponent).join('/')}${String(query) && `?${query}`}`;
}

export function go(...parts) {
  location.hash = link(...parts);
}

/** As go, but instead of where one is: "back" doesn't lead there again. */
export function land(...parts) {
  location.replace(link(...parts));
}
