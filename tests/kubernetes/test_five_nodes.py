"""Runs five nodes, an agent and the backup job with the commands and the configuration that the chart renders.

Each pod is a network namespace, so the test requires root and helm, but not Kubernetes."""

import json
import os
import pathlib
import shutil
import subprocess
import tempfile
import unittest

import pytest

from tests.kubernetes.chart import AGENT_PORT, host, lapse, render, request
from tests.kubernetes.cluster import eventually, isolate, private_directory, run
from tests.support.harness import BUILD

pytestmark = [pytest.mark.isolated(by=isolate), pytest.mark.external]

PODS = range(1, 6)
AGENT, BACKUP = 6, 7  # The numbers of the other pods.
NETWORKS = {"IPv4": ("10.244.0.{}", 24), "IPv6": ("fd00::{}", 64)}
HOST_NUMBER = 99  # The last part of the address of the test itself.


@pytest.fixture(scope="module", autouse=True)
def private_machine():
    """Replaces the directories that the test changes with private ones."""
    directory = private_directory()
    run("mount", "--types=tmpfs", "none", directory)
    os.chdir(directory)
    os.mkdir("upper")
    os.mkdir("work")
    run("mount", "--types=overlay", "--options=lowerdir=/etc,upperdir=upper,workdir=work", "none", "/etc")
    for path in "/run", "/var/lib":
        run("mount", "--types=tmpfs", "none", path)
    for path in "/etc/lapse", "/var/lib/lapse":
        os.makedirs(path, exist_ok=True)
    run("ip", "link", "set", "lo", "up")
    os.environ.update(PATH=f"{BUILD}/client:{BUILD}/node:{os.environ['PATH']}", HOME=str(directory))


def in_pod(number, *command):
    """Returns a command that runs `command` with the network and the volumes of a pod."""
    script = 'mount --bind "$0/etc" /etc/lapse; mount --bind "$0/var" /var/lib; exec "$@"'
    return ["ip", "netns", "exec", f"pod{number}", "sh", "-ec", script, f"pod{number}", *command]


def environment(container):
    return ["env", *(f"{item['name']}={item['value']}" for item in container["env"] if "value" in item)]


def is_healthy(address, port, path):
    address = f"[{address}]" if ":" in address else address
    return run("curl", "--fail", "--noproxy", "*", f"http://{address}:{port}{path}", check=False).returncode == 0


