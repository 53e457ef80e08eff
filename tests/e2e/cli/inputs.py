"""The table of every file and typed value that people give to Lapse. test_inputs.py tests each row against the rule of
docs/reference/inputs.md, and tests/repository/check_inputs.py requires a row for each reader."""

import base64
import dataclasses
import hmac
import itertools
import json
import re
import runpy
import shutil
import signal
import sys
from collections.abc import Callable

from tests.e2e.cli.input_forms import BOM, FILE_FORMS, VALUE_FORMS, append, replace
from tests.support.harness import BUILD, LAPSE, LAPSED, ROOT, eventually, principal, run
from tests.support.login_cluster import Person

JOBS = {"name": "jobs", "when": [{"claim": "sub", "pattern": "*"}], "identity": "ci/{sub}", "new_key": True}


class Rejected(Exception):
    """The program has rejected the input with this message."""


@dataclasses.dataclass
class Input:
    name: str
    readers: str  # The files of the source that read it.
    clean: str | Callable  # The input, or a function of the site that returns it. {pki} is the directory of the keys.
    use: Callable  # Takes the site and the file's path, or the value. Returns the effect, or raises Rejected.
    accepts: str  # The general forms that must have the clean input's effect. The others may also be rejected.
    same: dict = dataclasses.field(default_factory=dict)  # Further forms that must have that effect.
    rejects: dict = dataclasses.field(default_factory=dict)  # Forms that must be rejected: (change, part of the error).
    # An invalid change of the input's end. Each accepted form must be rejected with it, which shows that the program
    # has read that far. It is for programs whose output does not show the effect.
    spoil: Callable | None = None
    forms: dict = dataclasses.field(default_factory=lambda: FILE_FORMS)
    omits: str = ""  # The general forms that are another valid input.
    names_line: bool = True  # False if another library parses the file, and does not report the line.
    needs: str | None = None  # The integration that reads it.
    upgrade_rule: str | None = None  # The function of debian/lapse-client.preinst that checks it, with its argument.

    @property
    def is_value(self):
        return self.forms is VALUE_FORMS

    def list_changes(self):
        """Returns the function of each form, by its name."""
        assert set(f"{self.accepts} {self.omits}".split()) <= set(self.forms)
        forms = {name: change for name, change in self.forms.items() if name not in self.omits.split()}
        return forms | self.same | {name: change for name, (change, _) in self.rejects.items()}


class Site:
    """A cluster with an issuer and a receiver of webhooks, and the files that several rows need."""

    def __init__(self, cluster, issuer, receiver):
        self.cluster, self.issuer, self.receiver = cluster, issuer, receiver
        self.dir, self.pki, self.node = cluster.dir, cluster.pki.dir, cluster.nodes[0]
        self.numbers = itertools.count()
        self.grant = cluster.request_active(resource="web/reports", duration_ms=3_600_000)
        self.write("keys.json", cluster.audit_keys())
        self.write("head.json", cluster.output("auditor", "audit", "head"))
        self.write("export.jsonl", cluster.output("auditor", "audit", "export"))
        cluster.apply_issuer(issuer, issuer="ci", person=None, workloads=[JOBS])
        cluster.apply_issuer(issuer, issuer="corp")
        run(LAPSE, "cluster", "plan", "--out", self.dir / "plan", "a.example.org", "--agent", "web1.example.org/web/*")
        run(LAPSE, "pki", "init", "--dir", self.dir / "other", "--domain", "example.org")

    def write(self, name, content):
        path = self.dir / name
        path.parent.mkdir(exist_ok=True, parents=True)
        path.write_bytes(content if isinstance(content, bytes) else content.encode())
        path.chmod(0o600)
        return path

    def read(self, *names):
        return "".join((self.dir / name).read_text() for name in names)

    def run(self, *command, user="operator", **variables):
        done = run(*command, check=False, env=self.cluster.environment(user) | variables, errors="replace")
        assert done.returncode in range(126), f"{command} has crashed: {done.stderr}"
        if done.returncode != 0:
            raise Rejected(done.stderr + done.stdout)
        return done.stdout

    def lapse(self, *args, **options):
        return self.run(LAPSE, *args, **options)

    def check_node(self, **flags):
        """Checks the node's configuration, in which these flags replace its own."""
        own = dict(flag[2:].split("=", 1) for flag in self.node.flags())
        own |= {name.replace("_", "-"): value for name, value in flags.items()}
        return self.run(LAPSED, "--check-config", *(f"--{name}={value}" for name, value in own.items()))

    def fresh_plan(self):
        return shutil.copytree(self.dir / "plan", self.dir / f"plan{next(self.numbers)}")


def lapse(*args, **options):
    """Returns a `use` that runs lapse. In the arguments, {} is the input, and {dir} is the site's directory."""
    return lambda site, given: site.lapse(*(arg.format(given, dir=site.dir) for arg in args), **options)


def check_config(command):
    """Returns a `use` that starts a service's own program, which takes half as long as starting it through lapse."""
    return lambda site, path: site.run(LAPSE.with_name(f"lapse-{command}"), "--config", path, "--check-config")


def files(*names):
    return lambda site: site.read(*names)


# --- Configuration files ----------------------------------------------------------------------------------------------

