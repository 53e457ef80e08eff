// A prettier plugin that leaves Markdown tables unchanged. prettier cannot wrap a cell, and would pad every row to the
// length of the longest cells.

export const parsers = {
  markdown: {
    astFormat: "mdast",
    locStart: (node) => node.position.start.offset,
    locEnd: (node) => node.position.end.offset,
    async parse(text, options) {
      const builtIn = options.plugins.find((plugin) => plugin.parsers?.markdown).parsers.markdown;
      return keepTables(await (await builtIn).parse(text, options), text);
    },
  },
};

// Returns the syntax tree with each table replaced by an HTML node, which prettier prints verbatim.
function keepTables(node, text) {
  if (node.type === "table") {
    const source = text.slice(node.position.start.offset, node.position.end.offset);
    return { type: "html", position: node.position, value: source.replace(/^ +/gm, "") };
  }
  if (node.children) node.children = node.children.map((child) => keepTables(child, text));
  return node;
}
