"""The fixtures of the suite `power`. Its tests run in private namespaces, whose end releases the disks."""

import pytest

from tests.power.disk import MKFS, Disk


@pytest.fixture(scope="module")
def unformatted_disks(tmp_path_factory):
    return [Disk(tmp_path_factory.mktemp("disk")) for _ in range(4)]


@pytest.fixture(params=MKFS)
def disks(request, unformatted_disks):
    """Four empty disks, once for each file system."""
    for disk in unformatted_disks:
        disk.format(request.param)
    return unformatted_disks
