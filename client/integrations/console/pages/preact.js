// The part of Preact and htm that the pages use. ../README.md#pages-without-a-build-step describes how to update them.

import htm from './htm.js';
import { h } from './preact_core.js';

export { createContext, render } from './preact_core.js';
export * from './preact_hooks.js';

/** The tag of template literals that contain markup. */
export const html = htm.bind(h);