class FiveNodes(unittest.TestCase):
    def create_pod(self, number, family, config, principals):
        """Creates a pod with one address, and returns that address. `principals` maps directories of the volume "tls"
        to the principals of their certificates."""
        pattern, length = NETWORKS[family]
        address, name = pattern.format(number), f"pod{number}"
        run("ip", "netns", "add", name)
        self.addCleanup(run, "ip", "netns", "delete", name)
        run("ip", "link", "add", name, "up", "master", "pods", "type", "veth", "peer", "eth0", "netns", name)
        self.addCleanup(run, "ip", "link", "delete", name)
        commands = f"link set lo up\nlink set eth0 up\naddress add {address}/{length} dev eth0 nodad\n"
        run("ip", "-netns", name, "-batch", "-", input=commands)
        for path in "etc/config", "var/lapse", "var/lapse-agent":
            os.makedirs(f"{name}/{path}")
        for file, content in config.items():
            pathlib.Path(name, "etc/config", file).write_text(content)
        for directory, principal in principals.items():
            run("lapse", "pki", "issue", principal, "--name", name, "--host=*.lapse.lapse.svc.cluster.local")
            os.makedirs(tls := pathlib.Path(name, "etc/tls", directory))
            for source, target in (f"{name}.pem", "tls.crt"), (f"{name}.key", "tls.key"), ("ca.pem", "ca.crt"):
                shutil.copy(f"pki/{source}", tls / target)
        return address

    def start(self, number, *command):
        with open(f"pod{number}.log", "a") as log:
            process = subprocess.Popen(in_pod(number, *command), stdout=log, stderr=log)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def prepare_network(self, family):
        os.chdir(tempfile.mkdtemp(dir=os.environ["HOME"]))
        pattern, length = NETWORKS[family]
        run("ip", "link", "add", "pods", "address", "02:00:00:00:00:01", "up", "type", "bridge")
        self.addCleanup(run, "ip", "link", "delete", "pods")
        run("ip", "address", "add", f"{pattern.format(HOST_NUMBER)}/{length}", "dev", "pods", "nodad")
        pathlib.Path("/etc/hosts").write_text("".join(f"{pattern.format(pod)} {host(pod)}\n" for pod in PODS))
        run("lapse", "pki", "init", "--domain=example.org")
        for user in "operator", "dev1", "oncall":
            run("lapse", "pki", "issue", f"user/{user}")
        os.environ.update(LAPSE_CA_FILE="pki/ca.pem", LAPSE_ENDPOINTS=",".join(f"{host(pod)}:7400" for pod in PODS))

    def print_diagnostics(self):
        for log in sorted(pathlib.Path().glob("pod*.log")):
            print(log, *log.read_text().splitlines()[-10:], sep="\n")

    def verify_cluster(self, family, service):
        """Verifies that the cluster works on a network with only `family`, also after two nodes have failed."""
        self.prepare_network(family)
        objects = render(replicaCount=len(PODS), service=service)
        config = objects["ConfigMap", "lapse"]["data"]
        self.assertEqual(config["replicas"], str(len(PODS)))
        node = objects["StatefulSet", "lapse"]["spec"]["template"]["spec"]["containers"][0]
        members = ",".join(f"{pod}={host(pod)}:7401" for pod in PODS)
        addresses, processes = {}, {}
        for pod in PODS:
            addresses[pod] = self.create_pod(pod, family, config, {str(pod): f"lapse/node/{pod}"})
            processes[pod] = self.start(pod, *environment(node), "lapsed", *node["args"])

        def await_probe(name):
            probe = node[name]["httpGet"]
            port = next(port["containerPort"] for port in node["ports"] if port["name"] == probe["port"])
            eventually(name, lambda: all(is_healthy(addresses[pod], port, probe["path"]) for pod in PODS))

        for pod in PODS:
            eventually(f"pod {pod} waits", lambda: "waiting for" in pathlib.Path(f"pod{pod}.log").read_text())
            options = f"--node-id={pod}", f"--members={members}", f"--operator={config['operator']}"
            run(*in_pod(pod, "lapsed", "init", "--cluster=lapse", "--data-dir=/var/lib/lapse/data", *options))
        await_probe("startupProbe")
        await_probe("readinessProbe")
        lapse("operator", "cluster", "status", f"--voters={len(PODS)}", "--timeout=3m")
        for member, role in (
            ("user/dev1", "requester"),
            ("user/oncall", "approver"),
            ("workload/backup", "operator"),
            ("workload/agent-reports", "enforcer"),
        ):
            lapse("operator", "cluster", "roles", "set", f"spiffe://example.org/{member}", role, "--timeout=3m")

        agent_config = objects["ConfigMap", "lapse-agent-reports"]["data"]
        self.assertIn(f"endpoints = {os.environ['LAPSE_ENDPOINTS']}\n", agent_config["agent.conf"])
        agent = self.create_pod(AGENT, family, agent_config, {"": "workload/agent-reports"})
        self.start(AGENT, "lapse", "agent", "--config", "/etc/lapse/config/agent.conf")
        eventually("the agent is ready", lambda: is_healthy(agent, 7483, "/readyz"))
        self.assertTrue(is_healthy(agent, 7483, "/metrics"))

        for pod in 1, 2:
            processes[pod].kill()
        grant = eventually("a request succeeds", lambda: request("web/granted", check=False).stdout.strip())
        lapse("oncall", "approve", grant, "--timeout=3m")

        def is_allowed(resource):
            query = json.dumps({"subject": "user:dev1", "resource": resource, "action": "read"})
            command = "curl", "--noproxy", "*", "--json", query, f"http://127.0.0.1:{AGENT_PORT}/v1/check"
            return json.loads(run(*in_pod(AGENT, *command)).stdout)["permit"]

        eventually("the agent allows the access", lambda: is_allowed("web/granted"))
        self.assertFalse(is_allowed("web/other"))

        job = objects["CronJob", "lapse-backup"]["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"][0]
        self.create_pod(BACKUP, family, {}, {"": "workload/backup"})
        os.mkdir("backups", 0o700)
        command = ["backups" if word == "/backups" else word for word in job["command"]]
        run(*in_pod(BACKUP, *environment(job), f"HOME={os.getcwd()}", *command))
        (backup,) = pathlib.Path("backups").iterdir()
        run("lapsed", "inspect", backup)

    def test_ipv6_only_network_runs_a_cluster(self):
        self.verify_cluster("IPv6", {"ipFamilies": ["IPv6"]})

    def test_dual_stack_settings_work_on_an_ipv4_only_network(self):
        self.verify_cluster("IPv4", {"ipFamilyPolicy": "PreferDualStack"})