LINES = "crlf bom unterminated blank-lines trailing-spaces indented"
CLUSTER = (
    "[cluster]\nendpoints = 127.0.0.1:1,127.0.0.1:2\ncertificate = {pki}/dev1.pem\nkey = {pki}/dev1.key\n"
    "ca-file = {pki}/ca.pem\n"
)
AGENT = CLUSTER + (
    "[point]\nid = web1\nscope = web/*\ntermination = none\n[http]\nlisten = 127.0.0.1:1\nproxy = nginx\n"
    "[map admin]\nmatch.path = /admin/*\nmatch.host = a.example\nsubject = user:${header:X-Forwarded-User}\n"
    "resource = web/admin\naction.GET = read\n"
)
PROXY = CLUSTER + (
    "[point]\nid = db1\n[proxy]\nlisten = 127.0.0.1:1\n[database orders]\nresource = db/orders\nsession-roles = no\n"
    'server = unix:/run/postgresql/.s.PGSQL.5432\nrole.read = orders_read\nset.search_path = "$user", public\n'
)
PROBE = CLUSTER + "[target site]\nkind = http\nresource = web/a\naction = read\nurl = http://127.0.0.1:1/\n"
GATEWAY = (
    CLUSTER + "[point]\nid = mcp1\n[server]\nname = files\nurl = http://127.0.0.1:1/mcp\n[tool rm]\naction = write\n"
)


def quote_last_value(text):
    return re.sub(r"= (.*)\n$", r"= '\1'\n", text)


def configuration(name, readers, clean, use, rejects=None, prints_settings=False, **more):
    same = {
        "no spaces": replace(" = ", "="),
        "colons": replace(" = ", ": "),
        "tabs": replace(" = ", "\t=\t"),
        "spaces in brackets": lambda text: re.sub(r"(?m)^\[(.*)\]$", r"[ \1 ]", text),
        "concatenated files": replace("[", f"{BOM}# Another file.\n["),
    }
    rejects = {
        "a repeated setting": (FILE_FORMS["last-line-twice"], "is set twice, first in line"),
        "a quoted value": (quote_last_value, "quotes would be part of the value"),
        "a setting after its section": (lambda text: re.sub(r"\]\n(?!(.|\n)*\[)", "] ", text), "text after"),
        "an upper-case key": (lambda text: re.sub(r".*\n$", lambda line: line[0].upper(), text), "unknown setting"),
    } | (rejects or {})
    spoil = None if prints_settings else append("nonsense = 1\n")
    return Input(
        name,
        readers,
        clean,
        use,
        f"{LINES} no-break-space",
        same,
        rejects,
        spoil,
        upgrade_rule="check_syntax -",
        **more,
    )


def use_applications(site, path):
    """The console has no flag that only checks, so an invalid URL stops it after it has read the file."""
    try:
        site.run(LAPSE.with_name("lapse-console"), "--applications", path, "--public", "invalid")
    except Rejected as error:
        if "invalid --public URL" not in str(error):
            raise
    return True


def use_profiles(site, path):
    site.write("profiles/lapse/config", path.read_bytes())
    return site.lapse("profile", "list", "--output", "json", XDG_CONFIG_HOME=str(site.dir / "profiles"))


PAM_MODULE = BUILD / "client/integrations/pam/pam_lapse.so"
# Checks the account of dev1 with the service `input` of a directory. The flag 0x20 copies the log to standard error.
PAM_CLIENT = """\
import ctypes, sys
ctypes.CDLL(None).openlog(None, 0x20, 0)
pam, handle, converse = ctypes.CDLL("libpam.so.0"), ctypes.c_void_p(), ctypes.CFUNCTYPE(ctypes.c_int)(lambda: 19)
conversation = (ctypes.c_void_p * 2)(ctypes.cast(converse, ctypes.c_void_p))
if pam.pam_start_confdir(b"input", b"dev1", conversation, sys.argv[1].encode(), ctypes.byref(handle)) == 0:
    pam.pam_acct_mgmt(handle, 0)
"""


def use_pam_service(site, path):
    """Returns the check that the module would send to the agent, which it logs because no agent is listening."""
    log = run(sys.executable, "-S", "-c", PAM_CLIENT, path.parent, errors="replace").stderr
    if "denied: subject" not in log:
        raise Rejected(log)
    return set(re.findall(r"denied: (subject .*)", log))


