"""dist/list-libraries selects the libraries of the archive and the images."""

import os
import pathlib
import re

from tests.support.harness import LAPSED, ROOT, run

SCRIPT = ROOT / "dist/list-libraries"


def test_every_library_that_a_node_loads_comes_from_a_debian_package(tmp_path):
    files = dict(line.split() for line in run(SCRIPT, LAPSED).stdout.splitlines())
    run("dpkg-query", "--search", *files.values())
    assert not any(map(os.path.islink, files.values())), "ldconfig can point a package's link to any file"
    for name, file in files.items():
        (tmp_path / name).symlink_to(file)
    loaded = re.findall(r"=> (\S+)", run("ldd", LAPSED, env=os.environ | {"LD_LIBRARY_PATH": str(tmp_path)}).stdout)
    assert {pathlib.Path(path).parent for path in loaded} == {tmp_path}


def test_a_library_without_a_package_is_named():
    done = run(SCRIPT, "libmissing.so.1", check=False)
    assert done.returncode == 1 and "no installed Debian package provides libmissing.so.1" in done.stderr
