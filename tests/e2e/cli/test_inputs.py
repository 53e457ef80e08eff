"""Every part of an input takes effect as its author meant, or the input is rejected with the cause and the line."""

import contextlib
import functools
import re

import grpc
import pytest

from tests.e2e.cli.input_forms import BOM
from tests.e2e.cli.inputs import INPUTS, PAM_MODULE, SECRET, Rejected, Site, deliver_webhook, is_signed_with
from tests.support.harness import BUILD, BULK_REQUESTERS, LAPSE, ROOT, Cluster, is_built, run
from tests.support.issuer import Issuer
from tests.support.login_cluster import LoginCluster
from tests.support.webhook_receiver import Receiver

ALWAYS_REJECTED = {"an upper-case key"}  # The installed program reports these forms itself.


@pytest.fixture(scope="module")
def site():
    cluster = LoginCluster()
    cluster.settings["webhooks-file"] = cluster.dir / "webhooks.conf"
    cluster.settings["webhooks-file"].write_text("")
    cluster.settings["login-issuers"] = cluster.dir / "issuers.conf"
    cluster.settings["login-issuers"].write_text(f"[offline]\nkeys-file = {cluster.dir}/jwks.json\n")
    with cluster, Issuer() as issuer, contextlib.closing(Receiver()) as receiver:
        yield Site(cluster, issuer, receiver)


def submit(site, row, content):
    """Returns the input's effect, or its rejection."""
    try:
        return row.use(site, content if row.is_value else site.write("input", content))
    except Rejected as rejection:
        return rejection


def compare_upgrade_rule(site, row, form, content, result):
    """The check before an upgrade must accept what the program accepts, and refuse what only this release rejects."""
    must_refuse = form in row.rejects and form not in ALWAYS_REJECTED
    if not row.upgrade_rule or (isinstance(result, Rejected) and not must_refuse):
        return
    script = f'set -- none "$1"; . "$0"; {row.upgrade_rule} "$2"'
    refusal = run(
        "sh", "-c", script, ROOT / "debian/lapse-client.preinst", site.write("input", content), check=False
    ).stderr
    if refusal and not isinstance(result, Rejected):
        yield f"the upgrade is refused without a reason: {refusal}"
    if must_refuse and "the new release would reject" not in refusal:
        yield f"the upgrade is not refused: {refusal}"


def find_faults(site, row):
    clean = row.clean(site) if callable(row.clean) else row.clean.replace("{pki}", str(site.pki))
    find_result = functools.cache(lambda content: submit(site, row, content))  # Several forms can be the same bytes.
    effect = find_result(clean)
    assert not isinstance(effect, Rejected), effect
    assert effect is not None, "the clean input has no effect"
    for name, change in row.list_changes().items():
        content = change(clean)
        result = find_result(content)
        yield from (f"{name}: {fault}" for fault in compare_upgrade_rule(site, row, name, content, result))
        if not isinstance(result, Rejected):
            if name in row.rejects:
                yield f"{name}: accepted"
            elif result != effect:
                yield f"{name}: misread as {result!r} instead of {effect!r}"
            elif row.spoil and not isinstance(find_result(change(row.spoil(clean))), Rejected):
                yield f"{name}: the end of the input is ignored"
        elif name in row.accepts.split() or name in row.same:
            yield f"{name}: rejected with {result}"
        elif name in row.rejects and row.rejects[name][1] not in str(result):
            yield f"{name}: the error lacks {row.rejects[name][1]!r}: {result}"
        elif (
            row.names_line
            and not row.is_value
            and not re.search(r"(input|conf(ig)?|keys-file)(:|, line )\d", str(result))
        ):
            yield f"{name}: the error lacks the line: {result}"


def list_rows():
    for row in INPUTS:
        if row.needs == "pam" and PAM_MODULE.exists():
            yield pytest.param(row, marks=pytest.mark.no_sanitizer)  # Python loads the module.
        elif not row.needs or is_built(row.needs):
            yield row


@pytest.mark.parametrize("row", list(list_rows()), ids=lambda row: row.name)
def test_an_input_takes_effect_or_is_rejected(site, row):
    faults = list(find_faults(site, row))
    assert not faults, "\n".join(faults)