CONFIGURATION_FILES = [
    configuration(
        "lapsed.conf",
        "base/ini_file.c base/settings_file.c node/config/config.c client/cli/commands/cmd_cluster_check.c",
        "[node]\nid = 1\n[login]\nendpoints = a.example:7400\n[log]\nlevel = warn\n",
        lambda site, path: site.run(LAPSED, "--config", path, "--print-config"),
        {"an endpoint without a port": (replace(":7400", ""), "is not host:port")},
        prints_settings=True,
    ),
    configuration(
        "agent.conf",
        "client/agent/config/config.c client/point/config.c",
        AGENT,
        check_config("agent"),
        {
            "a second path": (append("match.path = /billing/*\n"), "is set twice"),
            "a copied map": (append("[map admin]\nmatch.path = /billing/*\n"), "is set twice"),
            "a copied map with spaces": (append("[map  admin ]\nmatch.path = /billing/*\n"), "is set twice"),
            "a quoted name": (replace("[map admin]", '[map "admin"]'), "part of the name"),
            "a list of paths": (replace("/admin/*", "/admin, /billing"), "one map for each path"),
            **{
                f"the path {path!r}": (replace("/admin/*", path), "one map for each path")
                for path in ("/admin\t/billing", "/admin\u00a0/billing", "/admin/{id}/*", "/admin$", "/admin/..")
            },
            "a variable of nginx": (replace("${header:X-Forwarded-User}", "$remote_user"), "syntax of a variable"),
            "a variable without its dollar sign": (replace("${", "{"), "syntax of a variable"),
            "a host with a port": (replace("a.example", "a.example:8443"), "without a port"),
            "no methods": (append("match.method =\n"), "such as GET"),
            "a quoted variable": (replace("${header:X-Forwarded-User}", '"${header:X-Forwarded-User}"'), "quote"),
            "a subtree as the resource": (replace("web/admin", "web/admin/*"), "resource must be a path"),
            "an upper-case action": (replace("action.GET = read", "action = Read"), "lower-case"),
            "endpoints with semicolons": (replace(":1,", ":1;"), "is not host:port"),
        },
    ),
    configuration(
        "proxy.conf",
        "client/integrations/proxy/config.c",
        PROXY,
        check_config("proxy"),
        {
            "a second resource": (append("resource = db/other\n"), "is set twice"),
            "a second role": (append("role.read = orders_write\n"), "is set twice"),
            "a setting in two letter cases": (append("set.Search_Path = other\n"), "is set twice"),
            "a second listener": (append("[proxy]\nlisten = 127.0.0.1:2\n"), "is set twice"),
            "an upper-case key": (replace("resource", "Resource"), "unknown setting"),
        },
        needs="proxy",
    ),
    configuration(
        "probe.conf",
        "client/integrations/probe/config.c",
        PROBE,
        check_config("probe"),
        {"two addresses": (append("server = other\n"), "is set twice")},
        needs="probe",
    ),
    configuration(
        "mcp.conf",
        "client/integrations/mcp/config.c",
        GATEWAY,
        check_config("mcp"),
        {"a copied tool with a space": (append("[tool rm ]\naction = call\n"), "is set twice")},
        needs="mcp",
    ),
    configuration(
        "webhooks.conf",
        "node/webhooks/hook_config.c",
        "[chat]\nurl = http://127.0.0.1:1/\nevents = REVOKED, LOCKED\nresources = db/*, ssh/a\ngive-up-after = 1h30m\n",
        lambda site, path: site.check_node(webhooks_file=path),
    ),
    configuration(
        "issuers.conf",
        "node/identity/login/oidc_config.c",
        "[corp]\nca-file = {pki}/ca.pem\ntimeout = 1500ms\n",
        lambda site, path: site.check_node(login_issuers=path),
    ),
    configuration(
        "applications.conf",
        "client/integrations/console/applications.c",
        "[application Reports]\nurl = https://reports.example.org/\nresource = web/reports\naction = read\n",
        use_applications,
        needs="console",
    ),
    configuration("profiles", "client/cli/profile.c", "[main]\nendpoints = a.example:7400\n", use_profiles),
    Input(
        "arguments of pam_lapse",
        "client/integrations/pam/arguments.c",
        lambda site: f"account required {PAM_MODULE} socket={site.dir}/absent timeout_ms=100 "
        "subject=user:%u action=sudo resource=host/web1\n",
        use_pam_service,
        "unterminated blank-lines trailing-spaces indented twice",
        {"a continued line": replace(" action=", " \\\n  action=")},
        {"a repeated argument": (replace("\n", " action=login\n"), "action= is given twice")},
        names_line=False,
        needs="pam",
        upgrade_rule="check_pam_service -",
    ),
]

# --- Plans ------------------------------------------------------------------------------------------------------------


def evaluate_script(site, plan, words):
    """Expands shell words with the variables that run.sh derives from the plan's files."""
    definitions = (plan / "run.sh").read_text().split("\nannounce()")[0]
    return site.run("bash", "-c", f'{definitions}\necho "{words}"', plan / "run.sh")


def use_plan(site, path):
    plan = site.fresh_plan()
    shutil.copy(path, plan / "plan.conf")
    site.lapse("cluster", "plan", "--out", plan)
    return (plan / "plan.conf").read_text()


def use_plan_in_script(site, path):
    plan = site.fresh_plan()
    shutil.copy(path, plan / "plan.conf")
    return evaluate_script(site, plan, "$name $domain $nodes $agents <$metrics_from> ${parts[*]}")


def use_agent_file_of_plan(site, path):
    """Returns the endpoints after a node was added, and the role that run.sh gives to the agent."""
    plan = site.fresh_plan()
    file = shutil.copy(path, plan / "agent-web1.example.org/agent.conf")
    site.lapse("cluster", "plan", "--out", plan, "--add", "b.example.org")
    return re.findall(rb"\w\.example\.org:7400", file.read_bytes()), evaluate_script(site, plan, "${role[*]}")


def clean_plan(site):
    return re.sub(r"(?m)^#.*\n", "", site.read("plan/plan.conf"))


