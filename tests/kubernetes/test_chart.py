"""Tests the Helm chart on a real Kubernetes cluster. Start it with run.sh.

The cases of Installation share one release, and run in the order of their names."""

import base64
import contextlib
import copy
import http.client
import json
import os
import pathlib
import re
import shlex
import shutil
import ssl
import subprocess
import tempfile
import threading
import time
import unittest
import unittest.mock
import urllib.request

import pytest
import yaml

from tests.kubernetes.chart import AGENT_PORT, CHART, VALUES, helm, host, lapse, render, request
from tests.kubernetes.cluster import (
    SANDBOX_IMAGE,
    Kubernetes,
    eventually,
    get,
    isolate,
    kubectl,
    private_directory,
    run,
)
from tests.support.harness import BUILD, ROOT

pytestmark = [pytest.mark.isolated(by=isolate), pytest.mark.external]

PODS = (1, 2, 3)
EXIT_ONLY_DENIED = 7  # The exit code of a revocation that was confirmed by agents which cannot terminate sessions.


def lapse_nodes(*args, **options):
    return run(ROOT / "dist/helm/lapse-nodes", *args, **options)


def status():
    options = f"--voters={len(PODS)}", "--timeout=3m", "--output=json"
    return json.loads(lapse("operator", "cluster", "status", *options).stdout)


def node_ids():
    """Returns the node ID of each pod."""
    return {
        pod: int(node["id"]) for node in status()["nodes"] for pod in PODS if node["address"] == f"{host(pod)}:7401"
    }


def leader_pod():
    return eventually(
        "a leader",
        lambda: next((pod for pod, id in node_ids().items() if id == int(status().get("leader_id", 0))), None),
    )


def issue_secret(name, principal, namespace="lapse"):
    """Creates or renews a Secret in cert-manager's layout. Returns the certificate."""
    for old in pathlib.Path("pki").glob(f"{name}.*"):
        old.unlink()
    run("lapse", "pki", "issue", principal, "--name", name, *(["--host", host(1)] if "/node/" in principal else []))
    files = {"tls.crt": f"{name}.pem", "tls.key": f"{name}.key", "ca.crt": "ca.pem"}
    kubectl(
        "apply",
        "--filename=-",
        input=json.dumps(
            {
                "apiVersion": "v1",
                "kind": "Secret",
                "type": "kubernetes.io/tls",
                "metadata": {"name": name, "namespace": namespace},
                "data": {
                    key: base64.b64encode(pathlib.Path("pki", file).read_bytes()).decode()
                    for key, file in files.items()
                },
            }
        ),
    )
    return ssl.PEM_cert_to_DER_cert(pathlib.Path(f"pki/{name}.pem").read_text())


def served_certificate(pod):
    context = ssl.create_default_context(cafile="pki/ca.pem")
    context.check_hostname = False
    context.load_cert_chain("pki/operator.pem", "pki/operator.key")
    context.set_alpn_protocols(["h2"])
    with contextlib.closing(http.client.HTTPSConnection(host(pod), 7400, context=context, timeout=30)) as connection:
        connection.connect()
        return connection.sock.getpeercert(binary_form=True)


def await_rollout():
    kubectl("rollout", "status", "statefulset/lapse", "--timeout=5m")
    status()


def delete_pod(pod, *options):
    """Waits until the pod is created again. kubectl's own wait can hang if that happens quickly."""
    uid = get("pod", pod)["metadata"]["uid"]
    kubectl("delete", "pod", pod, "--wait=false", *options)
    eventually(
        f"{pod} is created again",
        lambda: kubectl("get", "pod", pod, "--output=jsonpath={.metadata.uid}", check=False).stdout not in ("", uid),
    )


def await_empty_volume(pod):
    eventually(
        f"pod {pod} waits", lambda: "waiting for lapsed init" in kubectl("logs", f"lapse-{pod}", check=False).stdout
    )


def check(resource, revision=0):
    """Returns the sidecar's decision."""
    query = {
        "subject": "user:dev1",
        "resource": resource,
        "action": "read",
        **({"revision": revision} if revision else {}),
    }
    request = urllib.request.Request(
        f"http://127.0.0.1:{AGENT_PORT}/v1/check", json.dumps(query).encode(), {"Content-Type": "application/json"}
    )
    with urllib.request.urlopen(request, timeout=30) as response:
        return json.load(response)


def revoke(grant):
    return lapse("operator", "revoke", grant, "--reason=test", check=False)


