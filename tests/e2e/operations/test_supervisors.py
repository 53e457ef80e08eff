"""Tests the programs under the conditions that init systems, cron and parent daemons create."""

import os
import shutil
import signal
import struct

import pytest

from tests.support.harness import LAPSED, Cluster, run

USER_OBJ, USER, GROUP_OBJ, GROUP, MASK, OTHER = 1, 2, 4, 8, 16, 32
CLOSED = "<&-", "2>&-", ">&- 2>&-", "<&- >&- 2>&-"


def closing(redirection):
    return "bash", "-c", f'exec "$@" {redirection}', "-"


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as cluster:
        yield cluster


@pytest.mark.parametrize("redirection", CLOSED)
def test_closed_standard_descriptors_do_no_harm(cluster, redirection, tmp_path):
    (node,) = cluster.nodes
    node.kill()
    node.place = closing(redirection)
    node.start()
    cluster.wait_ready()
    for fd in range(3):
        assert not os.readlink(f"/proc/{node.process.pid}/fd/{fd}").startswith((f"{node.dir}/", "anon_inode:"))
    cluster.lapse("operator", "cluster", "backup", tmp_path / "backup", place=closing(redirection), code=None)
    run(LAPSED, "inspect", tmp_path / "backup")
    if ">&- " in redirection:  # A backup that nothing has received must not count as a success.
        assert cluster.lapse("operator", "cluster", "backup", "-", place=closing(redirection), code=None).returncode > 0
    assert node.kill(signal.SIGTERM) == 0
    node.place = ()
    node.start()
    cluster.wait_ready()


def set_acl(path, user=None, group=None, owning_group=0):
    """Lets a further user or group read a file, as setfacl does."""
    entries = [
        (USER_OBJ, 4, 0),
        (USER, 4, user),
        (GROUP_OBJ, owning_group, 0),
        (GROUP, 4, group),
        (MASK, 4, 0),
        (OTHER, 0, 0),
    ]
    value = struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *entry) for entry in entries if entry[2] is not None)
    try:
        os.setxattr(path, "system.posix_acl_access", value)
    except OSError as error:
        pytest.skip(f"the file system has no ACLs: {error}")


@pytest.mark.parametrize(
    "acl, is_private",
    [
        (dict(user=os.geteuid()), True),
        (dict(user=54321), False),
        (dict(user=os.geteuid(), group=54321), False),
        (dict(user=os.geteuid(), owning_group=4), False),
    ],
)
def test_a_key_with_an_acl_is_accepted_only_if_no_other_account_can_read_it(cluster, acl, is_private, tmp_path):
    key = shutil.copy(cluster.pki.dir / "node1.key", tmp_path)
    set_acl(key, **acl)
    done = run(
        LAPSED,
        *(flag for flag in cluster.nodes[0].flags() if not flag.startswith("--tls-key")),
        f"--tls-key={key}",
        "--check-config",
        check=False,
    )
    assert (done.returncode == 0, "accessible to other users" in done.stderr) == (
        is_private,
        not is_private,
    ), done.stderr