REPEATED_KEY = append("nodes=2=b.example.org\n")
PLANS = [
    Input(
        "plan.conf",
        "client/cli/plan/plan.c base/line_file.c",
        clean_plan,
        use_plan,
        f"{LINES} no-break-space",
        {"spaces": replace("name=", "name = "), "double quotes": replace("'", '"')},
        {"a repeated key": (REPEATED_KEY, "nodes is set twice")},
    ),
    Input(
        "plan.conf in run.sh",
        "client/cli/plan/templates/run.sh",
        clean_plan,
        use_plan_in_script,
        LINES,
        rejects={"a repeated key": (REPEATED_KEY, "repeats a key")},
    ),
    Input(
        "a plan's agent.conf",
        "client/cli/plan/plan_write.c",
        "[cluster]\nendpoints = a.example.org:7400\n[point]\nscope = web/*\nscope = api/*\n",
        use_agent_file_of_plan,
        LINES,
        {"no spaces": replace(" = ", "="), "colons": replace(" = ", ": ")},
        omits="utf-16 cr twice joined no-break-space",  # The installer passes the file to `lapse agent --check-config`.
    ),
]

# --- YAML and JSON ----------------------------------------------------------------------------------------------------

POLICY = """\
policy: production
rules:
  - name: contractors
    deny: true
    requesters:
      - user:dev1
      - group:CN=Contractors,OU=Groups
      - group:urn:example:group:staff
    resources: [db/payments]
  - name: others
    requesters: ["*"]
    resources: [db/*]
    approval: {automatic: true}
"""
TESTS = """\
tests:
  - name: denied
    request: {requester: user:dev1, resource: db/payments, actions: [read], duration: 1h}
    expect: deny
"""
ISSUER = "issuer: corp\nurl: https://login.corp.example\nclient_id: lapse\nperson:\n  name: preferred_username\n"
ROLES = "roles:\n  - member: user:dev7\n    roles: [auditor, requester]\n"
LIST = "write each name as an item of its own"


def yaml(name, readers, clean, use, same=None, rejects=None):
    same = {"separators": lambda text: f"---\n{text}---\n# The end.\n"} | (same or {})
    rejects = {"two documents": (lambda text: f"{text}---\n{text}", "second document")} | (rejects or {})
    return Input(name, readers, clean, use, LINES, same, rejects)


def use_directory(site, name):
    directory = site.write(f"access{next(site.numbers)}/{name}", POLICY).parent
    site.write(directory / "README.md", "The policies of production.\n")
    site.write(directory / "claims.json", '{"sub": "dev1", "roles": ["admin"]}\n')
    site.write(directory / "freeze.yaml~", POLICY)
    return site.lapse("diff", directory, "--yes").replace(f"{directory}/{name}", "")


def use_scrape_file(site, path):
    """Returns the addresses that the check has scraped. Other findings of the check do not concern the file."""
    try:
        output = site.lapse("cluster", "check", "--scrape", path)
    except Rejected as error:
        output = str(error)
    if re.search(rf"{path}:\d", output):
        raise Rejected(output)
    return f":{site.node.http_port}" in output or None


DOCUMENTS = [
    yaml(
        "policy",
        "client/cli/policy/policy_yaml.c client/cli/policy/yaml_tree.c client/cli/policy/yaml_decode.c",
        POLICY,
        lapse("diff", "{}", "--yes"),
        {"True": replace("true", "True"), "a name in upper case": replace("user:dev1", "User:DEV1")},
        {
            "two names in one item": (replace("user:dev1", "user:dev1,user:dev2"), LIST),
            "two names without a prefix": (replace("user:dev1", "dev1;dev2"), LIST),
            "two names with a bar": (replace("user:dev1", "user:dev1|user:dev2"), LIST),
            "two names with a full-width comma": (replace("user:dev1", "user:dev1\uff0cuser:dev2"), LIST),
            "quotes after the prefix": (replace("dev1", "\u201cdev1\u201d"), "contains its quotes"),
            **{
                name: (replace("user:dev1", name), "misspelt kind")
                for name in ("users:dev1", "groups:dba", "SPIFFE://example.org/user/dev1")
            },
            "a trailing comma": (replace("user:dev1", "user:dev1,"), LIST),
            "two groups in one item": (replace("user:dev1", "group:a, group:b"), LIST),
            "an indented item": (replace("      - group", "        - group"), LIST),
            "typographic quotes": (replace("user:dev1", "\u201cuser:dev1\u201d"), "contains its quotes"),
            "a capitalized group": (replace("group:", "Group:"), "is not a group"),
            **{
                f"{limit}: 0": (append(f"    {setting}\n"), f'"{limit}: 0"')
                for limit, setting in {
                    "max_uses": "max_uses: 0",
                    "concurrent": "limits: {concurrent: 0}",
                    "requests": "limits: {requests: 0, window: 1h}",
                    "resources": "limits: {resources: 0, window: 1h}",
                    "uses": "budget: {time: 1h, uses: 0}",
                }.items()
            },
        },
    ),
    yaml(
        "policy tests",
        "client/cli/policy/policy_test.c",
        TESTS,
        lambda site, path: site.lapse("policy", "test", path, site.write("policy.yaml", POLICY)),
    ),
    yaml(
        "issuer",
        "client/cli/policy/issuer_yaml.c",
        ISSUER,
        lapse("issuer", "test", "{}", str(ROOT / "dist/issuers/claims.json")),
    ),
    yaml(
        "roles and eligibility",
        "client/cli/policy/folder.c",
        ROLES,
        lapse("diff", "{}", "--yes"),
        rejects={"two members": (replace("user:dev7", "user:dev7,user:dev8"), LIST)},
    ),
    Input(
        "the name of a file in an access directory",
        "client/cli/policy/folder.c",
        "freeze.yaml",
        use_directory,
        "other-case",
        {"yml": replace("yaml", "Yml")},
        {suffix: (append(suffix), "does not end in .yaml") for suffix in (".txt", ".json")},
        forms=VALUE_FORMS,
    ),
    yaml(
        "Prometheus's configuration",
        "client/cli/cluster_check_ports.c",
        lambda site: "scrape_configs:\n  - job_name: lapse-nodes\n    static_configs:\n"
        f"      - targets: [127.0.0.1:{site.node.http_port}]\n",
        use_scrape_file,
    ),
    Input(
        "claims",
        "client/cli/commands/cmd_issuer.c",
        '{\n"iss": "https://login.corp.example",\n"sub": "1",\n"preferred_username": "dev1"\n}\n',
        lambda site, path: site.lapse("issuer", "test", site.write("issuer.yaml", ISSUER), path),
        f"{LINES} cr joined",
        rejects={"a repeated claim": (replace('"sub": "1"', '"sub": "1", "sub": "2"'), "duplicate")},
    ),
]

