# Settings for scripts/lint.
printWidth: 120
tabWidth: 2
# The console's templates must not be wrapped: htm removes white space that contains a line break, unlike HTML.
embeddedLanguageFormatting: "off"
overrides:
  - files: client/integrations/console/pages/*.js
    options:
      singleQuote: true
      arrowParens: avoid
  - files: "*.md"
    options:
      proseWrap: always
      plugins: [./scripts/prettier-tables.mjs]
