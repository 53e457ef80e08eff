#!/bin/sh
# Usage: mcp_server.sh
#
# An MCP server that needs only BusyBox. Its tool `pid` returns its process ID.
while read -r line; do
  id=$(echo "$line" | sed -nE 's/.*"id": ?("[^"]*"|[0-9]+).*/\1/p')
  case $line in
  *'"initialize"'*) result='{"protocolVersion":"2025-11-25","capabilities":{"tools":{}},"serverInfo":{"name":"shell","version":"1"}}' ;;
  *'"tools/list"'*) result='{"tools":[{"name":"pid","inputSchema":{"type":"object"}}]}' ;;
  *'"tools/call"'*) result='{"content":[{"type":"text","text":"'$$'"}]}' ;;
  *) result='{}' ;;
  esac
  [ -z "$id" ] || printf '{"jsonrpc":"2.0","id":%s,"result":%s}\n' "$id" "$result"
done
