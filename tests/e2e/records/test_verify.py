"""Verifies exports of a real cluster offline. An intact export passes, and each kind of tampering is reported at the
first bad record."""

import base64
import gzip
import json
import pathlib
import shutil
import tempfile
import unittest

from google.protobuf import json_format

from tests.support.harness import LAPSE, Cluster, eventually, messages, run


class Verify(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.cluster.__enter__()
        cls.dir = pathlib.Path(tempfile.mkdtemp(prefix="lapse-verify-"))
        for i in range(3):
            grant = cls.cluster.request_active(resource=f"db/prod/orders{i}")
        cls.cluster.grants("operator", "Revoke", grant_id=grant.id, reason="over")
        cls.keys = cls.all_keys()
        cls.export = cls.save("audit.jsonl", cls.lapse("audit", "export"))

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)
        shutil.rmtree(cls.dir)

    @classmethod
    def lapse(cls, *args, user="auditor", code=0):
        return cls.cluster.lapse(user, *args, code=code).stdout

    @classmethod
    def save(cls, name, text):
        path = cls.dir / name
        path.write_text(text)
        return path

    @classmethod
    def all_keys(cls):
        return cls.save("keys.json", cls.cluster.audit_keys())

    def verify(self, path, *args, code=0):
        """Runs the verification with an empty environment, so it has no cluster and no certificate."""
        done = run(LAPSE, "audit", "verify", path, "--keys", self.keys, *args, check=False, env={"PATH": "/usr/bin"})
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def tampered(self, change):
        lines = self.export.read_text().splitlines()
        return self.save("tampered.jsonl", "\n".join(change(lines) or lines) + "\n")

    def record(self, lines, revision, **members):
        line = json.loads(lines[revision])
        line["record"].update(members)
        lines[revision] = json.dumps(line)

    def test_an_intact_export_verifies_without_a_cluster(self):
        head = self.save("head.json", self.lapse("audit", "head"))
        out = self.verify(self.export, "--head", head)
        self.assertIn("form one chain without a gap", out)
        self.assertIn("heads from --head: 1 matching", out)

    def test_protobufs_own_library_reads_an_export(self):
        lines = [
            json_format.Parse(line, messages("export").ExportLine()) for line in self.export.read_text().splitlines()
        ]
        records = [line.record for line in lines if line.HasField("record")]
        self.assertGreater(len(records), 10)
        for record in records:
            self.assertEqual(record.readable, messages("grant").Event.FromString(record.event))

    def test_every_node_exports_the_same_records(self):
        records = lambda text: [line for line in text.splitlines() if '"record"' in line]
        mine = records(self.export.read_text())
        for node in self.cluster.nodes:
            theirs = records(self.lapse("audit", "export", "--endpoints", node.endpoint))
            self.assertEqual(theirs[: len(mine)], mine)

    def test_a_flipped_byte_is_reported(self):
        def flip(lines):
            event = json.loads(lines[5])["record"]["event"]
            self.record(lines, 5, event=event[:20] + ("A" if event[20] != "A" else "B") + event[21:])

        self.assertIn("record 5: ", self.verify(self.tampered(flip), code=11))

    def test_a_changed_hash_is_reported(self):
        self.assertIn(
            "record 4: ",
            self.verify(
                self.tampered(lambda lines: self.record(lines, 4, hash=base64.b64encode(bytes(32)).decode())), code=11
            ),
        )

    def test_a_changed_readable_form_is_reported(self):
        change = lambda lines: lines.__setitem__(7, lines[7].replace('"actor":"', '"actor":"x'))
        self.assertIn("record 7: its readable form", self.verify(self.tampered(change), code=11))

    def test_a_dropped_record_is_reported(self):
        self.assertIn("record 6 is missing", self.verify(self.tampered(lambda lines: lines[:6] + lines[7:]), code=11))

    def test_swapped_records_are_reported(self):
        change = lambda lines: lines[:6] + [lines[7], lines[6]] + lines[8:]
        self.assertIn("record 6 is missing: found record 7 instead", self.verify(self.tampered(change), code=11))

    def test_an_inserted_record_is_reported(self):
        self.assertIn(
            "record 6 is out of order: expected record 7",
            self.verify(self.tampered(lambda lines: lines[:7] + [lines[6]] + lines[7:]), code=11),
        )

    def test_a_cut_file_is_reported(self):
        self.assertIn("truncated", self.verify(self.tampered(lambda lines: lines[:9]), code=11))

    def test_a_carefully_truncated_tail_is_found_by_a_later_head(self):
        last = int(json.loads(self.lapse("audit", "head"))["head"]["revision"])
        short = self.save("short.jsonl", self.lapse("audit", "export", "--to-revision", last - 2))
        head = self.save("later.json", self.lapse("audit", "head"))
        self.verify(short)
        self.assertIn(f"records {last - 1} to {last} are missing", self.verify(short, "--head", head, code=11))

    def test_records_that_no_head_covers_are_reported(self):
        change = lambda lines: [line.replace('"heads":"1"', '"heads":"0"') for line in lines if '{"head"' not in line]
        self.assertIn("NOT SIGNED", self.verify(self.tampered(change), code=12))

    def test_a_head_with_a_bad_signature_or_an_unknown_key_is_refused(self):
        line = json.loads(self.lapse("audit", "head"))
        line["head"]["time_ms"] = str(int(line["head"]["time_ms"]) + 1)
        bad = self.save("bad.json", json.dumps(line) + "\n")
        self.assertIn("signature", self.verify(self.export, "--head", bad, code=11))
        line["head"]["public_key"] = base64.b64encode(b"1" * 32).decode()
        self.assertIn(
            "not a trusted key",
            self.verify(self.export, "--head", self.save("bad.json", json.dumps(line) + "\n"), code=11),
        )

    def archive(self, name, *args, code=0, lapse=None):
        """Creates an archive with five records per file, so that a small cluster fills several files. Returns the
        files, oldest first."""
        (lapse or self.lapse)("audit", "archive", "--records", 5, "--out", self.dir / name, *args, code=code)
        return sorted((self.dir / name).glob("*-*.jsonl.gz"))

    def test_an_archive_verifies_file_by_file_and_whole(self):
        files = self.archive("archive")
        self.assertGreater(len(files), 2)
        for file in files:
            self.assertIn(" 5 in all, form one chain", self.verify(file))
        whole = self.verify(self.dir / "archive")
        self.assertIn(f"records 1 to {5 * len(files)}, ", whole)
        self.assertNotIn("NOT SIGNED", whole)
        self.verify(
            *files[1:],
            "--head",
            self.save("head.json", [line for line in gzip.open(files[-1], "rt") if '"head"' in line][-1]),
        )
        records = self.export.read_text().count('{"record"')
        self.assertIn(
            f"records 1 to {records}, ",
            self.verify(self.dir / "archive", self.export),
            "an overlapping export must continue the archive",
        )

    def test_an_archive_resumes_where_it_stopped(self):
        state = lambda: {
            file.name: (file.stat().st_mtime_ns, file.stat().st_ino) for file in (self.dir / "goes-on").iterdir()
        }
        self.assertEqual(self.archive("goes-on", "--before", "2020-01-01T00:00:00Z"), [])
        files = self.archive("goes-on")
        files[-1].unlink()  # Simulates a run that stopped before this file.
        (self.dir / "goes-on" / "unfinished").write_text("half a file")
        before = state()
        self.assertEqual(self.archive("goes-on"), files)
        after = state()
        self.assertEqual(
            {name: after[name] for name in before if name != "unfinished"},
            {name: at for name, at in before.items() if name != "unfinished"},
        )
        self.assertNotIn("unfinished", after)
        self.archive("goes-on")
        self.assertEqual(state(), after, "no record may be written twice")

    def test_each_way_to_tamper_with_an_archive_is_found(self):
        def lines(change):
            def rewrite(files):
                text = change(gzip.open(files[1], "rt").read().splitlines())
                files[1].write_bytes(gzip.compress(("\n".join(text) + "\n").encode()))

            return rewrite

        def flip(files):
            raw = bytearray(files[1].read_bytes())
            raw[len(raw) // 2] ^= 1
            files[1].write_bytes(raw)

        def swap(files):
            aside = files[1].rename(files[1].with_name("aside"))
            files[2].rename(files[1])
            aside.rename(files[2])

        ways = {
            "": flip,
            "truncated": lambda files: files[1].write_bytes(files[1].read_bytes()[:-40]),
            "record 8 is missing": lines(lambda text: text[:3] + text[4:]),
            "record 7: its readable form": lines(
                lambda text: [*text[:2], text[2].replace('"actor":"', '"actor":"x'), *text[3:]]
            ),
            "has no trailer": lines(lambda text: text[:-1]),
            "records 6 to 10 are missing": lambda files: files[1].unlink(),
            "are missing between": swap,
        }
        files = self.archive("whole")
        for found, tamper in ways.items():
            with self.subTest(found):
                shutil.rmtree(self.dir / "tampered", ignore_errors=True)
                shutil.copytree(self.dir / "whole", self.dir / "tampered")
                tamper([self.dir / "tampered" / file.name for file in files])
                self.assertIn(found, self.verify(self.dir / "tampered", code=11))
                self.archive("tampered", code=11)

    def test_evidence_reads_the_archive_and_then_the_cluster(self):
        last = 5 * len(self.archive("before"))
        grant = self.cluster.request_active(resource="db/prod/later")
        self.cluster.grants("operator", "Revoke", grant_id=grant.id, reason="over")
        reported = json.loads(
            self.cluster.lapse(
                "auditor", "evidence", grant.id, "--archive", self.dir / "before", "--format", "json", code=None
            ).stdout
        )
        alone = json.loads(self.cluster.lapse("auditor", "evidence", grant.id, "--format", "json", code=None).stdout)
        self.assertEqual(reported["timeline"], alone["timeline"])
        self.assertIn("records 1 to ", reported["proof"]["text"])
        self.assertGreater(int(alone["timeline"][-1]["revision"]), last)
        self.assertIn("user:dev1", self.lapse("audit", "who", "db/prod/later", "--archive", self.dir / "before"))

    def test_a_restored_backup_is_found_by_a_head_from_before(self):
        """Restoring old copies of all data directories creates a different history of the same cluster, with the same
        keys."""
        with Cluster() as old:
            for node in old.nodes:
                node.kill()
            for node in old.nodes:
                shutil.copytree(node.dir, old.dir / f"backup{node.id}")
                node.launch()
            old.wait_ready()
            for _ in range(4):
                old.request_active()
            keys = old.audit_keys()
            last = old.status(old.nodes[0]).revision
            before = self.archive("before-loss", lapse=lambda *args, code: old.lapse("auditor", *args, code=code))
            head = eventually(
                "a head covers the records that will be lost",
                lambda: int(json.loads(text := old.lapse("auditor", "audit", "head").stdout)["head"]["revision"])
                >= last
                and text,
            )
            keys, head = self.save("old-keys.json", keys), self.save("before.json", head)
            for node in old.nodes:
                node.kill()
            for node in old.nodes:
                node.restore_copy(old.dir / f"backup{node.id}")
                node.launch()
            old.wait_ready()
            for _ in range(6):
                old.request_active(resource="db/other")
            export = self.save("restored.jsonl", old.lapse("auditor", "audit", "export").stdout)
            self.verify(export, "--keys", keys)
            self.assertIn(
                "its hash differs from the head signed", self.verify(export, "--keys", keys, "--head", head, code=11)
            )
            self.assertGreater(len(before), 0)
            self.archive("before-loss", code=11, lapse=lambda *args, code: old.lapse("auditor", *args, code=code))
            mine, theirs = self.archive("mine"), self.archive(
                "theirs", lapse=lambda *args, code: old.lapse("auditor", *args, code=code)
            )
            self.assertIn(
                "the export belongs to cluster",
                old.lapse("auditor", "audit", "archive", "--out", self.dir / "mine", code=11).stderr,
            )
            self.assertIn("not a trusted key", self.verify(theirs[0], code=11))
            shutil.copy(theirs[1], mine[1])
            self.assertIn("the export belongs to cluster", self.verify(self.dir / "mine", "--keys", keys, code=11))

    def test_ocsf_has_an_event_for_each_record(self):
        events = [json.loads(line) for line in self.lapse("audit", "export", "--format", "ocsf").splitlines()]
        self.assertGreaterEqual({e["class_uid"] for e in events}, {3004, 3005})
        self.assertEqual([e["metadata"]["sequence"] for e in events], list(range(1, len(events) + 1)))

    def test_wrong_usage_is_explained(self):
        for args in (
            ("--from-revision", "0"),
            ("--from-revision", "9", "--to-revision", "5"),
            ("--to-revision", "99999"),
        ):
            self.lapse("audit", "export", *args, code=64)
        self.lapse("audit", "query", "--type", "NONSENSE", code=64)
        self.lapse("audit", "export", user="dev1", code=2)
        self.lapse("audit", "query", user="outsider", code=2)
        run(LAPSE, "audit", "verify", self.export, check=False)
        done = run(LAPSE, "audit", "verify", self.export, "--keys", "/nonexistent", check=False)
        self.assertEqual((done.returncode, "/nonexistent" in done.stderr), (3, True))

    def test_hostile_file_content_does_not_reach_the_terminal(self):
        change = lambda lines: lines.__setitem__(0, lines[0].replace('"cluster":"', '"cluster":"\\u001b[2J'))
        out = self.verify(self.tampered(change), "--head", self.save("head.json", self.lapse("audit", "head")), code=11)
        self.assertIn("<U+001B>[2J", out)
        self.assertNotIn("\x1b", out)

    def test_a_tail_resumes_at_the_given_revision(self):
        lines = self.lapse(
            "audit", "query", "--follow", "--from-revision", "3", "--limit", "4", "--output", "json"
        ).splitlines()
        self.assertEqual(
            [json.loads(line)["record"]["revision"] for line in lines if '"record"' in line], ["3", "4", "5", "6"]
        )

    def test_a_query_finds_what_matches(self):
        revoked = [
            json.loads(line)["record"]["readable"]
            for line in self.lapse("audit", "query", "--type", "REVOKED", "--output", "json").splitlines()
        ]
        self.assertEqual([(e["type"], e["grant"]["reason"]) for e in revoked], [("EVENT_REVOKED", "over")])

    def test_a_file_without_a_head_is_rejected_as_a_head(self):
        """A user who passes --head relies on that check, so an empty file must be rejected."""
        out = self.verify(self.export, "--head", self.save("empty.json", ""), code=1)
        self.assertIn("there is no signed head in", out)
        out = self.verify(self.export, "--head", self.keys, code=1)
        self.assertIn("there is no signed head in", out)

    def test_nul_byte_cannot_hide_content(self):
        hidden = self.dir / "hidden.jsonl"
        hidden.write_bytes(self.export.read_bytes().replace(b"\n", b"\0shown to people only\n", 1))
        self.assertIn("line 1", self.verify(hidden, code=11))
