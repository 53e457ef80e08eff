"""The table of faults, with what each display must show for them. Each injector is a context manager that takes a
Deployment, and repairs the fault when it exits."""

import contextlib
import dataclasses
import errno
import json
import os
import shutil
import signal
import unittest.mock

from tests.integrations.common.health.deployment import BACKUP_JOB, wrong_clock
from tests.integrations.common.postgres import TRUST
from tests.support import aged_state
from tests.support.harness import BUILD, LAPSE, eventually, principal, run
from tests.support.proxies import fetch

MIB = 1 << 20


@dataclasses.dataclass
class Fault:
    name: str
    injector: tuple  # The injector, and its arguments after the deployment.
    # A regular expression for the finding, which names the culprit. None if the cluster itself is healthy.
    finding: str | None
    severity: str = "critical"
    alerts: tuple = ()  # Each is an alert's name and, optionally, the labels that name the culprit.
    unready: tuple = ()  # The points and nodes whose /readyz must fail, while their /healthz succeeds.
    reason: str = ""  # A regular expression for the responses of /readyz.
    page: str = "cluster"  # The console's page.
    page_text: str | None = None  # A regular expression for that page, if it differs from `finding`.

    def inject(self, deployment):
        function, *arguments = self.injector
        return contextlib.contextmanager(function)(deployment, *arguments)