@pytest.mark.parametrize("passphrase", [SECRET, f"{BOM}{SECRET} \r"], ids=["trimmed", "as earlier releases read it"])
def test_a_key_opens_with_the_file_that_has_encrypted_it(site, tmp_path, passphrase):
    run(LAPSE, "pki", "init", "--dir", tmp_path, "--domain", "example.org")
    key = tmp_path / "ca.key"
    key.write_text(run("openssl", "pkey", "-in", key, "-aes256", "-passout", f"pass:{passphrase}").stdout)
    issue = "pki", "issue", "user/dev1", "--dir", tmp_path, "--passphrase-file"
    with pytest.raises(Rejected, match="passphrase is wrong"):
        site.lapse(*issue, site.write("passphrase", f"{BOM}x{SECRET} \r\n"))
    site.lapse(*issue, site.write("passphrase", f"{BOM}{SECRET} \r\n"))


@pytest.mark.parametrize("wait", [None, "COMMITTED"])
@pytest.mark.parametrize("field", ["ticket", "label"])
def test_the_api_reports_the_spelling_that_a_bulk_revocation_has_missed(site, field, wait):
    cluster, clean = site.cluster, f"chg-{next(site.numbers)}"

    def activate(text):
        terms = {"ticket": text} if field == "ticket" else {"labels": [{"key": "change", "value": text}]}
        return cluster.request_active(**terms)

    def revoke(text, **more):
        selection = {field: text if field == "ticket" else f"change={text}"}
        return cluster.grants("operator", "BulkRevoke", filter=selection, reason="forged", wait=wait, **more)

    def is_active(grant):
        return cluster.grants("dev1", "Get", grant_id=grant.id).grant.ended_ms == 0

    exact, other, bystander = activate(clean), activate(clean.upper()), activate(f"{clean}x")
    for text, missed in (f"{clean} ", exact), (clean, other):
        with pytest.raises(grpc.RpcError) as failure:
            revoke(text, request_id=text)
        assert failure.value.code() == grpc.StatusCode.ABORTED
        assert re.match(f"NOT ENDED: .*`lapse get {missed.id}`", failure.value.details())
    assert (is_active(exact), is_active(other)) == (False, True)
    assert revoke(clean.upper()).barrier.grants == 1
    later = activate(clean.upper())
    assert revoke(clean, request_id=clean).replayed
    assert (is_active(other), is_active(later), is_active(bystander)) == (False, True, True)


@pytest.mark.long
def test_the_search_for_a_missed_spelling_takes_several_steps_among_many_grants():
    with Cluster(nodes=1, settings=BULK_REQUESTERS) as cluster:
        client = cluster.leader().endpoint, *cluster.pki.files("dev2")
        run(BUILD / "tests/e2e/request-grants", *client, "db/table", 4200, 3600000, "more than one step")
        missed = cluster.request_active(labels=[{"key": "team", "value": "Blue"}])
        with pytest.raises(grpc.RpcError, match=missed.id):
            cluster.grants("operator", "BulkRevoke", filter={"label": "team=blue"}, reason="moved")
        done = cluster.grants("operator", "BulkRevoke", filter={"label": "team=Blue"}, reason="moved", wait=None)
        assert done.barrier.grants == 1


@pytest.mark.parametrize("flags", [("--progress",), ("--until", "committed"), ("--output", "json")], ids=" ".join)
def test_each_mode_of_lapse_revoke_ends_all_spellings(site, flags):
    ticket = f"chg-{next(site.numbers)}"
    grants = [site.cluster.request_active(ticket=each) for each in (ticket, ticket.upper(), ticket.title())]
    done = site.cluster.lapse("operator", "revoke", "--ticket", ticket, "--reason", "forged", *flags)
    assert "NOT ENDED" not in done.stdout + done.stderr
    assert all(site.cluster.grants("dev1", "Get", grant_id=grant.id).grant.ended_ms for grant in grants)


def test_a_binary_secret_of_a_webhook_keeps_all_its_bytes(site):
    key = b" \n" + bytes(range(200, 230)) + b"\0 "
    assert is_signed_with(key, *deliver_webhook(site, f"secret-file = {site.write('binary', key)}"))
