"""Tests the user who is responsible for an AI agent. The agent's token identifies that user, who is notified and can
stop the agent's task. The evidence shows the task as one timeline."""

import json
import re
import unittest
import uuid

from tests.support.harness import LAPSE, ROOT, eventually, messages, run
from tests.support.login_cluster import Issuer, LoginCluster, Person
from tests.support.point import Point
from tests.support.webhook_receiver import Receiver

AGENTS = "spiffe://example.org/agents/"
RULE = {
    "name": "agents",
    "when": [{"claim": "repository_owner", "pattern": "shop"}],
    "identity": "agents/{run_id}",
    "keep": ["ref", "image", "missing"],
    "responsible": "user:{actor}",
}
FOR_AGENTS = {"requesters": [AGENTS + "*"], "subjects": [AGENTS + "*"], "responsible": ["user:*"]}
AUTOMATIC = FOR_AGENTS | {"approval": {"automatic": True}}
POLICY = {
    "policy": "agents",
    "rules": [
        {"name": "never", "deny": True, "requesters": ["*"], "resources": ["mcp/db/drop_db"]},
        {
            "name": "begin",
            "resources": ["mcp/db/query"],
            "budget": {"time": "1h", "helpers": 2},
            "login": {"claims": ["ref=main"]},
        }
        | AUTOMATIC,
        {"name": "tools", "resources": ["mcp/*"], "in_task": True} | AUTOMATIC,
    ],
}


