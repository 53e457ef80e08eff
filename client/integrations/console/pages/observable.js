// Observable values that change independently of the pages, such as the user's identity, the stream's state and the latest notice.

import { useEffect, useState } from './preact.js';

/** @template T @param {T} value */
export function observable(value) {
  const listeners = new Set();
  return {
    get: () => value,
    set(next) {
      if (next === value) return;
      value = next;
      for (const listener of [...listeners]) listener(value);
    },
    /** Adds a listener. Returns a function that removes it. */
    listen(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
  };
}

/** Returns the value of an observable, and renders the component again when it changes. */
export function useValue(source) {
  const [value, setValue] = useState(source.get());
  useEffect(() => {
    setValue(source.get());
    return source.listen(setValue);
  }, [source]);
  return value;
}