# --- Audit files and account IDs --------------------------------------------------------------------------------------


def other_public_key(site):
    key = run("openssl", "genpkey", "-algorithm", "ed25519").stdout
    return run("openssl", "pkey", "-pubout", input=key).stdout


def use_ids(site, path):
    """Moves the accounts of corp within that issuer, and returns their new IDs. Then restores the old ones."""
    move = "account", "move", "corp", "corp", "--ids"
    site.lapse(*move, path)
    ids = sorted(re.findall(r'"id": ?"([^"]*)"', site.lapse("account", "list", "--output", "json")))
    site.lapse(*move, site.write("back.csv", "new-1,sub-dev1\nnew-2,sub-dev2\n"))
    return ids


RECORDS = [
    Input(
        "audit export",
        "client/audit/auditor/audit_file.c client/audit/auditor/audit_archive.c",
        files("export.jsonl"),
        lapse("audit", "verify", "{}", "--keys", "{dir}/keys.json"),
        LINES,
    ),
    Input(
        "signed heads",
        "client/cli/commands/cmd_audit.c",
        files("head.json"),
        lapse("audit", "verify", "{dir}/export.jsonl", "--keys", "{dir}/keys.json", "--head", "{}"),
        LINES,
        omits="twice last-line-twice",  # The output counts the heads.
    ),
    Input(
        "audit keys",
        "client/audit/auditor/audit_keys.c",
        lambda site: other_public_key(site) + site.read("keys.json"),
        lapse("audit", "verify", "{dir}/export.jsonl", "--keys", "{}"),
        f"{LINES} no-break-space twice last-line-twice",
        {"audit.pub at the end": lambda text: re.sub(r"(?s)(.*END PUBLIC KEY-----\n)(.*)", r"\2\1", text)},
        {"a truncated block": (replace("-----END PUBLIC KEY-----\n", ""), "not part of a public key")},
    ),
    Input(
        "audit.pub",
        "client/audit/auditor/audit_keys.c",
        lambda site: other_public_key(site) + (site.node.dir / "audit.pub").read_text(),
        lapse("audit", "verify", "{dir}/export.jsonl", "--keys", "{}"),
        f"{LINES} twice",
        rejects={"a remark": (append("node 1\n"), "JSON")},
        upgrade_rule="check_audit_keys -",
    ),
    Input(
        "account IDs",
        "client/cli/account_ids.c",
        "sub-dev1,new-1\nsub-dev2,new-2\n",
        use_ids,
        f"{LINES} no-break-space twice",
        {
            "a space after the comma": replace(",", ", "),
            "quotes": lambda text: re.sub(r"[\w-]+", r'"\g<0>"', text),
            "a title and empty cells": lambda text: f"old,new\n{text}".replace("\n", ",\n,,\n"),
        },
        {
            "a third column": (replace("new-2", "new-2,dev2@corp.example"), "more than two columns"),
            "semicolons": (replace(",", ";"), "expected OLD-ID,NEW-ID"),
            "a remark": (replace("new-2", "new-2 # dev2"), "expected OLD-ID,NEW-ID"),
            "two new IDs": (append("sub-dev2,new-3\n"), "an earlier row"),
            "one new ID for two accounts": (replace("new-2", "new-1"), "an earlier row"),
            "a rounded number": (replace("new-2", "1.04523E+20"), "has rounded"),
        },
    ),
]

# --- Secrets ----------------------------------------------------------------------------------------------------------

SECRET = "0123456789abcdef0123456789abcdef"


def secret(name, readers, clean, use, **more):
    rejects = {"a second line": (append("another\n"), ":2: found a second line")}
    return Input(name, readers, clean, use, f"{LINES} no-break-space cr", rejects=rejects, **more)