def run_audit_job():
    """Runs the CronJob lapse-audit once. Returns the exit code of each container that ran."""
    name = f"audit-{time.monotonic_ns()}"
    kubectl("create", "job", name, "--from=cronjob/lapse-audit")
    eventually("the job has finished", lambda: get("job", name).get("status", {}).get("conditions"))
    (pod,) = get("pods", f"--selector=job-name={name}")["items"]
    containers = pod["status"].get("initContainerStatuses", []) + pod["status"]["containerStatuses"]
    return {
        item["name"]: item["state"]["terminated"]["exitCode"] for item in containers if "terminated" in item["state"]
    }


def audit_confirmations():
    """Returns, for each pod, the time at which an audit backup was last confirmed to its node, or 0."""
    pages = (run("curl", "--fail", f"http://{host(pod)}:7402/metrics").stdout for pod in PODS)
    return [float(re.search(r"^lapse_last_audit_backup_timestamp_seconds (.+)", page, re.M)[1]) for page in pages]


class Load:
    """Writes and checks continuously while its `with` block runs. On exit, asserts that every acknowledged write is in
    the cluster and in the sidecar, and that every check had the correct result. A write may fail, and its outcome is
    then unknown."""

    possible_states = {}  # The states that each grant of any Load may have, by ID.

    def __init__(self, test):
        self.test, self.stop, self.errors = test, threading.Event(), []
        self.writes = self.failed_writes = self.checks = 0
        self.threads = [
            threading.Thread(target=self._repeat, args=step) for step in ((self._write, 0.3), (self._check, 0.02))
        ]

    def _repeat(self, step, pause_s):
        while not self.stop.wait(pause_s):
            try:
                step()
            except Exception as error:
                self.errors.append(f"{time.strftime('%T')} {error!r}")

    def _check(self):
        for resource, is_allowed in ("web/granted", True), ("web/revoked", False):
            decision = check(resource)
            assert decision["permit"] == is_allowed, f"{resource}: {decision}"
            self.checks += 1

    def _is_acknowledged(self, done, code=0):
        self.writes += done.returncode == code
        if done.returncode != code:
            self.failed_writes += 1
            print(f"\n{done.args[1]} exited with {done.returncode}: {done.stderr[:200]}", flush=True)
        return done.returncode == code

    def _write(self):
        resource = f"web/load/{time.monotonic_ns()}"
        requested = request(resource, check=False)
        if not self._is_acknowledged(requested):
            return
        grant = requested.stdout.strip()
        self.possible_states[grant] = {"PENDING", "ACTIVE"}
        approved = lapse("oncall", "approve", grant, "--output=json", check=False)
        if not self._is_acknowledged(approved):
            return
        self.possible_states[grant] = {"ACTIVE"}
        decision = check(resource, int(json.loads(approved.stdout)["revision"]))
        assert decision["permit"], f"{resource}: {decision}"
        if len(self.possible_states) % 8 == 0:
            return
        self.possible_states[grant].add("REVOKED")
        if self._is_acknowledged(revoke(grant), EXIT_ONLY_DENIED):
            self.possible_states[grant] = {"REVOKED"}
            assert not check(resource)["permit"], f"{resource} is allowed after its revocation"

    def _await_writes(self):
        target = self.writes + 10
        eventually("writes succeed", lambda: self.writes >= target or self.errors)

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        self.test.addCleanup(self.stop.set)
        self._await_writes()
        return self

    def __exit__(self, error, *_):
        if error is None:
            self._await_writes()
        self.stop.set()
        for thread in self.threads:
            thread.join()
        print(
            f"{self.writes} writes, {self.failed_writes} failed writes, {self.checks} checks, "
            f"{len(self.errors)} errors ... ",
            end="",
            flush=True,
        )
        if error is None:
            self.test.assertEqual(self.errors[:5], [])
            self.test.assertGreater(self.checks, 0)
            self.test.assertEqual(self.find_lost_writes(), {})

    @classmethod
    def find_lost_writes(cls):
        """Returns the grants whose state at some node contradicts an acknowledged write, mapped to that state. A
        missing grant has None."""
        lost = {}
        for pod in PODS:
            listed = lapse("operator", "list", "--output=json", f"--endpoints={host(pod)}:7400").stdout
            states = {grant["id"]: grant["state"].upper() for grant in map(json.loads, listed.splitlines())}
            lost |= {
                id: states.get(id) for id, possible in cls.possible_states.items() if states.get(id) not in possible
            }
        return lost


@pytest.fixture(scope="module", autouse=True)
def programs_on_path():
    os.environ["PATH"] = f"{BUILD}/client:{BUILD}/node:{os.environ['PATH']}"


