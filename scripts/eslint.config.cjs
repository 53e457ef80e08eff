// Settings for scripts/lint. This file is a CommonJS module, because only require() finds packages through NODE_PATH.
const js = require("@eslint/js");
const globals = require("globals");

const pages = "client/integrations/console/pages/**";
const copiedReleases = ["client/integrations/console/pages/{htm,preact_core,preact_hooks}.js"];

module.exports = [
  { ...js.configs.recommended, ignores: copiedReleases },
  {
    ignores: copiedReleases,
    rules: { "no-unused-vars": ["error", { argsIgnorePattern: "^_", ignoreRestSiblings: true }] },
  },
  { ignores: [pages], languageOptions: { globals: globals.node } },
  // Tests pass functions to a browser.
  { files: [pages, "tests/**"], languageOptions: { globals: globals.browser } },
];
