#!/usr/bin/python3
"""Checks that each C file that reads a file or parses a typed value has a row in the table of inputs."""

import pathlib
import re
import sys

ROOT = pathlib.Path(sys.argv[1]).resolve() if len(sys.argv) > 1 else pathlib.Path(__file__).resolve().parents[2]
TABLE = "tests/e2e/cli/inputs.py"
READS = re.compile(
    r"\b(settings_read|ini_read|yaml_read_file|line_file_read|secret_(read\w*|parse)|audit_file_read|bom_open|gzopen"
    r"|certificate_file_(read|check)\w*|pem_file_(read|key)|private_file_(read|open)|BIO_new_file|json_load_file"
    r'|endpoint_list_parse|time_parse_\w+|pki_read_passphrase)\(|\bfopen\(.*"r|\bopen(at)?\(.*O_RDONLY'
)
NOT_A_FILE_OF_USERS = re.compile(r'"/(proc|sys|dev)/|O_DIRECTORY')

# No person writes the files that these read. They are the kernel's, or Lapse's own state (docs/internals/formats.md).
READERS_OF_STATE = """
base/descriptors.c base/replace_file.c bench/harness/process.c bench/lapse/sidecar.c
client/agent/connections/stop_proof.c client/agent/programs/program_files.c client/agent/sessions/local_processes.c
client/agent/observe/observation.c
client/agent/sessions/local_records.c client/audit/auditor/audit_statements.c client/cli/commands/cmd_archive.c
client/cli/login/login.c client/integrations/common/server_record.c client/integrations/console/entry.c
client/integrations/mcp/call_record.c client/integrations/mcp/server_records.c client/integrations/pam/orphans.c
client/lib/membership.c client/lib/program/program.c client/point/cgroup.c client/point/history_file.c
client/point/location.c client/point/machine.c net/resolver.c node/audit/audit_sign.c node/audit/db/audit_db.c
node/audit/db/audit_origin.c node/shared/memory.c raft/log/disk_posix.c bench/profiles/commands.c net/tls/kept_crls.c
"""
# PAM, cron and at define the syntax of the files that these read. tests/integrations/pam/ tests them.
READERS_OF_SYSTEM_FILES = "client/agent/sessions/pam_services.c client/agent/sessions/scheduled_work.c"


def is_reader(path):
    lines = path.read_text(encoding="utf-8").splitlines()
    return any(READS.search(line) and not NOT_A_FILE_OF_USERS.search(line) for line in lines)


rows = set(re.findall(r"[\w/]+\.c\b", (ROOT / TABLE).read_text(encoding="utf-8")))
listed = rows | {*READERS_OF_STATE.split(), *READERS_OF_SYSTEM_FILES.split()}
sources = [
    path for top in ("base", "bench", "client", "net", "node", "proto", "raft") for path in ROOT.glob(f"{top}/**/*.c")
]
readers = {str(path.relative_to(ROOT)) for path in sources if is_reader(path)}
wrong = [
    f"{name} reads an input; name it in a row of {TABLE}, or in READERS_OF_STATE if no person writes that input"
    for name in sorted(readers - listed)
]
wrong += [f"{name} no longer exists; remove it from the list" for name in sorted(listed) if not (ROOT / name).exists()]
print("\n".join(wrong) or f"all {len(readers)} readers are listed")
sys.exit(bool(wrong))