class Rendering(unittest.TestCase):
    def test_invalid_values_are_rejected_with_their_name(self):
        for setting, message in {
            "trustDomain=": "trustDomain is not set",
            "trustDomain=Example Org": "trustDomain",
            "image.repository=": "image.repository is not set",
            "replicas=5": "replicas",
            "replicaCount=4": "replicaCount",
            "replicaCount=5,tls.highestNodeId=5": "leaves no ID",
            f"replicaCount=5,clusterDomain={'x' * 100}": "agent.conf allows 620",
            "service.ipFamilies={ipv6}": "ipFamilies",
            "commonLabels.team=1": "commonLabels",
            "backup.keep=0": "keep",
            "backup.copy.image=busybox": "backup.copy lacks image or command",
            "backup.copy.image=busybox,backup.copy.command={true},backup.copy.restartPolicy=Always": "restartPolicy",
            "image.repository=localhost:5000/lapse-node:1": "move it to image.tag",
            "tls.certManager.enabled=true": "issuerRef.name is not set",
            "config.node.id=1": "config.node",
            "config.listen.peer=0.0.0.0:1": "requires port 7401",
            "config.listen.login=false": "login",
            "init.recoveryKey=-----BEGIN PRIVATE KEY-----": "recoveryKey",
            "agents.web.namespace=shop": "scope",
            "agents.web.scope={web/*}": "agents.web.config.point.termination",
            "agents.reports.config.http.proxy=caddy,agents.reports.config.connections.ports=443": "connection-header",
        }.items():
            with self.subTest(setting):
                done = helm("template", "--set", setting, check=False)
                self.assertNotEqual(done.returncode, 0)
                self.assertIn(message, done.stderr)

    def test_labels_and_annotations_are_added_but_change_no_selector(self):
        settings = "monitoring.enabled=true", "tls.certManager.enabled=true", "tls.certManager.issuerRef.name=lapse"
        reserved = dict.fromkeys(("app.kubernetes.io/component", "checksum/config", "helm.sh/resource-policy"), "x")
        values = {"commonLabels": {"team": "iam", "owner": "common", "app.kubernetes.io/name": "x"}}
        values["commonAnnotations"] = {"team": "iam", "owner": "common", **reserved}
        for key in "podLabels", "podAnnotations", "backup.podLabels", "backup.podAnnotations":
            values[key] = {"owner": key, **reserved}
        for key in "service.labels", "service.annotations":
            values[key] = {"owner": key, **reserved}

        def pop_metadata(objects):
            """Removes and returns the metadata of all objects, and of the templates of jobs and pods."""
            items = {**objects, "node pod": objects["StatefulSet", "lapse"]["spec"]["template"]}
            for name in "backup", "audit":
                job = objects["CronJob", f"lapse-{name}"]["spec"]["jobTemplate"]
                items |= {f"{name} job": job, f"{name} pod": job["spec"]["template"]}
            return {name: item.pop("metadata") for name, item in items.items()}

        plain, labeled = render(*settings), render(*settings, **values)
        before, after = pop_metadata(plain), pop_metadata(labeled)
        self.assertEqual(labeled, plain)
        self.assertEqual(render(**dict.fromkeys(values)), render(), "null must be equivalent to an empty map")
        owners = {
            "node pod": ("podLabels", "podAnnotations"),
            "backup pod": ("backup.podLabels", "backup.podAnnotations"),
            "audit pod": ("backup.podLabels", "backup.podAnnotations"),
            ("Service", "lapse"): ("service.labels", "service.annotations"),
        }
        for name in before:
            for field, owner in zip(("labels", "annotations"), owners.get(name, ("common", "common"))):
                with self.subTest(name=name, field=field):
                    expected = {"team": "iam", "owner": owner, **before[name].get(field, {})}
                    self.assertEqual({key: after[name][field].get(key) for key in expected}, expected)

    def test_extra_containers_and_volumes_follow_those_of_the_chart(self):
        volume, mount = {"name": "shared", "emptyDir": {}}, {"name": "shared", "mountPath": "/shared"}
        first, sidecar = ({"name": name, "image": "busybox", "volumeMounts": [mount]} for name in ("first", "sidecar"))
        objects = render(
            extraInitContainers=[first], extraContainers=[sidecar], extraVolumes=[volume], extraVolumeMounts=[mount]
        )
        pod = objects["StatefulSet", "lapse"]["spec"]["template"]["spec"]
        self.assertEqual((pod["initContainers"], pod["containers"][1:]), ([first], [sidecar]))
        self.assertEqual((pod["volumes"][-1], pod["containers"][0]["volumeMounts"][-1]), (volume, mount))

    def test_raising_the_replica_count_restarts_no_pod(self):
        three, five = (render(replicaCount=count)["StatefulSet", "lapse"]["spec"] for count in (3, 5))
        self.assertEqual(five, {**three, "replicas": 5})

    def test_the_listeners_match_the_families_of_the_service(self):
        for service, peer, probes in (
            ({}, "0.0.0.0", "0.0.0.0"),
            ({"ipFamilies": ["IPv4"], "ipFamilyPolicy": "SingleStack"}, "0.0.0.0", "0.0.0.0"),
            ({"ipFamilies": ["IPv6"]}, "[::]", "[::]"),
            ({"ipFamilyPolicy": "PreferDualStack"}, "[::]", "0.0.0.0"),
            ({"ipFamilies": ["IPv4", "IPv6"], "ipFamilyPolicy": "RequireDualStack"}, "[::]", "0.0.0.0"),
            ({"ipFamilies": ["IPv6", "IPv4"], "ipFamilyPolicy": "RequireDualStack"}, "[::]", "[::]"),
        ):
            with self.subTest(service):
                objects = render(service=service)
                spec = objects["Service", "lapse"]["spec"]
                self.assertEqual({key: spec[key] for key in spec if key.startswith("ipFamil")}, service)
                config = objects["ConfigMap", "lapse"]["data"]["lapsed.conf"]
                self.assertIn(f"client = {peer}:7400\nhttp = {probes}:7402\npeer = {peer}:7401\n", config)

    def test_helm_lint_has_no_warning(self):
        options = "--strict", "--values=-", "--set=replicaCount=5,service.ipFamilies={IPv6},commonLabels.team=iam"
        run("helm", "lint", CHART, *options, input=json.dumps(VALUES))

    def test_cert_manager_fills_every_secret_that_a_pod_mounts(self):
        objects = render("tls.certManager.enabled=true", "tls.certManager.issuerRef.name=lapse", "tls.highestNodeId=4")
        self.assertEqual(
            {
                item["spec"]["secretName"]: item["spec"]["uris"]
                for (kind, _), item in objects.items()
                if kind == "Certificate"
            },
            {
                **{f"lapse-node-{id}": [f"spiffe://example.org/lapse/node/{id}"] for id in (1, 2, 3, 4)},
                **{f"lapse-{name}": [f"spiffe://example.org/workload/{name}"] for name in ("backup", "agent-reports")},
            },
        )

    def test_the_documented_certificates_are_valid_at_the_printed_endpoints(self):
        page = (ROOT / "docs/operations/kubernetes.md").read_text()
        options = shlex.split(re.search(r"write_secret lapse lapse-node-\$id \S+ (.*)", page)[1])
        notes = helm("install", "--namespace=lapse", "--dry-run=client").stdout.partition("NOTES:")[2]
        names = re.findall(r"([\w.-]+):7400", notes)
        self.assertEqual(len(names), len(PODS))
        with tempfile.TemporaryDirectory() as pki:
            run("lapse", "pki", "init", "--domain=example.org", "--dir", pki)
            run("lapse", "pki", "issue", "lapse/node/1", "--name=node", "--dir", pki, *options)
            for name in names:
                run("openssl", "verify", "-CAfile", f"{pki}/ca.pem", "-verify_hostname", name, f"{pki}/node.pem")

    def test_the_notes_warn_about_full_volumes_unless_records_can_be_deleted(self):
        def print_notes(*settings):
            options = [f"--set-json={setting}" for setting in settings]
            return helm("install", "--dry-run=client", *options).stdout.partition("NOTES:")[2]

        copy, limit = 'backup.copy={"image":"rclone","command":["rclone"]}', "config.audit.keep-days=90"
        self.assertIn("after 1048 days at 1,000 grants per day, or after 104 days at 10,000", print_notes())
        self.assertIn("after 146 days at 1,000", print_notes('storage.size="1.5G"'))
        for settings in [copy], [limit], [copy, "config.audit.keep-days=0"], [copy, limit, "backup.enabled=false"]:
            self.assertIn("will fill up", print_notes(*settings))
        for settings in [copy, limit], ['config.audit={"keep-bytes":"5GiB","require-backup":"no"}']:
            self.assertNotIn("will fill up", print_notes(*settings))

    def test_prometheus_accepts_the_alert_rules(self):
        rules = render("monitoring.enabled=true")["PrometheusRule", "lapse-alerts"]["spec"]
        self.assertEqual(rules, yaml.safe_load((ROOT / "dist/monitoring/lapse-alerts.yml").read_text()))
        with tempfile.NamedTemporaryFile("w") as file:
            yaml.dump(rules, file)
            run("promtool", "check", "rules", file.name)

    def test_every_runbook_link_starts_with_the_configured_address(self):
        objects = render("monitoring.enabled=true", "monitoring.docsUrl=https://docs.example.org/lapse/")
        for group in objects["PrometheusRule", "lapse-alerts"]["spec"]["groups"]:
            for rule in filter(lambda rule: "alert" in rule, group["rules"]):
                self.assertEqual(
                    rule["annotations"]["runbook_url"],
                    f"https://docs.example.org/lapse/docs/operations/alerts.html#{rule['alert'].lower()}",
                )

    def test_a_release_without_alerts_still_declares_that_its_cluster_is_expected(self):
        objects = render("monitoring.enabled=true", "monitoring.alerts=false")
        (rule,) = objects["PrometheusRule", "lapse-expected"]["spec"]["groups"][0]["rules"]
        (endpoint,) = objects["PodMonitor", "lapse-nodes"]["spec"]["podMetricsEndpoints"]
        (scraped,) = [each["replacement"] for each in endpoint["relabelings"] if each["targetLabel"] == "cluster"]
        namespace = objects["PodMonitor", "lapse-nodes"]["metadata"]["namespace"]
        self.assertEqual((rule["labels"], scraped), ({"cluster": f"{namespace}/lapse"}, f"{namespace}/lapse"))
        self.assertIn(f"or {rule['record']})", (ROOT / "dist/monitoring/lapse-alerts.yml").read_text())


