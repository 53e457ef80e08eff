// Routing by the URL fragment, as in #/request/01J...?from=... External links therefore work, although the server has only one page.

import { observable } from './observable.js';

/** Decodes a segment of the path. A segment with an invalid escape is returned unchanged. */
function decode(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

function read() {
  const [path, query = ''] = location.hash.replace(/^#\/?/, '').split('?');
  return {
    path: path.split('/').map(decode),
    query: new URLSearchParams(query),
    isBare: location.hash === '',
  };
}

/** The current route, as {path, query, isBare}. `isBare` is true if the URL names no page. */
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

/** Like go, but replaces the current history entry, so that Back does not return to it. */
export function land(...parts) {
  location.replace(link(...parts));
}
