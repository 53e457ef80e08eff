# The messages that AI agents and MCP servers send to the MCP gateway.
unit_programs += {'mcp': [files('unit/test_mapping.c', 'unit/test_message.c'), mcp_dep]}

fuzz_targets += {'mcp': [mcp_dep], 'mcp_http': [mcp_dep]}
fuzz_directories += {'mcp': meson.current_source_dir() / 'fuzz', 'mcp_http': meson.current_source_dir() / 'fuzz'}
checked += executable('make-corpus', 'fuzz/make_corpus_mcp.c', seed_writer, dependencies: base_dep)