class Installation(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.kubernetes = Kubernetes(private_directory(), [pathlib.Path(os.environ["LAPSE_IMAGES"], "images.tar")])
        cls.kubernetes.create_volumes(18)
        # The cases change these variables, which Rendering also uses.
        cls.enterClassContext(unittest.mock.patch.dict(VALUES, copy.deepcopy(VALUES)))
        cls.enterClassContext(unittest.mock.patch.multiple(__name__, PODS=list(PODS)))
        os.environ.update(
            LAPSE_CA_FILE="pki/ca.pem",
            LAPSE_CERTIFICATE="pki/operator.pem",
            LAPSE_KEY="pki/operator.key",
            LAPSE_ENDPOINTS=",".join(f"{host(pod)}:7400" for pod in PODS),
        )
        for namespace in "lapse", "shop":
            kubectl("create", "namespace", namespace)
            kubectl("label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
        kubectl("config", "set-context", "--current", "--namespace=lapse")
        run("lapse", "pki", "init", "--domain=example.org")
        run("lapse", "pki", "recovery-key", "--dir=recovery")
        VALUES["init"] = {"recoveryKey": pathlib.Path("recovery/recovery.pub").read_text()}
        for user in "operator", "dev1", "oncall":
            run("lapse", "pki", "issue", f"user/{user}")
        for id in PODS:
            issue_secret(f"lapse-node-{id}", f"lapse/node/{id}")
        issue_secret("lapse-backup", "workload/backup")
        issue_secret("lapse-agent-reports", "workload/agent-reports", "shop")

    def print_diagnostics(self):
        print(
            kubectl("get", "pods,pvc", "--all-namespaces").stdout,
            kubectl("events", "--all-namespaces", "--types=Warning").stdout,
        )
        print(
            *(
                line
                for line in self.kubernetes.log_lines()
                if not re.search("INFO +(changed|answered|denied|grant ended) ", line)
            ),
            sep="\n",
        )

    def assert_refused(self, message, *args):
        done = lapse_nodes(*args, check=False)
        self.assertNotEqual(done.returncode, 0)
        self.assertIn(message, done.stdout + done.stderr)

    def offsite(self):
        return self.kubernetes.volume_path("offsite") / "backups"

    def assert_copied(self, epoch, grant):
        archive = self.offsite() / "audit" / epoch
        run("lapse", "audit", "verify", archive, "--keys", archive / "keys")
        evidence = run("lapse", "evidence", grant, "--export", archive, "--keys", archive / "keys", check=False)
        self.assertIn(f"Evidence of grant {grant}\n  PENDING", evidence.stdout)

    def lose_volumes(self, *pods):
        """Kills the nodes, erases their volumes, and waits until the pods run again."""
        for pod in pods:
            container = get("pod", f"lapse-{pod}")["status"]["containerStatuses"][0]["containerID"].removeprefix(
                "containerd://"
            )
            run("ctr", "--namespace=k8s.io", "tasks", "kill", "--signal=STOP", container)
            shutil.rmtree(self.kubernetes.volume_path(f"data-lapse-{pod}") / "data")
            run("ctr", "--namespace=k8s.io", "tasks", "kill", "--signal=KILL", container)
        for pod in pods:
            await_empty_volume(pod)
            kubectl("wait", "--for=condition=Ready=false", f"pod/lapse-{pod}", "--timeout=2m")

    def test_01_anti_affinity_allows_one_node_on_a_machine(self):
        helm("install", "--set=antiAffinity.enabled=true")
        eventually(
            "two pods are unschedulable",
            lambda: kubectl("get", "pods", "--output=json").stdout.count("match pod anti-affinity rules") == 2,
        )
        # If a pod is deleted during its binding, its anti-affinity can keep new pods unschedulable for five minutes.
        eventually("one pod is scheduled", lambda: any("nodeName" in pod["spec"] for pod in get("pods")["items"]))
        run("helm", "uninstall", "lapse")
        kubectl("wait", "--for=delete", "pods", "--all", "--timeout=2m")

    def test_02_install_creates_one_cluster(self):
        helm("install")
        lapse_nodes("init")
        self.assertEqual(node_ids(), {1: 1, 2: 2, 3: 3})
        self.assert_refused("already created", "init")
        self.assert_refused("needs no replacement", "replace", 1)
        self.assert_refused("the nodes are running", "run", 1, "--version")
        for member, *role in (
            ("user/dev1", "requester"),
            ("user/oncall", "approver"),
            ("workload/backup", "operator"),
            ("workload/agent-reports", "enforcer", "--scope=web/*"),
        ):
            lapse("operator", "cluster", "roles", "set", f"spiffe://example.org/{member}", *role)

    def test_03_sidecar_enforces_approval_and_revocation(self):
        deployment = yaml.safe_load((ROOT / "dist/kubernetes/agent.yaml").read_text())
        pod = deployment["spec"]["template"]["spec"]
        pod["initContainers"][0]["image"], pod["containers"][0]["image"] = (
            "localhost/lapse-test-enforcement:1",
            SANDBOX_IMAGE,
        )
        kubectl("create", "--filename=-", input=json.dumps(deployment))
        kubectl("rollout", "status", "--namespace=shop", "deployment/reports", "--timeout=5m")
        forward = subprocess.Popen(
            ["kubectl", "port-forward", "--namespace=shop", "deployment/reports", str(AGENT_PORT)],
            stdout=subprocess.DEVNULL,
        )
        self.addClassCleanup(forward.wait)
        self.addClassCleanup(forward.kill)
        eventually("the port is forwarded", lambda: f":{AGENT_PORT}" in run("ss", "-ltn").stdout)

        def decisions(resource, revision=0):
            """Sends a check from the application's container of each pod."""
            query = json.dumps(
                {
                    "subject": "user:dev1",
                    "resource": resource,
                    "action": "read",
                    **({"revision": revision} if revision else {}),
                }
            )
            return [
                json.loads(
                    kubectl(
                        "exec",
                        "--namespace=shop",
                        item["metadata"]["name"],
                        "--container=reports",
                        "--",
                        "/busybox",
                        "wget",
                        "-qO-",
                        "--header=Content-Type: application/json",
                        f"--post-data={query}",
                        f"http://127.0.0.1:{AGENT_PORT}/v1/check",
                    ).stdout
                )["permit"]
                for item in get("pods", "--namespace=shop")["items"]
            ]

        for resource in "web/granted", "web/revoked":
            grant = request(resource).stdout.strip()
            self.assertEqual(decisions(resource), [False, False])
            revision = int(json.loads(lapse("oncall", "approve", grant, "--output=json").stdout)["revision"])
            self.assertEqual(decisions(resource, revision), [True, True])
        revoked = revoke(grant)
        self.assertEqual(revoked.returncode, EXIT_ONLY_DENIED, revoked.stderr)
        self.assertIn("2 only deny", revoked.stdout)
        self.assertEqual(decisions("web/revoked"), [False, False])

    def test_04_pod_monitors_select_the_metrics_ports(self):
        objects = render("monitoring.enabled=true")
        for name, namespace, count in ("lapse-nodes", "lapse", 3), ("lapse-agent-reports", "shop", 2):
            monitor = objects["PodMonitor", name]["spec"]
            selector = ",".join(f"{key}={value}" for key, value in monitor["selector"]["matchLabels"].items())
            targets = [
                f"http://{pod['status']['podIP']}:{port['containerPort']}/metrics"
                for pod in get("pods", "--namespace", namespace, "--selector", selector)["items"]
                for container in pod["spec"]["containers"] + pod["spec"].get("initContainers", [])
                for port in container.get("ports", [])
                if port["name"] == monitor["podMetricsEndpoints"][0]["port"]
            ]
            self.assertEqual(len(targets), count)
            for target in targets:
                with urllib.request.urlopen(target, timeout=30) as response:
                    self.assertIn(b"\nlapse_", response.read())

    def test_05_leader_is_deleted_under_load(self):
        with Load(self):
            for options in [], ["--force", "--grace-period=0"]:
                pod = f"lapse-{leader_pod()}"
                delete_pod(pod, *options)
                eventually(
                    f"{pod} is ready",
                    lambda: kubectl("wait", "--for=condition=Ready", "pod", pod, check=False).returncode == 0,
                )
                await_rollout()

    def test_06_rolling_upgrade_under_load(self):
        VALUES["image"]["tag"] = "2"
        with Load(self):
            helm("upgrade")
            await_rollout()
        self.assertEqual(
            {get("pod", f"lapse-{pod}")["spec"]["containers"][0]["image"] for pod in PODS},
            {"localhost/lapse-test-node:2"},
        )
        key = self.kubernetes.volume_path("data-lapse-1") / "data/audit.key"
        self.assertEqual(key.stat().st_mode & 0o777, 0o660, "fsGroup was not applied")

    def test_07_renewed_certificates_are_loaded_under_load(self):
        with Load(self):
            before = [get("pod", f"lapse-{pod}")["status"]["containerStatuses"][0]["containerID"] for pod in PODS]
            renewed = {pod: issue_secret(f"lapse-node-{pod}", f"lapse/node/{pod}") for pod in PODS}
            eventually(
                "the nodes serve the new certificates",
                lambda: {pod: served_certificate(pod) for pod in PODS} == renewed,
            )
            self.assertEqual(
                [get("pod", f"lapse-{pod}")["status"]["containerStatuses"][0]["containerID"] for pod in PODS], before
            )

    def test_08_leader_loses_its_volume_under_load(self):
        pod, cluster = leader_pod(), status()["cluster"]
        with Load(self):
            self.lose_volumes(pod)
            other = pod % 3 + 1
            eviction = json.dumps(
                {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": f"lapse-{other}"}}
            )
            eventually(
                "the budget is used", lambda: get("poddisruptionbudget", "lapse")["status"]["disruptionsAllowed"] == 0
            )
            self.assertIn(
                "disruption budget",
                kubectl(
                    "create",
                    f"--raw=/api/v1/namespaces/lapse/pods/lapse-{other}/eviction",
                    "--filename=-",
                    input=eviction,
                    check=False,
                ).stderr,
            )
            self.assert_refused("already created", "init")
            self.assert_refused("create the Secret lapse-node-4", "replace", pod)
            issue_secret("lapse-node-4", "lapse/node/4")
            lapse_nodes("replace", pod)
        self.assertEqual(node_ids(), {1: 1, 2: 2, 3: 3, pod: 4})
        self.assertEqual(status()["cluster"], cluster)

    def test_09_interrupted_replacement_is_repeated_under_load(self):
        before = node_ids()
        pod = min(before, key=before.get)
        for id in 5, 6:
            issue_secret(f"lapse-node-{id}", f"lapse/node/{id}")
        with Load(self):
            self.lose_volumes(pod)
            with subprocess.Popen(
                [ROOT / "dist/helm/lapse-nodes", "replace", str(pod)], stdout=subprocess.PIPE, text=True
            ) as interrupted:
                self.assertTrue(any(line.startswith("persistentvolumeclaim") for line in interrupted.stdout))
                interrupted.kill()
            lapse_nodes("replace", pod)
            kubectl("rollout", "restart", "statefulset/lapse")
            await_rollout()
        self.assertEqual(node_ids(), {**before, pod: 6})

    def test_10_backups_are_complete_and_pruned(self):
        for job in "first", "second":
            kubectl("create", "job", job, "--from=cronjob/lapse-backup")
            kubectl("wait", "--for=condition=Complete", "job", job, "--timeout=3m")
        (backup,) = self.kubernetes.volume_path("lapse-backups").iterdir()
        self.assertIn(backup.name, kubectl("logs", "job/second").stdout)
        self.assertIn(status()["cluster"], run("lapsed", "inspect", backup).stdout)
        Installation.backed_up_grants = set(Load.possible_states)

    def test_11_audit_backup_is_confirmed_only_after_its_verification_and_its_copy(self):
        self.assertEqual(run_audit_job(), {"audit": 0})
        self.assertEqual(audit_confirmations(), [0, 0, 0])

        claim = {
            "storageClassName": "local",
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "1Gi"}},
        }
        offsite = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "offsite"}, "spec": claim}
        kubectl("create", "--filename=-", input=json.dumps(offsite))
        VALUES["backup"] |= {
            "copy": {
                "image": SANDBOX_IMAGE,
                "command": ["/busybox", "cp", "-r", "/backups", "/offsite"],
                "volumeMounts": [{"name": "offsite", "mountPath": "/offsite"}],
            },
            "extraVolumes": [{"name": "offsite", "persistentVolumeClaim": {"claimName": "offsite"}}],
        }
        helm("upgrade", "--set=backup.copy.command={/busybox,touch,/backups/changed}")
        self.assertEqual(run_audit_job(), {"audit": 0, "copy": 1})
        self.assertEqual(audit_confirmations(), [0, 0, 0])

        helm("upgrade")
        latest = self.kubernetes.volume_path("lapse-backups") / "audit/epoch-1/latest.jsonl.gz"
        intact = latest.read_bytes()
        latest.write_bytes(intact[: len(intact) // 2])
        self.assertEqual(run_audit_job(), {"audit": 11})
        self.assertEqual(audit_confirmations(), [0, 0, 0])
        latest.write_bytes(intact)

        Installation.audited_grant = request("web/audited").stdout.strip()
        self.assertEqual(run_audit_job(), {"audit": 0, "copy": 0, "confirm": 0})
        self.assertNotIn(0, audit_confirmations())
        self.assert_copied("epoch-1", self.audited_grant)
        self.assertEqual(len([path for path in self.offsite().iterdir() if path.is_file()]), 1, "the state's backup")

    def test_12_lost_majority_creates_no_second_cluster(self):
        # Without a quorum, the sidecar denies all access. This also shows that Load detects a denied check.
        with self.assertRaisesRegex(AssertionError, "STALE"), Load(self):
            self.lose_volumes(1, 2)
        for pods in (), (3,):
            self.lose_volumes(*pods)
            self.assert_refused("already created", "init")
            self.assert_refused("nothing was changed", "replace", 1)
        helm("upgrade")
        for pod in PODS:
            delete_pod(f"lapse-{pod}")
            await_empty_volume(pod)
            self.assertEqual(list(self.kubernetes.volume_path(f"data-lapse-{pod}").iterdir()), [])

    def test_13_backup_is_restored(self):
        backup = re.search(r"/backups/[\w.-]*\w", kubectl("logs", "job/second").stdout)[0]
        last_id = int(get("configmap", "lapse-state")["data"]["last-id"])
        ids = {pod: last_id + pod for pod in PODS}
        for id in ids.values():
            issue_secret(f"lapse-node-{id}", f"lapse/node/{id}")
        kubectl("scale", "statefulset/lapse", "--replicas=0")
        kubectl("wait", "--for=jsonpath={.status.replicas}=0", "statefulset/lapse", "--timeout=2m")
        self.assert_refused("missing", "run", 1, "inspect", "/backups/missing")
        lapse_nodes(
            "run",
            1,
            "restore",
            "--from",
            backup,
            f"--node-id={ids[1]}",
            f"--address={host(1)}:7401",
            "--data-dir=/var/lib/lapse/data",
            "--keep-grants",
        )
        kubectl("scale", "statefulset/lapse", "--replicas=3")
        lapse("operator", "cluster", "status", "--voters=1", "--timeout=3m")
        opening = "cluster", "open", "--recovery-key=recovery/recovery.key", "--old-nodes-stopped"
        lapse("operator", *opening, "--accept-missing-changes")  # The test needs the later writes to be lost.
        for pod in 2, 3:
            lapse_nodes("replace", pod)
        self.assertEqual(node_ids(), ids)
        # Exactly the writes after the backup are lost. This also shows that Load detects a lost write.
        later_grants = set(Load.possible_states) - self.backed_up_grants
        self.assertTrue(later_grants)
        self.assertEqual(Load.find_lost_writes(), dict.fromkeys(later_grants))
        eventually("the sidecar follows the restored cluster", lambda: check("web/granted")["permit"])
        self.assertFalse(check("web/revoked")["permit"])

    def test_14_cluster_grows_to_five_nodes_under_load(self):
        Load.possible_states.clear()  # The restore has lost some of these grants.
        before = node_ids()
        added = {pod: max(before.values()) + pod - 3 for pod in (4, 5)}
        for id in added.values():
            issue_secret(f"lapse-node-{id}", f"lapse/node/{id}")
        VALUES["replicaCount"] = 5

        def is_revocation_confirmed():
            grant = request("web/probe").stdout.strip()
            lapse("oncall", "approve", grant)
            return revoke(grant).returncode == EXIT_ONLY_DENIED

        eventually("the leases from before the restore have expired", is_revocation_confirmed)
        with Load(self):
            helm("upgrade")
            for pod in added:
                lapse_nodes("replace", pod)
            PODS.extend(added)
        self.assertEqual(node_ids(), before | added)
        self.assertIn("cannot lower replicaCount", helm("upgrade", "--set=replicaCount=3", check=False).stderr)

    def test_15_scheduled_audit_backup_keeps_the_records_from_before_the_restore(self):
        grant = request("web/restored").stdout.strip()
        self.assertEqual(audit_confirmations(), [0] * 5)
        helm("upgrade", "--set=backup.auditSchedule=* * * * *")
        eventually("the backup is confirmed to all nodes", lambda: 0 not in audit_confirmations())
        helm("upgrade")
        eventually("no job is copying", lambda: not get("cronjob", "lapse-audit")["status"].get("active"))
        (epoch,) = {path.name for path in (self.offsite() / "audit").iterdir()} - {"epoch-1"}
        self.assert_copied(epoch, grant)
        self.assert_copied("epoch-1", self.audited_grant)