class Responsible(unittest.TestCase):
    def setUp(self):
        # Each test has its own cluster. A chat message that combines the events of several tests would count some
        # events without describing them.
        self.issuer, self.receiver, self.cluster = self.enterContext(Issuer()), Receiver(), LoginCluster()
        self.addCleanup(self.receiver.close)
        hooks = self.cluster.dir / "webhooks.conf"
        hooks.write_text(
            f"[chat]\nkind = slack\nurl = {self.receiver.url}/chat\nconsole = https://console.example.org\n"
        )
        self.cluster.settings["webhooks-file"] = str(hooks)
        self.enterContext(self.cluster)
        self.cluster.apply_issuer(self.issuer, issuer="ci", person=None, workloads=[RULE])
        self.cluster.output("operator", "cluster", "roles", "set", AGENTS + "*", "requester", "--yes")
        (self.cluster.dir / "policy.yaml").write_text(json.dumps(POLICY))
        self.cluster.output("operator", "policy", "apply", self.cluster.dir / "policy.yaml")
        self.gateway = self.enterContext(Point(self.cluster, "gateway", scope=["mcp/*"]))

    def agent(self, name, code=0, **claims):
        agent = Person(self.cluster, name)
        claims = {
            "repository_owner": "shop",
            "run_id": name,
            "actor": "dev1",
            "ref": "main",
            "image": "agent@sha256:1",
        } | claims
        agent.output = agent.log_in("--token-file", "-", input=self.issuer.job_token(name, **claims), code=code)
        return agent

    def ask(self, agent, tool, *more, code=0):
        return agent.lapse(
            "request",
            "--resource",
            f"mcp/db/{tool}",
            "--action",
            "call",
            "--duration",
            "10m",
            "--reason",
            f"needs <b>{tool}",
            "--output",
            "id",
            *more,
            code=code,
        ).strip()

    def task_timeline(self, task, *more, user="auditor", code=0):
        return json.loads(self.cluster.lapse(user, "evidence", task, "--format", "json", *more, code=code).stdout)

    def call(self, grant, what):
        session = uuid.uuid4().bytes
        self.gateway.send(
            session_started=self.gateway.m.SessionStarted(session=session, grant_id=grant, description=what)
        )
        self.gateway.send(
            session_ended=self.gateway.m.SessionEnded(
                session=session, tool_call_outcome=messages("grant").TOOL_CALL_COMPLETED
            )
        )
        eventually(
            "the call is recorded",
            lambda: "SESSION_ENDED" in self.cluster.output("auditor", "audit", "query", "--grant", grant),
        )

    def test_responsible_user_is_notified_stops_the_task_and_reads_its_timeline(self):
        agent, helper = self.agent("one"), self.agent("one-helper")
        task = self.ask(agent, "query", "--task", "tidy the orders")
        echo = self.ask(agent, "echo", "--subject", AGENTS + "one-helper")
        self.call(echo, "tools/call echo")
        self.ask(helper, "drop_db", code=None)
        held = self.ask(helper, "wipe_db")
        chat = lambda: " ".join(json.loads(body)["text"] for _, body in self.receiver.at("/chat"))
        eventually("the chat receives the request", lambda: "wipe_db" in chat())
        for words in (
            "started a task",
            "Responsible: `user:dev1`",
            f"https://console.example.org/#/agents/{task}",
            "was denied access in its task",
            "Held: ",
        ):
            self.assertIn(words, chat())
        self.assertNotIn(
            "mcp/db/echo", chat(), "a notification for each automatically allowed tool would hide the important ones"
        )

        self.assertCountEqual(
            self.cluster.output(
                "dev1",
                "list",
                "--responsible",
                "user:dev1",
                "--state",
                "ACTIVE,PENDING",
                "--resource",
                "mcp/db/*",
                "--output",
                "id",
            ).split(),
            [task, echo, held],
        )
        self.assertRegex(
            self.cluster.output("dev1", "get", task),
            r"responsible +user:dev1\n +login claim +ref=main\n +login claim +image=agent@sha256:1\n +[^l ]",
        )
        for command in ("get", task), ("evidence", task), ("revoke", task, "--reason", "mine?"):
            self.assertNotEqual(self.cluster.lapse("dev2", *command, code=None).returncode, 0)
        self.assertFalse(self.task_timeline(task, code=12)["complete"])
        self.cluster.output("dev1", "revoke", task, "--reason", "it went astray", "--timeout", "60s")
        self.assertEqual(self.gateway.grants.keys() & {task, echo}, set())
        self.assertIn("gateway", self.cluster.output("dev1", "barrier", task))
        self.cluster.lapse("dev2", "barrier", task, code=3)

        export, keys = self.cluster.dir / "audit.jsonl", self.cluster.dir / "keys.json"
        export.write_text(self.cluster.output("auditor", "audit", "export"))
        keys.write_text(self.cluster.output("auditor", "audit", "keys"))
        for timeline in (
            self.task_timeline(task),
            self.task_timeline(task, user="dev1"),
            self.task_timeline(task, "--export", export, "--keys", keys),
        ):
            self.assertTrue(timeline["complete"] and timeline["proof"]["verified"], timeline["checks"])
            self.assertEqual(
                [timeline["task"][name] for name in ("agent", "responsible", "state")],
                [AGENTS + "one", "user:dev1", "TASK_REVOKED"],
            )
            self.assertEqual(
                [(each["id"], each["state"], each["sessions"]) for each in timeline["task"]["grants"]],
                [(task, "REVOKED", 0), (echo, "REVOKED", 1), (held, "CANCELLED", 0)],
            )
            self.assertEqual(
                [(each["what"], each["resource"]) for each in timeline["task"]["refused"]],
                [("refused", "mcp/db/drop_db"), ("manual_approval", "mcp/db/wipe_db")],
            )
            self.assertEqual(
                [(each["subject"], each["tool_call_outcome"]) for each in timeline["sessions"]],
                [(AGENTS + "one-helper", "TOOL_CALL_COMPLETED")],
            )
            self.assertEqual(
                [(each["point"], each["level"]) for each in timeline["enforcement"]["receipts"]],
                [("gateway", "RECEIPT_ENFORCED")],
            )
            self.assertEqual(sum(each["type"] == "EVENT_RECEIPTS" for each in timeline["timeline"]), 1)
        for form in "text", "html":
            reported = self.cluster.output("auditor", "evidence", task, "--format", form)
            for words in (
                "user:dev1 (named by the login)",
                "ref=main",
                "tidy the orders",
                "tools/call echo",
                "mcp/db/drop_db",
                "it went astray",
            ):
                self.assertIn(words, reported)
        self.assertNotIn("needs <b>", reported)
        export.write_text(export.read_text().replace("drop_db", "drop_xx"))
        self.cluster.lapse("auditor", "evidence", task, "--export", export, "--keys", keys, code=11)

        # The AI agent may not read its helper's request, so its evidence reports a missing grant.
        partly = json.loads(
            run(LAPSE, "evidence", task, "--format", "json", check=False, env=agent.environment()).stdout
        )
        self.assertIn(
            "grants of the task: 3, in the available records: 2",
            [check["detail"] for check in partly["checks"] if check["status"] == "MISSING"],
        )

    def test_G5_offboarding_the_person_ends_the_access_of_their_agents_before_it_returns(self):
        self.cluster.output("operator", "cluster", "roles", "set", "user:dev3", "requester", "--yes")
        agent = self.agent("two", actor="dev3")
        task, other = self.ask(agent, "query"), self.ask(self.agent("three"), "query")
        echo = self.ask(agent, "echo")
        self.addCleanup(self.cluster.output, "dev1", "revoke", other, "--reason", "done")
        eventually("the gateway has the grants", lambda: {task, echo, other} <= self.gateway.grants.keys())
        self.cluster.output("operator", "offboard", "user:dev3", "--reason", "left the company", "--timeout", "60s")
        self.assertEqual(self.gateway.grants.keys() & {task, echo, other}, {other})
        self.assertIn("is locked or disabled", self.ask(agent, "echo", code=10))
        timeline = eventually(
            "the task has ended", lambda: (reported := self.task_timeline(task, code=None))["complete"] and reported
        )
        self.assertEqual([each["reason"] for each in timeline["task"]["grants"]], ["left the company"] * 2)

    def test_a_token_from_another_branch_or_without_a_person_gets_nothing(self):
        refusal = self.agent("four", ref="try-this").lapse(
            "request", "--resource", "mcp/db/query", "--action", "call", "--duration", "1m", "--reason", "x", code=10
        )
        self.assertIn("only within a task", refusal)
        self.assertIn("must name the responsible person", self.agent("five", code=1, actor=["dev1", "dev2"]).output)

    def test_policies_of_the_guide_decide_as_documented_and_diff_shows_affected_agents(self):
        guide = (ROOT / "docs/guides/ai-agents.md").read_text().split("## Assign a responsible person")[1]
        files = [self.cluster.dir / f"guide-{i}.yaml" for i in range(4)]
        orders, deploy = {"resource": "mcp/db/query"}, {"resource": "mcp/deploy/web"}
        said = lambda *claims: deploy | {"login": {"claims": ["repository=shop/web", *claims]}}
        cases = [
            ("automatic", orders),
            ("automatic", orders | {"responsible": "user:dev1", "responsible_groups": ["group:data"]}),
            ("deny", orders | {"responsible": "user:dev1"}),
            ("deny", orders | {"login": {"responsible": "user:dev1"}}),
            ("approval", said("ref=refs/tags/v2")),
            ("deny", said("ref=refs/heads/try")),
            ("deny", said()),
        ]
        tests = {
            "request": {"requester": AGENTS + "7", "actions": ["call"], "duration": "1m", "justification": "x"},
            "tests": [
                {"name": f"case {i}", "request": request, "expect": expect} for i, (expect, request) in enumerate(cases)
            ],
        }
        for file, text in zip(files, [*re.findall(r"```yaml\n(.*?)```", guide, re.S), json.dumps(tests)], strict=True):
            file.write_text(text)
        self.cluster.output("operator", "policy", "test", files[3], files[0], files[2])
        files[3].write_text(
            json.dumps(
                {"sub": "s", "repository_owner": "shop", "run_id": "7", "ref": "refs/heads/main", "actor": "dev1"}
            )
        )
        self.assertEqual(
            self.cluster.output("operator", "issuer", "test", files[1], files[3]).split(),
            [AGENTS + "7", "stored", "claim:", "ref=refs/heads/main", "responsible:", "user:dev1"],
        )

        old, new = (self.ask(self.agent(name, image=name), "query") for name in ("old", "new"))
        for task in old, new:
            self.addCleanup(self.cluster.output, "dev1", "revoke", task, "--reason", "done")
        files[0].write_text(json.dumps(POLICY | {"rules": [POLICY["rules"][1] | {"login": {"claims": ["image=new"]}}]}))
        diff = self.cluster.lapse("operator", "policy", "diff", files[0], code=None).stdout
        self.assertRegex(diff, rf"{old}.*no longer allowed")
        self.assertNotRegex(diff, rf"{new}.*no longer allowed")