def deliver_webhook(site, setting):
    """Returns the headers and the body of a delivery to a new webhook with this setting."""
    name = f"hook{next(site.numbers)}"
    text = f"[{name}]\nurl = {site.receiver.url}/{name}\nevents = REQUESTED\n{setting}\n"
    site.check_node(webhooks_file=site.write("candidate.conf", text))
    site.write("webhooks.conf", text)
    site.node.process.send_signal(signal.SIGHUP)
    deliveries = eventually("a delivery", lambda: site.cluster.request_active() and site.receiver.at(f"/{name}"))
    site.write("webhooks.conf", "")
    return {name.lower(): value for name, value in deliveries[0][0].items()}, deliveries[0][1]


def is_signed_with(key, headers, body):
    signed = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.".encode() + body
    return headers["webhook-signature"] == "v1," + base64.b64encode(hmac.digest(key, signed, "sha256")).decode()


def log_in(site, issuer, token_file):
    """Returns the name with which a new job has logged in."""
    job = Person(site.cluster, f"job{next(site.numbers)}")
    address = f"127.0.0.1:{site.cluster.login_ports[0]}"
    command = LAPSE, "login", address, "--trust", site.pki / "ca.pem", "--issuer", issuer, "--token-file", token_file
    done = run(*command, check=False, env=job.environment())
    if done.returncode != 0:
        raise Rejected(done.stderr)
    return re.findall(r"spiffe://[\w./]*\w", done.stdout) or None


def use_issuer_keys(site, path):
    """The node reads the file again when the issuer's URL changes."""
    url = f"https://keys{next(site.numbers)}.invalid"
    site.write("jwks.json", path.read_bytes())
    document = {"issuer": "offline", "url": url, "client_id": "lapse", "workloads": [JOBS]}
    site.lapse("issuer", "apply", "--yes", site.write("offline.yaml", json.dumps(document)))
    return log_in(site, "offline", site.write("token", site.issuer.job_token("offline", iss=url)))


def use_passphrase(site, path):
    """Returns whether OpenSSL opens a new key with the clean passphrase."""
    directory = site.dir / f"recovery{next(site.numbers)}"
    site.lapse("pki", "recovery-key", "--dir", directory, "--passphrase-file", path)
    opened = run("openssl", "pkey", "-in", directory / "recovery.key", "-passin", f"pass:{SECRET}", check=False)
    return opened.returncode == 0 or None


def use_synchronizer_secret(site, path):
    try:
        return runpy.run_path(ROOT / "dist/keycloak/lapse-keycloak-sync")["read_secret"](path)
    except ValueError as error:
        raise Rejected(error) from error


SECRETS = [
    secret(
        "a grant's token",
        "base/secret.c client/cli/commands/cmd_read.c client/integrations/mcp/stdio_front.c",
        lambda site: site.lapse("token", site.grant.id, user="dev1"),
        lapse("check", "--token-file", "{}", "web/reports", "read", "--output", "id"),
    ),
    secret(
        "an identity token",
        "client/cli/login_main.c",
        lambda site: site.issuer.job_token("deploy") + "\n",
        lambda site, path: log_in(site, "ci", path),
    ),
    Input(
        "an issuer's keys",
        "node/identity/login/provider.c",
        lambda site: json.dumps(site.issuer.keys(None, None), indent=2) + "\n",
        use_issuer_keys,
        "crlf bom",
        omits="unterminated blank-lines trailing-spaces indented cr last-line-twice joined",  # As for the claims.
    ),
    secret(
        "a webhook's secret",
        "node/config/auxiliary_config.c",
        SECRET + "\n",
        lambda site, path: is_signed_with(SECRET.encode(), *deliver_webhook(site, f"secret-file = {path}")) or None,
        upgrade_rule="check_secret key",
    ),
    secret(
        "a webhook's authorization",
        "node/config/auxiliary_config.c",
        f"Bearer {SECRET}\n",
        lambda site, path: deliver_webhook(site, f"authorization-file = {path}")[0]["authorization"],
    ),
    secret(
        "an issuer's client secret",
        "node/config/auxiliary_config.c",
        SECRET + "\n",
        lambda site, path: site.check_node(login_issuers=site.write("issuers", f"[a]\nclient-secret-file = {path}\n")),
        upgrade_rule="check_secret text",
    ),
    secret(
        "an MCP server's secret",
        "client/integrations/mcp/config.c",
        SECRET + "\n",
        lapse("mcp", "--name", "a", "--to", "http://127.0.0.1:1/", "--secret-file", "{}", "--check-config"),
        needs="mcp",
    ),
    secret("the synchronizer's secrets", "dist/keycloak/lapse-keycloak-sync", SECRET + "\n", use_synchronizer_secret),
    Input(
        "a passphrase",
        "client/cli/passphrase.c net/pki/pki_file.c bench/lapse/credentials.c",
        SECRET + "\n",
        use_passphrase,
        "",
        {"Notepad": lambda text: f"{BOM}{text.strip()} \r\n"},
        {"UTF-16": (FILE_FORMS["utf-16"], "not UTF-8"), "a blank first line": (FILE_FORMS["blank-lines"], "too short")},
        forms={},  # Each use takes several hundred milliseconds of CPU time.
        names_line=False,
    ),
]