@contextlib.contextmanager
def filled(directory, free_bytes=0):
    space = os.statvfs(directory)
    with open(directory / "filler", "wb") as filler:
        try:
            os.posix_fallocate(filler.fileno(), 0, space.f_bavail * space.f_frsize - free_bytes)
        except OSError as error:  # A program has written since statvfs.
            assert error.errno == errno.ENOSPC
            os.posix_fallocate(filler.fileno(), 0, space.f_bavail * space.f_frsize - free_bytes - MIB // 4)
    yield
    (directory / "filler").unlink()


def select_nodes(deployment, ids):
    return [deployment.cluster.nodes[node_id - 1] for node_id in ids]


def wait_for_nodes(deployment):
    for node in deployment.cluster.nodes:
        deployment.cluster.renew("dev1", node)
    deployment.cluster.wait_ready()


# --- Nodes ------------------------------------------------------------------------------------------------------------


def kill_nodes(deployment, *ids):
    for node in select_nodes(deployment, ids):
        node.kill()
    yield
    for node in select_nodes(deployment, ids):
        node.launch()
    wait_for_nodes(deployment)


def undiscover_nodes(deployment, *ids):
    deployment.undiscovered.update(f"node{node_id}" for node_id in ids)
    yield
    deployment.undiscovered.clear()


def delete_pod(deployment, node_id):
    with contextlib.contextmanager(undiscover_nodes)(deployment, node_id):
        yield from kill_nodes(deployment, node_id)


def fill_node_disks(deployment, *ids):
    with contextlib.ExitStack() as stack:
        for node in select_nodes(deployment, ids):
            stack.enter_context(filled(node.dir, free_bytes=2 * MIB))
        yield


def restart_with_clock(deployment, ids, offset, is_reboot):
    for node in select_nodes(deployment, ids):
        node.kill()
        if is_reboot:
            (node.dir / "clock").unlink(missing_ok=True)
    for node in select_nodes(deployment, ids):
        node.place = ["env", *map("=".join, wrong_clock(offset).items())] if offset else []
        node.launch()
    wait_for_nodes(deployment)


def set_clocks(deployment, ids, offset, is_reboot=False):
    restart_with_clock(deployment, ids, offset, is_reboot)
    yield
    restart_with_clock(deployment, ids, None, is_reboot)


def shorten_certificates(deployment):
    """Gives all nodes and points certificates that expire in 12 hours. The programs detect the new files."""
    pki = deployment.cluster.pki
    paths = {f"node{node.id}": f"lapse/node/{node.id}" for node in deployment.cluster.nodes}
    paths["proxy1"] = "workload/proxy1"

    def install(days, offset):
        scratch = pki.copy(deployment.dir / "new-pki")
        for name, path in paths.items():
            options = "--dir", scratch.dir, "--name", f"new-{name}", "--days", days
            with unittest.mock.patch.dict(os.environ, wrong_clock(offset)):
                run(LAPSE, "pki", "issue", path, *options, "--host", "127.0.0.1", "--host", "localhost")
            for suffix in "key", "pem":
                os.replace(scratch.dir / f"new-{name}.{suffix}", pki.dir / f"{name}.{suffix}")
        shutil.rmtree(scratch.dir)

    install(1, "-12h")
    yield
    install(365, "-9d")


def restart_nodes(deployment, ids, prepare):
    """Calls `prepare` for each node while all of them are stopped."""
    for node in select_nodes(deployment, ids):
        assert node.kill(signal.SIGTERM) == 0
    for node in select_nodes(deployment, ids):
        prepare(node)
        node.launch()
    wait_for_nodes(deployment)


def configure_node(deployment, node_id, key, path, default):
    """Restarts a node with a file of its own, which replaces `default`."""
    deployment.cluster.settings[key] = lambda node: path if node.id == node_id else default
    restart_nodes(deployment, [node_id], lambda _: None)
    yield
    del deployment.cluster.settings[key]
    restart_nodes(deployment, [node_id], lambda _: None)


def revoke_certificate(deployment, ids):
    """Revokes a new certificate, and waits until these nodes have saved the CRL."""
    pki, name = deployment.cluster.pki, f"stolen-{os.urandom(4).hex()}"
    pki.issue(name, "user/stolen")
    deployment.lapse("pki", "revoke", pki.dir / f"{name}.pem", "--dir", pki.dir)
    crl = (pki.dir / "ca.pem").read_text().partition("-----END X509 CRL")[0]
    for kept in [node.dir / "kept-crls.pem" for node in select_nodes(deployment, ids)]:
        eventually("the CRL is saved", lambda: kept.exists() and crl in kept.read_text())


def withhold_crl(deployment):
    ca_file = deployment.cluster.pki.dir / "ca.pem"
    older = shutil.copy(ca_file, deployment.dir / "older.pem")
    with contextlib.contextmanager(configure_node)(deployment, 3, "tls-ca-file", older, ca_file):
        revoke_certificate(deployment, [1, 2])
        restart_nodes(deployment, [1, 2, 3], lambda node: aged_state.age_kept_crls(node, 600))
        yield


def roll_back_ca_file(deployment):
    ca_file = deployment.cluster.pki.dir / "ca.pem"
    older = shutil.copy(ca_file, deployment.dir / "older.pem")
    revoke_certificate(deployment, [1, 2, 3])
    yield from configure_node(deployment, 3, "tls-ca-file", older, ca_file)


def add_webhook_to_one_node(deployment):
    path = deployment.dir / "webhooks.conf"
    path.write_text("[chat]\nurl = http://127.0.0.1:1/\nevents = LOCKED\n")
    path.chmod(0o600)
    yield from configure_node(deployment, 3, "webhooks-file", path, "")


def omit_backups(deployment):
    restart_nodes(deployment, [1, 2, 3], lambda node: aged_state.forget_backups(node, 2 * 86400))
    yield
    deployment.lapse("cluster", "backup", deployment.dir / "second.backup")


def fail_audit_writes(deployment):
    switch = deployment.dir / "failing-audit"
    place = ["env", f"LD_PRELOAD={BUILD}/tests/fault/libhung-disk.so", f"FAILING_AUDIT={switch}"]
    restart_nodes(deployment, [1, 2, 3], lambda node: setattr(node, "place", place))
    switch.touch()
    with deployment.granted("web/web"):
        yield
    switch.unlink()


def postpone_upgrade(deployment):
    """The deployment must have an UpgradedCluster."""
    yield
    deployment.lapse("cluster", "upgrade")


# --- The store --------------------------------------------------------------------------------------------------------


def expire_role(deployment, member, role):
    """Lets a recertification campaign reach its deadline, which expires the role like its own expiry date."""
    scope = "--member", member, "--resource", f"lapse/roles/{role}"
    deployment.lapse("campaign", "start", f"audit-{os.urandom(4).hex()}", "--due", "+10s", *scope)
    eventually("the role expires", lambda: member not in deployment.lapse("cluster", "roles", "list").stdout, 1)
    yield
    deployment.lapse("cluster", "roles", "set", member, role, "--yes")


def add_campaigns(deployment, n):
    names = [f"team-{i}" for i in range(n)]
    due_ms = deployment.cluster.status(deployment.cluster.nodes[0]).time_ms + 24 * 3600_000
    for name in names:
        campaign = {"name": name, "due_ms": due_ms, "resources": [f"db/{name}/*"]}
        deployment.cluster.call("operator", "Eligibilities", "StartCampaign", campaign=campaign)
    yield
    for name in names:
        deployment.cluster.call("operator", "Eligibilities", "CloseCampaign", name=name)


# --- Enforcement points -----------------------------------------------------------------------------------------------


def freeze_point(deployment, name):
    deployment.points[name].send(signal.SIGSTOP)
    yield
    deployment.points[name].send(signal.SIGCONT)


def revoke_at_frozen_agent(deployment):
    grant = deployment.grant("web/web")
    with contextlib.contextmanager(freeze_point)(deployment, "web"):
        deployment.revoke(grant, code=7)
        yield


def revoke_at_check_only_agent(deployment):
    deployment.add_web_agent("legacy", "none")
    agent, grant = deployment.points["legacy"], deployment.grant("web/legacy")
    check = json.dumps({"subject": principal("dev1"), "resource": "web/legacy", "action": "read"})
    eventually(
        "the agent allows access",
        lambda: "ALLOWS" in fetch(agent.port, "/v1/check", {"Content-Type": "application/json"}, "POST", check)[2],
    )
    deployment.revoke(grant, code=7)
    yield
    deployment.points.pop("legacy").stop()  # A notice about its earlier grants remains.


def give_agent_one_node(deployment):
    deployment.add_web_agent("remote", "sessions", only_node=deployment.cluster.nodes[0])
    yield
    deployment.points.pop("remote").stop()


def fill_directory(deployment, name):
    with filled(deployment.dir / name):
        yield


def stop_server(deployment, name):
    getattr(deployment, name).stop()
    yield
    getattr(deployment, name).start()


def reject_control_role(deployment):
    """Configuration management replaces pg_hba.conf, and restarts the server."""
    deployment.orders.set_hba("local all lapse_proxy reject\n" + TRUST)
    deployment.orders.stop()
    deployment.orders.start()
    yield
    deployment.orders.set_hba(TRUST)
    deployment.orders.reload()


def reject_session_roles(deployment):
    with deployment.granted("db/prod/orders"):
        deployment.orders.sql("ALTER ROLE orders_read NOLOGIN; ALTER ROLE orders_write NOLOGIN")
        proxy = deployment.points["orders"]
        eventually("a login fails", lambda: "not permitted to log in" in proxy.psql("read", "select 1").stderr)
    yield
    deployment.orders.sql("ALTER ROLE orders_read LOGIN; ALTER ROLE orders_write LOGIN")


def rotate_secret(deployment):
    with deployment.granted("mcp/tickets/*", "call") as grant:
        deployment.tickets.secret += "-rotated"
        assert deployment.initialize_mcp("tickets", grant).result is None
    yield
    (deployment.dir / "secret").write_text(deployment.tickets.secret)
    deployment.points["tickets"].send(signal.SIGHUP)


def remove_command(deployment):
    moved = deployment.files_command.rename(deployment.dir / "moved")
    yield
    moved.rename(deployment.files_command)


# --- The table --------------------------------------------------------------------------------------------------------


def general_alert(kind, severity="Critical"):
    return f"Lapse{severity}Finding", {"kind": kind}


def frozen(kind, point):
    alerts = ("LapsePointSilent", {"point": point}), ("LapsePointDown", {"instance": point})
    alerts += (general_alert("point_silent"),)
    return Fault(f"frozen-{kind}", (freeze_point, point), rf"point {point} (has been|is) silent", alerts=alerts)


def cannot_serve(name, injector, point, reason):
    alerts = ("LapsePointCannotServe", {"point": point}), ("LapsePointDenyingAll", {"instance": point})
    finding = rf"point {point} cannot serve: .*{reason}"
    return Fault(name, injector, finding, alerts=alerts, unready=(point,), reason=reason)


def expired_role(name, member, role):
    finding = rf"{role} role of {member} expired"
    return Fault(name, (expire_role, member, role), finding, alerts=(general_alert("role_expired"),))


def warning(name, injector, finding, kind):
    return Fault(name, (injector,), finding, severity="warning", alerts=(general_alert(kind, "Warning"),))


OLD_LEVEL = warning("level-lacks-fixes", postpone_upgrade, "which lacks security fixes", "upgrade_pending")

ALL_POINTS = "web", "host", "orders", "tickets", "files"

RESOURCE_FAULTS = [
    cannot_serve("pam-directory-full", (fill_directory, "sessions"), "host", "No space left"),
    cannot_serve("proxy-log-full", (fill_directory, "statements"), "orders", "statement log is low on space"),
    cannot_serve("proxy-control-role-rejected", (reject_control_role,), "orders", "pg_hba.conf rejects"),
    cannot_serve("proxy-session-roles-rejected", (reject_session_roles,), "orders", "not permitted to log in"),
    cannot_serve("proxy-server-down", (stop_server, "orders"), "orders", "connection to server"),
    cannot_serve("gateway-server-down", (stop_server, "tickets"), "tickets", "cannot reach the MCP server"),
    cannot_serve("gateway-secret-rejected", (rotate_secret,), "tickets", "HTTP 401"),
    cannot_serve("gateway-command-missing", (remove_command,), "files", "files-server is missing"),
]

FAULTS = [
    frozen("agent", "web"),
    frozen("proxy", "orders"),
    frozen("gateway", "tickets"),
    Fault(
        "frozen-agent-with-exposure",
        (revoke_at_frozen_agent,),
        r"exposure \d+ is open at point web",
        alerts=(("LapseExposureOpen",), ("LapsePointSilent", {"point": "web"})),
    ),
    Fault(
        "check-only-point",
        (revoke_at_check_only_agent,),
        r"point legacy is check-only",
        severity="notice",
        page="exposures",
        page_text=r"Check-only points[\s\S]*legacy",
    ),
    *RESOURCE_FAULTS,
    Fault("node-undiscovered", (undiscover_nodes, 3), None, alerts=(("LapseNodeMissing", {"member": "3"}),)),
    Fault(
        "cluster-undiscovered",
        (undiscover_nodes, 1, 2, 3),
        None,
        alerts=(("LapseClusterMissing", {"cluster": "production"}),),
    ),
    Fault("pod-deleted", (delete_pod, 3), "node 3 is unreachable", alerts=(("LapseNodeMissing", {"member": "3"}),)),
    Fault("node-down", (kill_nodes, 2), "node 2 is unreachable", alerts=(("LapseNodeDown", {"instance": "node2"}),)),
    Fault(
        "majority-lost",
        (kill_nodes, 2, 3),
        "node 1 reaches only 1 of 3 voters",
        alerts=(("LapseClusterDown",), ("LapseNodeDown", {"instance": "node3"})),
        unready=("node1", *ALL_POINTS),
        page_text="cluster is unavailable|node 1 reaches only 1 of 3 voters",
    ),
    Fault(
        "one-disk-full",
        (fill_node_disks, 3),
        "disk of node 3 is nearly full",
        alerts=(("LapseDiskLow", {"instance": "node3", "severity": "critical"}),),
    ),
    Fault(
        "all-disks-full",
        (fill_node_disks, 1, 2, 3),
        "new grants are refused until most nodes have free disk space",
        alerts=(general_alert("disks_full"),),
    ),
    Fault(
        "certificates-expiring",
        (shorten_certificates,),
        r"certificate of node \d expires in 11",
        alerts=tuple(("LapseCertificateExpiryImminent", {"instance": name}) for name in ("node2", "orders")),
    ),
    Fault("crl-withheld", (withhold_crl,), "node 3 has lacked a CRL of node", alerts=(general_alert("crl_behind"),)),
    warning("ca-file-rolled-back", roll_back_ca_file, "CA file of node 3 lacks revocations", "ca_file_outdated"),
    warning("webhooks-differ", add_webhook_to_one_node, "node 1 lacks 1 webhook of node 3", "webhooks_differ"),
    warning("point-with-one-node", give_agent_one_node, "point remote reaches only node 1", "point_single_node"),
    Fault(
        "no-backup",
        (omit_backups,),
        "no record of a stored backup, although",
        severity="warning",
        alerts=(("LapseBackupOld",),),
    ),
    Fault(
        "audit-blocked",
        (fail_audit_writes,),
        "new grants are refused until a node can write its audit database",
        alerts=(general_alert("audit_blocked"), general_alert("audit_unwritable")),
    ),
    expired_role("last-approver-expired", principal("oncall"), "approver"),
    expired_role("backup-role-expired", BACKUP_JOB, "operator"),
    Fault(
        "limit-nearly-reached",
        (add_campaigns, 205),
        "205 of 256 campaigns",
        severity="warning",
        alerts=(general_alert("limit_used", "Warning"),),
    ),
    Fault(
        "one-clock-wrong",
        (set_clocks, [2], "+60s"),
        "clock of node 2 differs from cluster time",
        severity="warning",
        alerts=(general_alert("clock_offset", "Warning"),),
    ),
    Fault(
        "all-clocks-wrong",
        (set_clocks, [1, 2, 3], "-1d", True),
        "cluster time is unverified",
        alerts=(general_alert("time_unverified"),),
        unready=ALL_POINTS,
    ),
]
