"""Usage: plain_server.py DIRECTORY

A small MCP server over standard input, for tests that start many servers or need exact control over the JSON. It
appends its pid to DIRECTORY/started, and the name of each called tool to DIRECTORY/calls. Its list has one tool on each
page."""

import json
import os
import pathlib
import subprocess
import sys
import threading
import time

DIRECTORY = pathlib.Path(sys.argv[1])


def record(name, line):
    with open(DIRECTORY / name, "a") as file:
        print(line, file=file)


def wait(tag):
    """Runs until the file DIRECTORY/TAG.done exists."""
    (DIRECTORY / f"{tag}.running").touch()
    while not (DIRECTORY / f"{tag}.done").exists():
        time.sleep(0.05)
    return "done"


def start_job(tag):
    """Starts a job that detaches like a daemon and ignores SIGTERM, and returns its pid. The job runs until the file
    DIRECTORY/TAG.done exists, or DIRECTORY is removed."""
    job = 'trap "" TERM; echo $$; exec >&-; while [ -d "$1" ] && [ ! -e "$1/$2.done" ]; do sleep 0.2; done'
    command = ["setsid", "--fork", "sh", "-c", job, "-", DIRECTORY, tag]
    return int(subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE).stdout)


def describe_process(path):
    return {
        "uid": os.getuid(),
        "home": os.environ["HOME"],
        "can_read": os.access(path, os.R_OK, effective_ids=True),
        "capabilities": int(pathlib.Path("/proc/self/status").read_text().partition("CapPrm:")[2].split()[0], 16),
    }


TOOLS = {"pid": os.getpid, "wait": wait, "process": describe_process, "mirror": None, "job": start_job} | dict.fromkeys(
    ["move", "read_all", "github/list_issues", "context7:get-docs", "Create Share", "größe", "drop"], lambda **_: "done"
)


def respond(message, line):
    params, result = message.get("params", {}), {}
    if message["method"] == "initialize":
        result = {
            "protocolVersion": params["protocolVersion"],
            "capabilities": {"tools": {}},
            "serverInfo": {"name": "plain", "version": "1"},
        }
    elif message["method"] == "tools/list":
        page = int(params.get("cursor", 0))
        result = {"tools": [{"name": list(TOOLS)[page], "inputSchema": {"type": "object"}}]} | (
            {"nextCursor": str(page + 1)} if page + 1 < len(TOOLS) else {}
        )
    elif message["method"] == "tools/call":
        record("calls", params["name"])
        params["name"] = {"pause": "wait"}.get(params["name"], params["name"])  # The same tool under another grant.
        if params["name"] == "mirror":  # Return the request's original characters.
            os.write(
                1,
                b'{"jsonrpc":"2.0","id":%d,"result":{"content":[],"structuredContent":%s}}\n'
                % (message["id"], line.strip().encode()),
            )
            return
        if error := params["arguments"].pop("error", None):  # Respond like a relay, and keep running.
            os.write(1, json.dumps({"jsonrpc": "2.0", "id": message["id"], "error": error}).encode() + b"\n")
        if values := params["arguments"].pop("values", None):
            text = json.dumps({"jsonrpc": "2.0", "id": message["id"], "result": {"a": [0.5] * values}})
            TOOLS[params["name"]](**params["arguments"])
            print(text, flush=True)
            return
        result = {"content": [{"type": "text", "text": json.dumps(TOOLS[params["name"]](**params["arguments"]))}]}
    os.write(1, json.dumps({"jsonrpc": "2.0", "id": message["id"], "result": result}).encode() + b"\n")


record("started", os.getpid())
for received in sys.stdin:
    if "id" in (parsed := json.loads(received)):
        threading.Thread(target=respond, args=(parsed, received), daemon=True).start()