# --- Certificates and keys --------------------------------------------------------------------------------------------


def thumbprint(site, user="dev2"):
    output = run("openssl", "x509", "-in", site.pki / f"{user}.pem", "-noout", "-fingerprint", "-sha256").stdout
    return output.partition("=")[2]


def pem(name, readers, clean, use, **more):
    return Input(name, readers, clean, use, "crlf bom unterminated blank-lines trailing-spaces", **more)


def use_request(site, path):
    name = f"requested{next(site.numbers)}"
    site.lapse("pki", "issue", "workload/a", "--dir", site.pki, "--name", name, "--request", path)
    return run("openssl", "x509", "-in", site.pki / f"{name}.pem", "-noout", "-pubkey").stdout


def use_recovery_key(site, path):
    members = "--members", site.cluster.members, "--operator", "spiffe://example.org/user/a", "--node-id", "1"
    data = site.dir / f"data{next(site.numbers)}"
    site.run(LAPSED, "init", "--cluster", "a", *members, "--data-dir", data, "--recovery-key", path)
    return True


CERTIFICATES = [
    pem(
        "CA file",
        "net/tls/certificate_file.c net/tls/tls_identity.c net/tls/pem_file.c net/pki/pki_authority.c "
        "node/identity/login_port/login_files.c client/cli/commands/cmd_plan.c client/integrations/console/connect.c",
        files("other/ca.pem", "pki/ca.pem"),
        lapse("whoami", "--ca", "{}", "--timeout", "20s"),
        same={"concatenated files": replace("-----BEGIN", f"\n{BOM}-----BEGIN")},
        rejects={
            "an appended DER file": (lambda text: text.encode() + b"\x30\x82\x01\x00\x02", "binary data"),
            "an indented block": (lambda text: text + FILE_FORMS["indented"](text), "indented"),
            "base64 without markers": (lambda text: text + re.sub("-----.*", "", text), "not in a PEM block"),
            "a missing line break": (replace("-----\n-----", "----------"), "share this line"),
            "a lost line": (lambda text: re.sub(r"(?<=\n)[^M].{63}\n", "", text, count=1), "damaged"),
            "a private key": (lambda text: text + text.replace("CERTIFICATE", "PRIVATE KEY"), "no private key"),
        },
        upgrade_rule="check_certificates cas",
    ),
    pem(
        "CA file of another server",
        "client/integrations/console/main.c",
        files("other/ca.pem", "pki/ca.pem"),
        lambda site, path: site.check_node(login_issuers=site.write("issuers", f"[a]\nca-file = {path}\n")),
        rejects={"a late byte order mark": (replace("\n-----BEGIN", f"\n\n{BOM}-----BEGIN"), "byte order mark")},
        spoil=append("-----BEGIN CERTIFICATE-----\n"),
        upgrade_rule="check_certificates library",
    ),
    pem(
        "certificate",
        "net/http1/https_server.c net/pki/login_certificate.c net/pki/pki_revoke.c "
        "client/integrations/console/user_client.c",
        files("pki/operator.pem"),
        lapse("whoami", "--cert", "{}"),
        rejects={"a CRL": (lambda text: text + text.replace("CERTIFICATE", "X509 CRL"), "CRL has no effect")},
        upgrade_rule="check_certificates chain",
    ),
    pem(
        "private key",
        "net/tls/pem_file.c",
        files("pki/operator.key"),
        lapse("whoami", "--key", "{}"),
        rejects={"a lost end": (lambda text: f"# The key.\n{text[:-40]}", "input:2: this PEM block is")},
    ),
    pem(
        "signing request",
        "net/pki/pki.c",
        lambda site: run("openssl", "req", "-new", "-key", site.pki / "dev1.key", "-subj", "/CN=a").stdout,
        use_request,
        rejects={"a second request": (FILE_FORMS["twice"], "a second CERTIFICATE REQUEST")},
    ),
    pem(
        "recovery key",
        "net/pki/recovery_key.c",
        other_public_key,
        use_recovery_key,
        rejects={"a second key": (FILE_FORMS["twice"], "input:4: a second PUBLIC KEY")},
    ),
    Input(
        "deny list",
        "net/tls/tls_identity.c",
        lambda site: thumbprint(site) + "spiffe://example.org/user/dev3\n",
        lambda site, path: site.check_node(tls_deny_list=path),
        f"{LINES} no-break-space twice last-line-twice",
        spoil=append("nonsense\n"),
    ),
]

# --- Typed values -----------------------------------------------------------------------------------------------------

SPACES = "leading-space trailing-space no-break-space"


def value(name, readers, clean, use, accepts="", **more):
    return Input(name, readers, clean, use, accepts, forms=VALUE_FORMS, **more)


def request(site, *flags, resource="web/reports"):
    """Returns the ID of a new request of dev1."""
    what = "--resource", resource, "--action", "read", "--reason", "order 4711"
    duration = () if {"--duration", "--deadline"} & set(flags) else ("--duration", "10m")
    return site.lapse("request", *what, *duration, *flags, "--output", "id", user="dev1").strip()


def requested(flag, read):
    """Returns a `use` that sends a request with the flag, and reads a part of the stored grant."""
    return lambda site, given: read(site.cluster.grants("dev1", "Get", grant_id=request(site, flag, given)).grant)


