"""`lapse cluster plan` with other ports and IPv6 addresses."""

from tests.e2e.operations.plan_case import NODES, PlanCase
from tests.support.harness import LAPSE, LAPSED, run

ENDPOINTS = "lapse1.example.org:7400,[2001:db8::2]:7500,[2001:db8::3]:7400"


class Addresses(PlanCase):
    def test_nodes_may_have_other_ports_and_ipv6_addresses(self):
        self.plan(*NODES, "--backup", "[2001:db8::9]")
        self.plan(*NODES)
        self.assertEqual(
            self.evaluate("$LAPSE_ENDPOINTS ${host[node2]} ${peer[node2]} ${peer[node1]} ${host[backup]}"),
            f"{ENDPOINTS} 2001:db8::2 [2001:db8::2]:7501 lapse1.example.org:7401 2001:db8::9",
        )
        self.assertIn(
            "members=1=lapse1.example.org:7401,2=[2001:db8::2]:7501,3=[2001:db8::3]:7401\n",
            self.read("node1/install.sh"),
        )
        self.assertIn('"[2001:db8::2]:7502"', self.read("prometheus.yml"))
        self.plan("--replace", "2001:db8::3", "lapse4.example.org:7600")
        for node, host, port in (1, "0.0.0.0", 7400), (2, "[::]", 7500), (4, "0.0.0.0", 7600):
            config = run(LAPSED, "--config", self.dir / f"node{node}/lapsed.conf", "--print-config").stdout
            for offset, key in enumerate(["client", "peer", "http", "login"]):
                self.assertIn(f"\n{key} = {host}:{port + offset}\n", config)
        run(
            "bash",
            "-c",
            f"cd {self.dir}/node2; token=t part=node2; . ./common.sh; state=.; "
            "request node spiffe://example.org/lapse/node/2",
        )
        self.assertIn(
            "IP Address:2001:DB8:0:0:0:0:0:2",
            run("openssl", "req", "-in", self.dir / "node2/node.csr", "-noout", "-text").stdout,
        )

    def test_invalid_addresses_are_rejected(self):
        nine = ",".join(f"db.org/shard{i}" for i in range(9))
        for args, reason in (
            (["a.org:0"], "is invalid"),
            (["a.org:65533"], "next three ports"),
            (["[::1]x:1"], "is invalid"),
            (["[$(id)]:1"], "is invalid"),
            (["a.org", "a.org:7500"], "its own machine"),
            (["::1"], "--domain"),
            (["a.org", "--backup", "b.org:22"], "is invalid"),
            (["a.org", "--database", "db.org/-x"], "is invalid"),
            (["a.org", "--database", nine], "at most 8 databases"),
        ):
            self.assertIn(reason, run(LAPSE, "cluster", "plan", "--out", self.dir, *args, check=False).stderr, args)
        self.assertFalse(self.dir.exists())
