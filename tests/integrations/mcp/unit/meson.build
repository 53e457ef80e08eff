# The messages that AI agents and MCP servers send to the MCP gateway.
unit_programs += {'mcp': [files('test_mapping.c', 'test_message.c'), mcp_dep]}
