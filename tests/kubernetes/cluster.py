"""Runs a real single-machine Kubernetes cluster with DNS and local volumes. Requires root.

    isolate              Creates network, mount, PID and cgroup namespaces for the marker `isolated`.
    Kubernetes(images)   Starts etcd, the control plane, containerd, a kubelet and dnsmasq in those namespaces.

The namespaces exist only while the tests run, so the kernel terminates every process and removes every mount when the
tests exit. There is no kube-proxy, so only headless Services work."""

import contextlib
import json
import os
import pathlib
import shutil
import subprocess
import tempfile
import threading
import time

GATEWAY = "10.244.0.1"
API_SERVER = "https://127.0.0.1:6443"
MACHINE = "machine1"
SANDBOX_IMAGE = "localhost/lapse-test-busybox:1"
CGROUPS = pathlib.Path("/sys/fs/cgroup")
# These settings are not namespaced, and the kubelet changes them unless they already have these values.
KUBELET_SYSCTLS = {
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/keys/root_maxkeys": 1000000,
    "kernel/keys/root_maxbytes": 25000000,
}
WAIT_TIMEOUT_S = int(os.environ.get("LAPSE_WAIT_TIMEOUT_S") or 300)


def run(*args, check=True, input=""):
    done = subprocess.run(
        [str(arg) for arg in args], input=input, capture_output=True, text=True, timeout=2 * WAIT_TIMEOUT_S
    )
    if check and done.returncode != 0:
        raise AssertionError(f"{' '.join(done.args)} exited with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done


def kubectl(*args, **options):
    return run("kubectl", *args, **options)


def get(*args):
    return json.loads(kubectl("get", *args, "--output=json").stdout)


def eventually(what, attempt):
    """Calls `attempt` until it returns a true value, and returns that value."""
    deadline = time.monotonic() + WAIT_TIMEOUT_S
    while not (value := attempt()):
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out: {what}")
        time.sleep(1)
    return value


def _is_cgroup_v2():
    return (CGROUPS / "cgroup.controllers").exists()


def _cgroup_v1_hierarchies():
    """Returns the controllers of each hierarchy, mapped to this process's cgroup in that hierarchy."""
    lines = (line.split(":", 2) for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())
    return {controllers: path for _, controllers, path in lines if controllers}


def _create_cgroups():
    parents = (
        [CGROUPS]
        if _is_cgroup_v2()
        else [
            CGROUPS / controllers.removeprefix("name=") / path.lstrip("/")
            for controllers, path in _cgroup_v1_hierarchies().items()
        ]
    )
    for parent in parents:
        cgroup = parent / f"lapse-kubernetes-{os.getpid()}"
        cgroup.mkdir()
        if (parent / "cgroup.clone_children").exists():
            for name in {"cpuset.cpus", "cpuset.mems"} & set(os.listdir(parent)):
                (cgroup / name).write_text((parent / name).read_text())
        # By default, the whole cluster would receive only the CPU share of one process on a busy machine.
        for name, weight in ("cpu.shares", 8 * 1024), ("cpu.weight", 8 * 100):
            if (cgroup / name).exists():
                (cgroup / name).write_text(str(weight))
        yield cgroup


def _mount_cgroups():
    """Hides all cgroups outside the namespace."""
    is_v2 = _is_cgroup_v2()
    run("mount", "--types=tmpfs", "none", CGROUPS)
    if is_v2:
        run("mount", "--types=cgroup2", "none", CGROUPS)
        (CGROUPS / "init").mkdir()  # A cgroup that delegates controllers must not contain processes.
        for pid in set((CGROUPS / "cgroup.procs").read_text().split()):
            (CGROUPS / "init/cgroup.procs").write_text(pid)
        (CGROUPS / "cgroup.subtree_control").write_text(
            " ".join("+" + name for name in (CGROUPS / "cgroup.controllers").read_text().split())
        )
    for controllers in _cgroup_v1_hierarchies():
        options = "none," + controllers if controllers.startswith("name=") else controllers
        run(
            "mount",
            "--mkdir",
            "--types=cgroup",
            "--options",
            options,
            "none",
            CGROUPS / controllers.removeprefix("name="),
        )


def private_directory():
    """Returns the temporary directory of a test that runs under `isolate`."""
    return pathlib.Path(os.environ["LAPSE_KUBERNETES_DIR"])


@contextlib.contextmanager
def isolate():
    """Yields the prefix that runs a command in new namespaces and cgroups, and removes the cgroups afterwards."""
    directory, cgroups = tempfile.mkdtemp(prefix="lapse-kubernetes-"), list(_create_cgroups())
    # The shell is the first process, because that process must reap orphans. It enters the cgroups before it creates
    # their namespace.
    script = (
        'for cgroup in $CGROUPS; do echo 0 >"$cgroup/cgroup.procs"; done; exec unshare --cgroup bash -c \'"$@"; '
        'exit\' - "$@"'
    )
    environment = ["env", f"LAPSE_KUBERNETES_DIR={directory}", f"CGROUPS={' '.join(map(str, cgroups))}"]
    unshare = ["unshare", "--net", "--mount", "--uts", "--ipc", "--pid", "--kill-child", "--mount-proc"]
    yield [*environment, *unshare, "bash", "-ec", script, "-"]
    for cgroup in cgroups:
        eventually(
            f"{cgroup} is removed", lambda: run("find", cgroup, "-type", "d", "-delete", check=False).returncode == 0
        )
    shutil.rmtree(directory)


class Kubernetes:
    def __init__(self, directory, images):
        """Starts the cluster, imports the image archives, and sets KUBECONFIG. `images` must include SANDBOX_IMAGE."""
        self.dir, self.processes = directory, []
        os.chdir(directory)
        for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
            del os.environ[name]
        os.environ.update(HOME=str(directory), KUBECONFIG=str(directory / "kubeconfig"))
        self._prepare_machine()
        self._start_api_server()
        self._start_containerd(images)
        eventually("the API server is ready", lambda: kubectl("get", "--raw=/readyz", check=False).returncode == 0)
        self._start_kubelet()
        for name, options in (
            ("kube-scheduler", []),
            (
                "kube-controller-manager",
                [
                    "--service-account-private-key-file=tokens.key",
                    "--root-ca-file=admin.crt",
                    "--flex-volume-plugin-dir=plugins",
                ],
            ),
        ):
            self._start(name, "--kubeconfig=kubeconfig", "--secure-port=0", "--leader-elect=false", *options)
        self._start_dns()
        threading.Thread(target=self._retain_logs, daemon=True).start()
        eventually(
            "the machine is ready",
            lambda: kubectl("wait", "--for=condition=Ready", "node", MACHINE, check=False).returncode == 0,
        )

    def _write(self, name, content):
        path = self.dir / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(content if isinstance(content, str) else json.dumps(content))
        return path

    def _start(self, program, *args):
        with open(self.dir / f"{program}.log", "w") as log:
            self.processes.append(subprocess.Popen([program, *args], stdin=subprocess.DEVNULL, stdout=log, stderr=log))

    def _prepare_machine(self):
        _mount_cgroups()
        for path in "/run", "/var/lib", "/var/log":
            private = self.dir / "machine" / path.lstrip("/")
            private.mkdir(parents=True)
            run("mount", "--bind", private, path)
        for name, value in KUBELET_SYSCTLS.items():
            run("mount", "--bind", self._write("sysctl/" + name.replace("/", "."), f"{value}\n"), "/proc/sys/" + name)
        resolv_conf = pathlib.Path("/etc/resolv.conf").resolve()
        if not resolv_conf.exists():  # It is a link into /run.
            resolv_conf.parent.mkdir(parents=True, exist_ok=True)
            resolv_conf.touch()
        run("mount", "--bind", self._write("resolv.conf", f"nameserver {GATEWAY}\n"), resolv_conf)
        run("mount", "--make-rshared", "/")
        run("hostname", MACHINE)
        # Without a fixed MAC address, the address of the bridge would change when pods are deleted.
        run(
            "ip",
            "-batch",
            "-",
            input="link set lo up\nlink add pods address 02:00:0a:f4:00:01 up type bridge\n"
            f"address add {GATEWAY}/24 dev pods\nroute add default dev pods\n",
        )

    def _start_api_server(self):
        """One self-signed certificate identifies the API server and all of its clients."""
        run(
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "rsa:2048",
            "-noenc",
            "-keyout",
            "admin.key",
            "-out",
            "admin.crt",
            "-subj",
            "/CN=admin/O=system:masters",
            "-addext",
            "subjectAltName=IP:127.0.0.1",
            "-addext",
            "basicConstraints=critical,CA:TRUE",
        )
        run("openssl", "genrsa", "-out", "tokens.key")
        self._write(
            "kubeconfig",
            {
                "apiVersion": "v1",
                "kind": "Config",
                "current-context": "test",
                "clusters": [{"name": "test", "cluster": {"server": API_SERVER, "certificate-authority": "admin.crt"}}],
                "users": [{"name": "test", "user": {"client-certificate": "admin.crt", "client-key": "admin.key"}}],
                "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            },
        ).chmod(0o600)
        self._start("etcd", "--data-dir=etcd", "--unsafe-no-fsync")
        self._start(
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            f"--advertise-address={GATEWAY}",
            "--authorization-mode=RBAC",
            "--service-cluster-ip-range=10.96.0.0/24",
            "--client-ca-file=admin.crt",
            "--tls-cert-file=admin.crt",
            "--tls-private-key-file=admin.key",
            "--kubelet-client-certificate=admin.crt",
            "--kubelet-client-key=admin.key",
            "--kubelet-preferred-address-types=InternalIP",
            f"--service-account-issuer={API_SERVER}",
            "--service-account-key-file=tokens.key",
            "--service-account-signing-key-file=tokens.key",
        )

    def _start_containerd(self, images):
        self._write(
            "cni/pods.conflist",
            {
                "cniVersion": "0.4.0",
                "name": "pods",
                "plugins": [
                    {
                        "type": "bridge",
                        "bridge": "pods",
                        "ipam": {"type": "host-local", "subnet": f"{GATEWAY[:-1]}0/24", "gateway": GATEWAY},
                    }
                ],
            },
        )
        self._write(
            "containerd.toml",
            f"""
            version = 2
            [plugins."io.containerd.internal.v1.opt"]
            path = "{self.dir}/opt"
            [plugins."io.containerd.grpc.v1.cri"]
            sandbox_image = "{SANDBOX_IMAGE}"
            disable_apparmor = true
            restrict_oom_score_adj = true
            [plugins."io.containerd.grpc.v1.cri".cni]
            bin_dir = "/usr/lib/cni"
            conf_dir = "{self.dir}/cni"
            """,
        )
        self._start("containerd", "--config=containerd.toml")
        eventually("containerd responds", lambda: run("ctr", "version", check=False).returncode == 0)
        for image in images:
            run("ctr", "--namespace=k8s.io", "images", "import", image)

    def _start_kubelet(self):
        self._write(
            "kubelet.json",
            {
                "apiVersion": "kubelet.config.k8s.io/v1beta1",
                "kind": "KubeletConfiguration",
                "authentication": {"x509": {"clientCAFile": "admin.crt"}},
                "volumePluginDir": str(self.dir / "plugins"),
                "clusterDomain": "cluster.local",
                "clusterDNS": [GATEWAY],
                "syncFrequency": "10s",
                # The kubelet does not own this machine, so it must neither manage its resources nor react to a shortage
                # of them.
                "cgroupsPerQOS": False,
                "enforceNodeAllocatable": [],
                "evictionHard": {"memory.available": "0%"},
                "failSwapOn": False,
                "failCgroupV1": False,
                "imageGCHighThresholdPercent": 100,
                "makeIPTablesUtilChains": False,
                "oomScoreAdj": 0,
            },
        )
        self._start("kubelet", "--config=kubelet.json", "--kubeconfig=kubeconfig", f"--node-ip={GATEWAY}")

    def _start_dns(self):
        (self.dir / "hosts").mkdir()
        self._start(
            "dnsmasq",
            "--no-daemon",
            "--conf-file=/dev/null",
            "--no-resolv",
            "--no-hosts",
            "--local=/#/",
            "--bind-interfaces",
            f"--listen-address={GATEWAY}",
            f"--hostsdir={self.dir}/hosts",
        )
        threading.Thread(target=self._publish_endpoints, daemon=True).start()

    def _publish_endpoints(self):
        """Publishes the ready endpoints of all Services under the names that a cluster's DNS server gives them."""
        slices = {}
        while True:
            with subprocess.Popen(
                ["kubectl", "get", "--raw=/apis/discovery.k8s.io/v1/endpointslices?watch=true"], stdout=subprocess.PIPE
            ) as watch:
                for event in map(json.loads, watch.stdout):
                    metadata = event["object"]["metadata"]
                    domain = (
                        f"{metadata['labels']['kubernetes.io/service-name']}.{metadata['namespace']}.svc.cluster.local"
                    )
                    endpoints = [] if event["type"] == "DELETED" else event["object"]["endpoints"] or []
                    slices[metadata["uid"]] = "".join(
                        f"{endpoint['addresses'][0]} {endpoint['hostname']}.{domain}\n"
                        for endpoint in endpoints
                        if "hostname" in endpoint and endpoint["conditions"]["ready"]
                    )
                    self._write("hosts.new", "".join(slices.values())).rename(self.dir / "hosts/pods")

    def _retain_logs(self):
        """Links the containers' log files, because the kubelet deletes them with their pod."""
        (retained := pathlib.Path("/var/log/retained")).mkdir()
        while True:
            with contextlib.suppress(FileNotFoundError):
                for log in pathlib.Path("/var/log/containers").iterdir():
                    if not (retained / log.name).exists():
                        os.link(log.resolve(), retained / log.name)
            time.sleep(1)

    def log_lines(self):
        """Returns the output of all present and past containers, ordered by time. Each line starts with the time and
        the pod."""
        return sorted(
            f"{line[:23]} {log.name.split('_')[0]} {line.split(' ', 3)[-1]}"
            for log in pathlib.Path("/var/log/retained").iterdir()
            for line in log.read_text().splitlines()
        )

    def create_volumes(self, count):
        """Creates local PersistentVolumes of the storage class "local". Unlike hostPath volumes, they are subject to
        fsGroup."""
        items = [
            {
                "apiVersion": "storage.k8s.io/v1",
                "kind": "StorageClass",
                "metadata": {"name": "local"},
                "provisioner": "kubernetes.io/no-provisioner",
                "volumeBindingMode": "WaitForFirstConsumer",
            }
        ]
        for name in (f"volume{i}" for i in range(count)):
            (self.dir / name).mkdir()
            items.append(
                {
                    "apiVersion": "v1",
                    "kind": "PersistentVolume",
                    "metadata": {"name": name},
                    "spec": {
                        "storageClassName": "local",
                        "accessModes": ["ReadWriteOnce"],
                        "capacity": {"storage": "10Gi"},
                        "local": {"path": str(self.dir / name)},
                        "nodeAffinity": {
                            "required": {
                                "nodeSelectorTerms": [
                                    {
                                        "matchExpressions": [
                                            {"key": "kubernetes.io/hostname", "operator": "In", "values": [MACHINE]}
                                        ]
                                    }
                                ]
                            }
                        },
                    },
                }
            )
        kubectl("create", "--filename=-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))

    def volume_path(self, claim):
        """Returns the directory of a bound claim in the current namespace."""
        return self.dir / get("persistentvolumeclaim", claim)["spec"]["volumeName"]
