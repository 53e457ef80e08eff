"""Runs the commands of docs/, as written, against a cluster from scripts/dev-cluster.

Each test follows one document. It runs each command as a reader would, and then verifies the documented result. Access
is verified at an enforcement point. A test fails if its document has a command that it does not run."""

import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import unittest

import pytest

from tests.support import documents, harness
from tests.support.harness import LAPSE, ROOT, eventually, free_ports
from tests.support.reader import Point, Reader

pytestmark = [pytest.mark.no_sanitizer, pytest.mark.slow]


class DocumentsTest(unittest.TestCase):
    def permitted(self, point, *question):
        eventually(f"{question} is permitted", lambda: point.permits(*question))

    def denied(self, point, *question):
        self.assertFalse(point.permits(*question), f"{question} is still permitted")

    def test_tutorial_commands_work(self):
        reader = Reader(self, "docs/getting-started/tutorial.md", nodes=3)
        cluster, (agent, service, proxy) = reader.dir / "cluster", free_ports(3)
        ports = {"7400": 0, "7402": 2, "7410": 10, "7420": 20}
        ports = {shown: int(reader.env["LAPSE_PORT"]) + offset for shown, offset in ports.items()} | {
            "7480": agent,
            "8000": service,
            "8443": proxy,
        }
        reader.commands = [
            re.sub(rf"\b({'|'.join(ports)})\b", lambda port: str(ports[port[0]]), command)
            for command in reader.commands
        ]
        for name in "scripts", "docs":
            (reader.work / name).symlink_to(ROOT / name)
        # Each command runs in a new shell, so the test supplies the variables and the function of the first two
        # commands.
        self.assertIn('DIR="$PWD/run/quickstart"', reader.take("export PATH="))
        reader.values |= {
            "DIR": str(cluster),
            "no_proxy": "127.0.0.1",
            "BASH_FUNC_lapse_as%%": reader.take("lapse_as()").removeprefix("lapse_as"),
        }

        def start_job(start):
            self.assertTrue(reader.commands[0].endswith(" &"), reader.commands[0])
            reader.commands[0] = reader.commands[0].removesuffix(" &")
            return reader.start_command(start)

        def count_connections():
            return len(harness.run("ss", "-Htn", "state", "established", f"sport = :{service}").stdout.splitlines())

        self.assertIn("leader", reader.run_command("lapse_as operator cluster status").lower())
        reader.run_command("cat")
        reader.run_command("mkdir")
        start_job("lapse agent")
        points = reader.take("lapse_as operator points")
        eventually(
            "the agent registers", lambda: re.search(r"^tutorial ", reader.shell("operator", points, code=None), re.M)
        )
        start_job("docs/examples/order_feed.py")
        reader.run_command("lapse pki issue")
        start_job("LAPSE_AGENT=")
        reader.run_command("cat")
        download = reader.take("curl") + " --max-time 2"
        denied = eventually(
            "the proxy closes the connection",
            lambda: re.search(r"(?s).*curl: \((52|55|56)\).*", reader.shell("dev1", download, code=None)),
        )
        self.assertNotIn("order 4711", denied[0])

        reader.values["GRANT"] = re.search(
            r"\b[0-9A-Z]{26}\b", reader.shell("operator", reader.take("GRANT=") + "; echo $GRANT")
        )[0]
        reader.run_command("lapse_as oncall approve")
        eventually("the proxy admits dev1", lambda: "order 4711" in reader.shell("dev1", download, code=None))
        curl_output, feed = start_job("curl"), cluster / "feed.txt"
        eventually(
            "only the download is open",
            lambda: feed.exists() and "order 4711" in feed.read_text() and count_connections() == 1,
        )
        reader.run_command("lapse_as operator revoke")
        self.assertEqual(count_connections(), 0)
        eventually("curl reports an error", lambda: "curl: (" in curl_output())

        metrics, logs = reader.take("curl"), reader.take("grep")
        eventually(
            "the metric counts the revocation",
            lambda: re.search(r"^lapse_grants_revoked_total 1$", reader.shell("operator", metrics), re.M),
        )
        same_revision = (
            r"(?s)node\d\.log:[^\n]*Grants/Revoke[^\n]* revision=(\d+)\b.*tutorial\.log:[^\n]* revision=\1\b"
        )
        eventually(
            "a node and the agent log the same revision",
            lambda: re.search(same_revision, reader.shell("operator", logs, code=None)),
        )
        self.assertIn("tutorial: ENFORCED", reader.run_command("lapse_as auditor evidence"))
        reader.run_command("scripts/dev-cluster stop")
        reader.assert_all_commands_ran()

    @unittest.skipUnless(os.path.exists("/usr/sbin/nginx"), "nginx is not installed")
    def test_the_first_protected_nginx_request_needs_at_most_eight_commands(self):
        if harness.run("capsh", "--has-p=cap_net_admin", check=False).returncode != 0:
            self.skipTest("the agent requires the capability CAP_NET_ADMIN")
        reader = Reader(self, "docs/guides/tutorial-nginx.md", nodes=3)
        self.assertLess([command.split()[0] for command in reader.commands].index("curl"), 8)
        first = int(reader.env["LAPSE_PORT"])
        ports = {"7400": first, "7410": first + 10, "7420": first + 20}
        ports |= zip(("7480", "8080", "8081"), free_ports(3))

        def with_free_ports(text):
            return re.sub(rf"\b({'|'.join(ports)})\b", lambda port: str(ports[port[0]]), text)

        reader.commands = [with_free_ports(command).removesuffix(" &") for command in reader.commands]
        for file in *ROOT.glob("docs/examples/nginx/*"), ROOT / "dist/nginx/lapse.conf":
            copy = reader.work / file.relative_to(ROOT)
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_text(with_free_ports(file.read_text()))
        (reader.work / "run").mkdir()
        links = {"scripts": ROOT / "scripts", "build": harness.BUILD, "run/quickstart": reader.dir / "cluster"}
        for name, target in links.items():
            (reader.work / name).symlink_to(target)

        reader.take("sudo apt-get install")
        # The test has the capability without sudo. Only root can change its groups.
        prefix = r"^sudo (?=setpriv)" if os.geteuid() == 0 else r"^sudo setpriv .*?(?=build/)"
        reader.commands = [re.sub(prefix, "env ", command) for command in reader.commands]
        reader.start_command("env ")
        reader.run_command("sed")
        reader.start_command("/usr/sbin/nginx")
        reader.values |= {
            "no_proxy": "127.0.0.1",
            "BASH_FUNC_lapse_as%%": reader.take("lapse_as()").removeprefix("lapse_as"),
        }
        reader.values["GRANT"] = reader.shell("operator", reader.take("GRANT=") + "; echo $GRANT").split()[-1]
        reader.run_command("lapse_as oncall approve")
        curl = reader.take("curl")
        eventually("nginx admits dev1", lambda: "the reports, for dev1" in reader.shell("dev1", curl, code=None))
        self.assertIn("(NO_GRANT)", reader.shell("dev2", curl.replace("dev1", "dev2")))
        reader.run_command("lapse_as operator revoke")
        self.assertIn("(NO_GRANT)", reader.run_command("curl"))
        reader.assert_all_commands_ran()

    def test_request_access_commands_work(self):
        reader = Reader(self, "docs/guides/request-access.md")
        point, orders = reader.point(), ("user:dev1", "db/prod/orders", "read")

        pki = reader.dir / "cluster" / "pki"
        add = reader.take("lapse profile add").replace(
            "lapse1.example.org:7400,lapse2.example.org:7400", reader.endpoints
        )
        reader.shell("dev1", re.sub(r" (\w+\.(pem|key))", rf" {pki}/\1", add))
        self.assertIn(
            "user:dev1", reader.shell("oncall", reader.take("lapse whoami").replace("whoami", "whoami --profile prod"))
        )

        reader.values["GRANT"] = re.search(r"\b[0-9A-Z]{26}\b", reader.run_command("lapse request", "dev1"))[0]
        self.denied(point, *orders)
        reader.run_command("lapse approve $GRANT --reason", "oncall")
        self.permitted(point, *orders)
        self.assertIn("yes", reader.run_command("lapse check user:dev1", "proxy1"))
        shorten = reader.take("lapse approve $GRANT --duration")
        more = re.search(r"\b[0-9A-Z]{26}\b", reader.run_command("lapse extend", "dev1"))[0]
        self.assertIn("5m (shortened from 30m)", reader.shell("oncall", shorten.replace("$GRANT", more)))
        members = re.findall(r"member +(\w{26})", reader.run_command("lapse request", "dev1"))
        reader.values["FIRST"], reader.values["SECOND"] = members
        reader.run_command("lapse approve", "oncall")
        self.permitted(point, "user:dev1", "db/prod/users", "read")
        reader.run_command("lapse drop", "dev1")
        self.assertEqual([reader.state(member) for member in members], ["COMPLETED"] * 2)
        watched = reader.start_command("lapse watch", "proxy1")
        other = reader.grant("dev1", "db/staging/orders")
        eventually("the watch shows the grant", lambda: other in watched())
        reader.run_command("lapse revoke")
        self.denied(point, *orders)
        self.assertIn("NOT ENDED", reader.run_command("lapse barrier"))
        self.assertIn("found it", reader.run_command("lapse evidence", "auditor"))

        (reader.work / "migrate").write_text("#!/bin/sh\necho $LAPSE_GRANT >migrated\n")
        (reader.work / "migrate").chmod(0o700)
        reader.start_command("lapse run", "dev1")
        asked = eventually(
            "the request is pending",
            lambda: reader.shell(
                "operator", "lapse list --state PENDING --resource db/prod/orders --output id"
            ).strip(),
        )
        reader.shell("oncall", f"lapse approve {asked}")
        eventually("the grant is completed when the program exits", lambda: reader.state(asked) == "COMPLETED")
        self.assertEqual((reader.work / "migrated").read_text().strip(), asked)

        reader.values["GRANT"] = reader.grant("dev1", "db/prod/orders", "--bind-network 192.0.2.0/24", action="read")
        reader.run_command("lapse token", "dev1")
        self.assertIn("yes", reader.run_command("lapse check --token-file", "proxy1"))

        reader.shell("operator", "lapse policy example >production.yaml && lapse policy apply production.yaml")
        reader.shell(
            "dev1",
            "lapse request --resource db/prod/orders --action read --duration 15m --reason 'without a ticket'",
            code=10,
        )
        reader.shell("operator", "lapse cluster roles set user:oncall approver requester")
        reader.run_command("lapse request --break-glass", "oncall")
        self.permitted(point, "user:oncall", "db/prod/orders", "read")
        reader.assert_all_commands_ran()

    def test_user_names_commands_work(self):
        reader = Reader(self, "docs/operations/users.md")
        reader.grant("dev1", "db/prod/orders")
        check = "lapse check user:dev1@corp.example db/prod/orders connect"
        reader.shell("proxy1", check, code=2)
        reader.run_command("lapse cluster domains add corp.example")
        reader.shell("proxy1", check)
        self.assertIn("corp.example", reader.run_command("lapse cluster domains list"))
        reader.assert_all_commands_ran()

    def test_troubleshooting_commands_work(self):
        reader = Reader(self, "docs/operations/troubleshooting.md")
        reader.values["GRANT"] = reader.grant("dev1", "db/prod/stock")
        revision = json.loads(reader.run_command("lapse revoke"))["revision"]
        path = reader.dir / "cluster" / "node1.log"
        log = eventually(
            "the logging thread has written the line", lambda: "INC-4711" in (log := path.read_text()) and log
        )
        self.assertRegex(
            log,
            "changed request_id=INC-4711 principal=user:operator method=Grants/Revoke code=OK ms=.* "
            f"revision={revision} ",
        )
        reader.assert_all_commands_ran()

    def test_backup_and_upgrade_commands_work(self):
        reader = Reader(self, "docs/operations/backup.md")
        reader.grant("dev1", "db/prod/orders")
        reader.shell("operator", f"lapse revoke {reader.grant('dev1', 'db/prod/stock')} --reason 'no longer needed'")
        reader.run_command("lapse cluster backup lapse.backup")
        reader.run_command("lapse audit backup audit")
        self.assertIn(
            "1 in force",
            harness.run(harness.LAPSED, *reader.take("lapsed inspect").split()[1:], cwd=reader.work).stdout,
        )
        reader.commands.append(next(documents.commands(documents.block("docs/operations/upgrade.md", "--dry-run"))))
        self.assertIn("feature level 7", reader.run_command("lapse cluster upgrade"))
        reader.assert_all_commands_ran()

    def test_locks_commands_work(self):
        reader = Reader(self, "docs/guides/locks.md")
        point, orders = reader.point(), ("user:dev1", "db/prod/orders")
        reader.grant("dev1", orders[1])
        reader.grant("dev2", "db/prod/stock")
        self.permitted(point, *orders)
        self.permitted(point, "user:dev2", "db/prod/stock")
        reader.run_command("lapse lock subject user:dev1")
        self.denied(point, *orders)
        reader.run_command("lapse lock resource")
        self.denied(point, "user:dev2", "db/prod/stock")
        reader.run_command("lapse lock point edge-eu-1")
        eventually("the point's lease is no longer renewed", lambda: point.ask("GET", "/readyz")[0] != 200)
        locks = reader.run_command("lapse locks")
        for name in ("subject:user:dev1", "resource:db/prod/*", "point:edge-eu-1"):
            self.assertIn(name, locks)
        reader.run_command("lapse unlock subject:user:dev1")
        reader.shell("operator", "lapse unlock point:edge-eu-1; lapse unlock 'resource:db/prod/*'")
        point.stop()
        point.start()
        self.permitted(point, *orders)

        reader.run_command("lapse offboard user:dev2")
        self.denied(point, "user:dev2", "db/prod/stock")
        reader.shell(
            "dev2", "lapse request --resource db/prod/stock --action connect --duration 15m --reason 'is back'", code=2
        )

        # Each case uses a separate resource, because access remains if another grant allows it.
        def ends(resource, more, subject="user:dev1"):
            reader.grant("dev1", resource, more)
            self.permitted(point, subject, resource)
            reader.run_command("lapse revoke")
            self.denied(point, subject, resource)

        ends("db/ticket", "--ticket INC-1")
        ends("db/approver", "")
        reader.shell("operator", "lapse policy example >production.yaml; lapse policy apply production.yaml")
        reader.values["VERSION"] = str(
            json.loads(reader.shell("operator", "lapse policy list --output json").splitlines()[0])["version"]
        )
        ends("db/prod/version", "--ticket INC-2")
        # The remaining cases request access for other subjects.
        reader.shell("operator", "lapse policy remove production && lapse policy remove starter --last")
        ends(
            "db/binding",
            "--subject spiffe://dev.lapse/ci/deploy --bind-spiffe-id spiffe://dev.lapse/ci/deploy",
            "spiffe://dev.lapse/ci/deploy",
        )
        ends("db/label", "--label team=blue")
        reader.assert_all_commands_ran()

    def test_enforcement_commands_work(self):
        reader = Reader(self, "docs/guides/enforcement.md")
        reader.shell("operator", f"lapse pki issue proxy/edge1 --dir {reader.dir}/cluster/pki --name edge1")
        reader.run_command("lapse cluster roles set")
        reader.point("edge1", "web/*", "edge1")
        other = Point(reader, "edge2", "db/*", "edge1").begin()
        self.addCleanup(other.stop)
        eventually(
            "the point is rejected for its scope",
            lambda: "not an enforcer for the entire scope" in other.log_path.read_text(),
        )
        self.assertFalse(other.is_ready())

        point = reader.point()
        reader.grant("dev1", "db/prod/orders", action="read")
        self.permitted(point, "user:dev1", "db/prod/orders", "read")
        packaged = "--unix-socket /run/lapse-agent/http.sock http://localhost"
        command = reader.take("curl").replace(packaged, f"http://127.0.0.1:{point.port}")
        response = json.loads(reader.shell("dev1", command))
        shown = json.loads(documents.block(reader.path, '{"decision":true'))
        self.assertTrue(response["decision"])
        self.assertEqual(
            {key: type(value) for key, value in response["context"].items()},
            {key: type(value) for key, value in shown["context"].items()},
        )
        self.assertEqual(response["context"]["subject"], shown["context"]["subject"])
        reader.assert_all_commands_ran()

    def test_policies_commands_work(self):
        reader = Reader(self, "docs/guides/policies.md")
        reader.shell(
            "dev1",
            "git init -q . && git -c user.name=dev1 -c user.email=dev1@corp.example commit -q "
            "--allow-empty -m policies",
        )
        request = (
            "lapse request --resource db/prod/orders --action read --duration 15m --reason 'a slow query' --output id"
        )
        self.assertIn("lapse policy show starter", reader.shell("dev1", request.replace("15m", "4h"), code=10))
        for command in ("lapse policy show starter", "sed", "lapse policy apply"):
            reader.run_command(command)
        reader.shell("dev1", request.replace("15m", "4h"))
        for command in ("lapse policy example", "lapse policy example --tests", "lapse policy test"):
            reader.run_command(command)
        self.assertIn("read-databases", reader.run_command("lapse policy diff"))
        reader.run_command("lapse policy apply")
        reader.shell("dev1", request, code=10)
        self.assertEqual(reader.state(reader.shell("dev1", f"{request} --ticket INC-1").split()[0]), "ACTIVE")
        self.assertIn(
            "policies@" + reader.shell("dev1", "git rev-parse --short HEAD").strip(),
            reader.run_command("lapse policy list") + reader.run_command("lapse policy show"),
        )
        # The policy on the page must pass the tests on the page.
        for name, word in (("page.yaml", "- name: no-contractors"), ("page-tests.yaml", "expect: automatic")):
            (reader.work / name).write_text(documents.block(reader.path, word))
        reader.shell("dev1", "lapse policy test page-tests.yaml page.yaml")
        (reader.work / "nothing.yaml").write_text(documents.block(reader.path, "nothing-for-now"))
        for name, word in (("manual.yaml", "policy: production"), ("manual-tests.yaml", "expect: deny")):
            (reader.work / name).write_text(documents.block("docs/man/lapse-policy.5", word))
        reader.shell("dev1", "lapse policy test manual-tests.yaml manual.yaml")
        reader.shell("operator", "lapse policy apply nothing.yaml")
        self.assertIn("nothing-for-now", reader.shell("dev1", f"{request} --ticket INC-1", code=None))
        reader.assert_all_commands_ran()

    def test_audit_commands_work(self):
        reader = Reader(self, "docs/guides/audit.md")
        reader.values["GRANT"] = grant = reader.grant("dev1", "db/prod/orders")
        reader.shell("operator", f"lapse revoke {grant} --reason 'found it'")
        for _ in range(3):
            self.assertIn(grant, reader.run_command("lapse audit query", "auditor"))
        tail = reader.start_command("lapse audit query --follow", "auditor")

        def tail_shows_grant():
            return reader.grant("dev1", "db/staging/orders") in tail()

        eventually("the tail shows the grant", tail_shows_grant)
        asked = (
            reader.take("lapse audit who")
            .replace("2026-01-01T14:00:00Z", "1h")
            .replace("--to 2026-01-01T15:00:00Z", "")
        )
        self.assertIn("order 4711 hangs", reader.shell("auditor", asked))
        reader.run_command("lapse audit who", "auditor")
        self.assertIn("found it", (reader.work / "who.html").read_text())
        for command in ("lapse audit keys", "lapse audit head", "lapse audit export"):
            reader.run_command(command, "auditor")
        reader.run_command("lapse audit verify", "auditor")
        # No record in this cluster is a day old.
        archive = reader.take("lapse audit archive").replace("--before -1d", "--records 5")
        self.assertIn("audit-archive is complete", reader.shell("auditor", archive))
        self.assertIn("form one chain", reader.run_command("lapse audit verify", "auditor"))
        self.assertIn("found it", reader.run_command("lapse evidence", "auditor"))
        reader.run_command("lapse report", "auditor")
        self.assertIn("found it", reader.run_command("lapse evidence", "auditor"))
        reader.run_command("lapse evidence", "auditor")
        self.assertIn("found it", (reader.work / "evidence.html").read_text())
        self.assertIn("found it", reader.run_command("lapse evidence", "auditor"))
        reader.shell("proxy1", "lapse check user:dev1 db/prod/orders connect", code=2)
        for _ in range(2):
            self.assertIn("refused by node 1, call Check", reader.run_command("lapse why", "auditor"))
        self.assertIn("No denial is recorded", reader.run_command("lapse denials", "auditor"))
        reader.run_command("lapse report", "auditor")
        self.assertIn("<html", (reader.work / "january.html").read_text())
        self.assertIn("db/prod/orders", reader.run_command("lapse report", "auditor"))
        reader.assert_all_commands_ran()

    def test_recertification_commands_work(self):
        reader = Reader(self, "docs/guides/lifecycle.md", heading="## Manage eligibility")
        reader.grant("dev1", "db/prod/orders", action="read")  # Makes the user name known to the cluster.
        reader.run_command("lapse eligibility put orders-dev1")
        listed = json.loads(reader.shell("operator", "lapse eligibility list --output json").splitlines()[0])
        self.assertIn("user:dev1", reader.run_command("lapse eligibility list"))
        reader.run_command("lapse eligibility certify orders-dev1")
        certified = json.loads(reader.shell("operator", "lapse eligibility list --output json").splitlines()[0])
        self.assertGreater(certified["expires_ms"], listed["expires_ms"])
        reader.run_command("lapse campaign start 2026-q1")
        self.assertIn("2026-q1", reader.run_command("lapse campaign list"))
        reader.shell(
            "operator",
            "lapse eligibility put soon --member user:dev2 --resource host/web1 --expires +7d --reason 'two "
            "shifts' --yes",
        )
        self.assertIn("ENDS_SOON", reader.shell("operator", documents.block(reader.path, "lapse review")))
        reader.assert_all_commands_ran()

    def test_json_commands_work(self):
        reader = Reader(self, "docs/reference/json-api.md")
        for name in ("dev1.pem", "dev1.key", "ca.pem"):
            shutil.copy(reader.dir / "cluster" / "pki" / name, reader.work)

        def here(text):
            return text.replace("lapse1.example.org:7400", reader.endpoints)

        def answer():
            # The JSON is followed by curl's progress output.
            return json.JSONDecoder().raw_decode(reader.run_command("curl", "dev1"))[0]["grant"]

        reader.commands = [here(command) for command in reader.commands]
        reader.run_command("cat >lapse.curl", "dev1")
        reader.values["GRANT"] = grant = answer()["id"]
        reader.run_command("lapse approve", "oncall")
        self.assertEqual(answer()["state"], "ACTIVE")
        watched = reader.start_command("curl", "dev1")
        eventually("the watch is in place", lambda: "created" in watched())

        (reader.work / "ends.py").write_text(here(documents.block(reader.path, "import httpx")))
        reader.commands.append("/usr/bin/python3 ends.py")
        ends = reader.start_command("/usr/bin/python3", "dev1")

        def told():
            reader.shell("oncall", f"lapse revoke {reader.grant('dev1', 'db/staging/orders')} --reason 'is it there?'")
            return "EVENT_REVOKED" in ends()

        eventually("the program watches", told)
        reader.shell("operator", f"lapse revoke {grant} --reason 'found it'")
        eventually("both watches show the revocation", lambda: grant in ends() and "found it" in watched())
        missed = reader.grant("dev1", "db/prod/stock")
        for action in ("kill", "run"):
            harness.run(ROOT / "scripts/dev-cluster", action, reader.dir / "cluster", 1, env=reader.env)
        reader.shell("operator", f"lapse revoke {missed} --reason 'while nobody listened'")
        eventually("the program resumes its watch", lambda: missed in ends())
        self.assertIn("the watch has failed", ends())
        lines = [line for line in ends().splitlines() if "EVENT_" in line]
        self.assertEqual(len(lines), len(set(lines)), "an event was printed twice")

        if harness.is_built("console"):
            port = free_ports(1)[0]
            reader.commands.append(f"lapse console --no-browser --listen 127.0.0.1:{port}")
            console = reader.start_command("lapse console", "dev1")
            eventually("the console runs", lambda: "#login=" in console())
            program = (
                documents.block(reader.path, "import requests")
                .replace("7405", str(port))
                .replace("~/.config", str(reader.dir / "config"))
            )
            (reader.work / "list.py").write_text(program)
            self.assertIn(missed, reader.shell("dev1", "/usr/bin/python3 list.py"))
        reader.assert_all_commands_ran()

    def test_three_nodes_start_as_the_manual_pages_describe(self):
        """Runs the commands of lapsed(8) with dist/lapsed.conf for each node. Only addresses and paths are changed."""
        work = pathlib.Path(tempfile.mkdtemp(prefix="lapse-e2e-"))
        self.addCleanup(shutil.rmtree, work, ignore_errors=True)
        pki, nodes = harness.Pki(work / "pki"), {i: free_ports(3) for i in (1, 2, 3)}
        pki.issue("operator", "user/operator")
        harness.run(LAPSE, "pki", "recovery-key", "--dir", work / "recovery")

        def here(text, i, ports):
            for shipped, place in {
                **{f"lapse{n}.example.org:7401": f"127.0.0.1:{nodes[n][1]}" for n in nodes},
                "--node-id 1": f"--node-id {i}",
                "\nid = 1\n": f"\nid = {i}\n",
                "0.0.0.0:7400": f"127.0.0.1:{ports[0]}",
                "0.0.0.0:7401": f"127.0.0.1:{ports[1]}",
                "/etc/lapse/node.": f"{work}/pki/node{i}.",
                "/etc/lapse/authorities.pem": f"{work}/pki/ca.pem",
                "/etc/lapse/recovery.pub": f"{work}/recovery/recovery.pub",
                "/var/lib/lapse": f"{work}/{i}",
                "/etc/lapse/lapsed.conf": f"{work}/{i}.conf",
            }.items():
                text = text.replace(shipped, place)
            return text

        for i, ports in nodes.items():
            pki.issue(f"node{i}", f"lapse/node/{i}", ["127.0.0.1"])
            (work / f"{i}.conf").write_text(here((ROOT / "dist/lapsed.conf").read_text(), i, ports))
            # Set these two settings through the environment, because the file shows only their defaults.
            env = {
                **os.environ,
                "PATH": f"{harness.LAPSED.parent}:{os.environ['PATH']}",
                "LAPSED_LISTEN_HTTP": f"127.0.0.1:{ports[2]}",
                "LAPSED_DATA_DIR": f"{work}/{i}",
            }
            init, start = documents.commands(here(documents.block("docs/man/lapsed.8", "lapsed init"), i, ports))
            check, _ = documents.commands(here(documents.block("docs/man/lapsed.conf.5", "--check-config"), i, ports))
            harness.run("bash", "-c", f"{init}\n{check}", env=env)
            with open(work / f"{i}.log", "ab") as log:
                process = subprocess.Popen(
                    ["bash", "-c", f"exec {start}"], env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log
                )
            self.addCleanup(process.wait)
            self.addCleanup(process.kill)
        certificate, key, ca = pki.files("operator")
        operator = {
            **os.environ,
            "PATH": f"{LAPSE.parent}:{os.environ['PATH']}",
            "LAPSE_ENDPOINTS": ",".join(f"127.0.0.1:{ports[0]}" for ports in nodes.values()),
            "LAPSE_CERTIFICATE": str(certificate),
            "LAPSE_KEY": str(key),
            "LAPSE_CA_FILE": str(ca),
            "LAPSE_TIMEOUT": f"{harness.WAIT_TIMEOUT_S}s",
        }
        harness.run(LAPSE, "cluster", "roles", "set", "user:oncall", "approver", env=operator)
        self.assertIn("user:oncall", harness.run(LAPSE, "cluster", "roles", "list", env=operator).stdout)
        status = harness.run(LAPSE, "cluster", "status", env=operator).stdout
        for _, peer, _ in nodes.values():
            self.assertIn(f"127.0.0.1:{peer}", status)

    def test_lifecycle_admin_roles_commands_work(self):
        reader = Reader(self, "docs/guides/lifecycle.md", heading="## Administrative roles")
        reader.run_command("cat >roles.yaml")
        reader.run_command("lapse policy apply")
        reader.values["GRANT"] = re.search(r"\b[0-9A-Z]{26}\b", reader.run_command("lapse request", "dev1"))[0]
        reader.shell("dev1", "lapse locks", code=2)
        reader.run_command("lapse approve", "oncall")
        self.assertRegex(reader.run_command("lapse whoami", "dev1"), "roles .*operator")
        reader.shell("dev1", "lapse locks")
        reader.run_command("lapse drop", "dev1")
        reader.shell("dev1", "lapse locks", code=2)
        reader.run_command("lapse cluster roles set")
        self.assertRegex(
            reader.run_command("lapse cluster roles list --standing"),
            r"user:lead1 +approver +user:oncall .*in (89|90)d",
        )
        reader.run_command("lapse cluster roles certify")
        reader.run_command("lapse campaign start")
        self.assertRegex(
            reader.shell("auditor", "lapse cluster roles list --standing"),
            "user:lead1 .* campaign roles-2027 requires its certification",
        )
        reader.assert_all_commands_ran()

    def test_every_document_with_commands_has_a_test(self):
        reported = set(re.findall(r'Reader\(self, "([^"]+)"', pathlib.Path(__file__).read_text()))
        # test_tutorial.py, test_login_tutorial.py and test_apply.py run the commands of these documents.
        reported |= {"docs/guides/databases.md", "docs/guides/single-sign-on.md", "docs/guides/access-as-files.md"}
        reported |= {"docs/guides/console.md", "docs/guides/probe.md"}  # See test_guide.py of each integration.
        reported.add("docs/getting-started/revocation-stream.md")  # See tests/e2e/agent/test_revocation_stream.py.
        has = {
            str(path.relative_to(ROOT))
            for path in [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")]
            if any(re.search(r"^lapse ", block, re.M) for block in documents.blocks(str(path.relative_to(ROOT)), "sh"))
        }
        self.assertEqual(has, reported - {"docs/guides/tutorial-nginx.md"})  # Its commands begin with a path.