def revoke_spellings(site, flag, requested_as, revoked_as, other):
    """Returns True if a revocation ends the requests with these values, but not the one with `other`."""
    ids = [request(site, flag, each) for each in (*requested_as, other)]
    site.lapse("revoke", flag, revoked_as, "--reason", "incident closed")
    ended = [site.cluster.grants("dev1", "Get", grant_id=id).grant.ended_ms != 0 for id in ids]
    return ended == [True] * len(requested_as) + [False] or None


def selector(flag, clean, other):
    def use_in_request(site, given):
        return revoke_spellings(site, flag, (given, clean), clean, other)

    def use_in_revocation(site, given):
        return revoke_spellings(site, flag, (clean,), given, other)

    readers = "proto/policy/names.c store/operations/query.c client/cli/spellings.c"
    return [
        value(f"{flag} of a request", readers, clean, use_in_request, f"{SPACES} other-case"),
        value(f"{flag} of a revocation", readers, clean, use_in_revocation, f"{SPACES} other-case"),
    ]


def locked(kind):
    def use(site, name):
        site.lapse("lock", kind, name, "--reason", "incident")
        locks = site.lapse("locks", "--output", "id").split()
        locks = [lock for lock in locks if lock.startswith(f"{kind}:")]
        site.cluster.unlock(locks[0])
        return locks

    return use


def resource_below_subtrees(site):
    """Returns a resource with a grant, below subtrees that a policy and a grant name."""
    site.cluster.request_active(resource="shop/*")
    rules = [{"name": top, "requesters": ["*"], "resources": [f"{top}/*"]} for top in ("shop", "db", "web")]
    site.lapse("policy", "apply", site.write("shop.yaml", json.dumps({"policy": "shop", "rules": rules})))
    return request(site, resource="shop/reports") and "shop/reports"


def use_account_id(site, given):
    site.lapse("account", "add", principal("dev1"), "corp", given)
    return site.lapse("account", "remove", "corp", "added-1", "--reason", "test", "--output", "id")


def use_members(site, members):
    return site.check_node(node_join=members)


VALUES = [
    value(
        "endpoints",
        "net/endpoint_list.c client/lib/link.c client/cli/cluster.c bench/lapse/cluster_nodes.c bench/peers/peer.c",
        lambda site: f"localhost:{site.node.client_port}",
        lapse("whoami", "--endpoints", "{}", "--timeout", "20s"),
        f"{SPACES} cr bom other-case",
        same={"twice": lambda text: f"{text} , {text}"},
        rejects={"quotes": (lambda text: f"'{text},{text}", "is not host:port")},
    ),
    value(
        "members",
        "node/config/bootstrap.c",
        "1=a.example:7401,2=b.example:7401",
        use_members,
        f"{SPACES} other-case",
        same={"spaces": replace(",", ", ")},
        rejects={"twice": (lambda text: f"{text},{text}", "twice")},
    ),
    value(
        "duration",
        "base/time_parse.c base/cli_flags.c",
        "1h30m",
        requested("--duration", lambda grant: grant.duration_ms),
        same={"minutes": lambda _: "90m"},
        rejects={"no unit": (lambda _: "90", "is not a duration"), "a fraction": (lambda _: "1.5h", "not a duration")},
    ),
    value(
        "time",
        "client/cli/commands/cmd_cluster.c",
        "2020-01-31T18:00:00Z",
        lambda site, given: site.lapse("audit", "query", "--from", "2020-01-01T00:00:00Z", "--to", given) + "none",
        "other-case",
        rejects={"no zone": (replace("Z", ""), "is not a time")},
    ),
    value(
        "number",
        "base/cli_flags.c",
        "3",
        requested("--max-uses", lambda grant: grant.max_uses),
        rejects={"zero": (lambda _: "0", "from 1"), "a separator": (lambda _: "3,000", "whole number")},
    ),
    value(
        "thumbprint",
        "net/tls/certificate.c",
        lambda site: thumbprint(site, "dev1").strip(),
        requested("--bind-certificate-sha256", lambda grant: grant.binding.certificate_sha256),
        "other-case",
        same={"no colons": replace(":", "")},
    ),
    value(
        "list of networks",
        "client/cli/parse.c",
        "10.0.0.0/8,2001:db8::/32",
        requested("--bind-network", lambda grant: [network.lower() for network in grant.binding.networks]),
        SPACES,
        same={"spaces": replace(",", " , ")},
    ),
    *selector("--ticket", "INC-1", "INC-11"),
    *selector("--label", "team=shop", "team=shops"),
    value("account ID", "client/cli/commands/cmd_account.c", "added-1", use_account_id, omits="other-case"),
    value("user", "proto/grant/principal.c", "user:dev1", locked("subject"), "other-case"),
    value(
        "resource",
        "node/handlers/name_search.c store/operations/known_names.c",
        resource_below_subtrees,
        locked("resource"),
        rejects={
            name: (lambda _, name=name: name, "did you mean shop/reports")
            for name in ("shop/Reports", "SHOP/REPORTS", "shop/report", "shop/reports/*")
        },
    ),
]

INPUTS = CONFIGURATION_FILES + PLANS + DOCUMENTS + RECORDS + SECRETS + CERTIFICATES + VALUES
