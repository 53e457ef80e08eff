"""Every part of an input takes effect as its author meant, or the input is rejected with the cause and the line."""

import contextlib
import re

import pytest

from tests.e2e.cli.input_forms import BOM
from tests.e2e.cli.inputs import INPUTS, SECRET, Rejected, Site, deliver_webhook, is_signed_with
from tests.support.harness import LAPSE, ROOT, is_built, run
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


def compare_upgrade_rule(site, row, form, result):
    """The check before an upgrade must accept what the program accepts, and refuse what only this release rejects."""
    if not row.upgrade_rule:
        return
    script = f'set -- none "$1"; . "$0"; {row.upgrade_rule} "$2"'
    refusal = run("sh", "-c", script, ROOT / "debian/lapse-client.preinst", site.dir / "input", check=False).stderr
    if refusal and not isinstance(result, Rejected):
        yield f"the upgrade is refused without a reason: {refusal}"
    if form in row.rejects and form not in ALWAYS_REJECTED and "the new release would reject" not in refusal:
        yield f"the upgrade is not refused: {refusal}"


def find_faults(site, row):
    clean = row.clean(site) if callable(row.clean) else row.clean.replace("{pki}", str(site.pki))
    effect = submit(site, row, clean)
    assert not isinstance(effect, Rejected), effect
    assert effect is not None, "the clean input has no effect"
    for name, change in row.list_changes().items():
        result = submit(site, row, change(clean))
        yield from (f"{name}: {fault}" for fault in compare_upgrade_rule(site, row, name, result))
        if not isinstance(result, Rejected):
            if name in row.rejects:
                yield f"{name}: accepted"
            elif result != effect:
                yield f"{name}: misread as {result!r} instead of {effect!r}"
            elif row.spoil and not isinstance(submit(site, row, change(row.spoil(clean))), Rejected):
                yield f"{name}: the end of the input is ignored"
        elif name in row.accepts.split() or name in row.same:
            yield f"{name}: rejected with {result}"
        elif name in row.rejects and row.rejects[name][1] not in str(result):
            yield f"{name}: the error lacks {row.rejects[name][1]!r}: {result}"
        elif row.names_line and not row.is_value and not re.search(r"(input|conf(ig)?)(:|, line )\d", str(result)):
            yield f"{name}: the error lacks the line: {result}"


@pytest.mark.parametrize("row", [row for row in INPUTS if not row.needs or is_built(row.needs)], ids=lambda r: r.name)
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


def test_a_binary_secret_of_a_webhook_keeps_all_its_bytes(site):
    key = b" \n" + bytes(range(200, 230)) + b"\0 "
    assert is_signed_with(key, *deliver_webhook(site, f"secret-file = {site.write('binary', key)}"))
