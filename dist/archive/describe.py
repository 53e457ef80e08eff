#!/usr/bin/python3
"""Usage: describe.py TREE VERSION <ORIGINS

Adds the licences of the bundled libraries, the list of their sources and a CycloneDX 1.5 SBOM to the archive's
directory TREE. Each line of ORIGINS has a file of this Debian system, a tab, and its path in TREE. For a static
library, that path is the directory of the programs that contain it."""

import collections
import hashlib
import json
import pathlib
import platform
import re
import shutil
import subprocess
import sys
import urllib.parse

Package = collections.namedtuple("Package", "name version architecture source source_version")
SYSTEM = platform.freedesktop_os_release()
SOURCES_HEADER = """\
The third-party code in this archive consists of unmodified binaries of {PRETTY_NAME}.
licenses/PACKAGE has the copyright file of each package, and licenses/common-licenses/ has the licences to which these
files refer.

To obtain a source package, run this command on that Debian release, with deb-src lines in the apt sources:

    apt-get source SOURCE=VERSION

Debian's snapshot archive keeps superseded versions. You may replace any library in lib/ with your own build. The
launchers in bin/ contain parts of glibc; to link them with another glibc, run scripts/archive in the source of Lapse.

The column LGPL marks the source packages whose copyright file names the GNU Lesser General Public License for any of
their files.

"""


def query(*arguments):
    return subprocess.run(["dpkg-query", *arguments], capture_output=True, text=True).stdout


def find_package(file):
    """Returns the package that installed a file. dpkg may list the file with or without the prefix /usr."""
    path = str(pathlib.Path(file).resolve())
    owner = re.search(r"^(\S+): ", query("--search", path, path.removeprefix("/usr")), re.M)
    if owner is None:
        sys.exit(
            f"cannot determine the licence of {file}, because it belongs to no Debian package; "
            "build with Debian's library"
        )
    return Package(
        *query(
            "--show", "--showformat=${Package} ${Version} ${Architecture} ${source:Package} ${source:Version}", owner[1]
        ).split()
    )


def copy_licences(tree, packages):
    shutil.copytree("/usr/share/common-licenses", tree / "licenses/common-licenses")
    for package in packages:
        shutil.copy(f"/usr/share/doc/{package.name}/copyright", tree / "licenses" / package.name)


def format_sources(tree, packages):
    rows = [("SOURCE=VERSION", "LGPL", "PACKAGE")]
    for package in sorted(packages, key=lambda each: (each.source, each.name)):
        is_lgpl = re.search(rb"LGPL|Lesser\s+General", (tree / "licenses" / package.name).read_bytes())
        rows.append((f"{package.source}={package.source_version}", "yes" if is_lgpl else "no", package.name))
    return SOURCES_HEADER.format_map(SYSTEM) + "".join("{:56} {:5} {}\n".format(*row) for row in rows)


def describe_package(tree, package, paths):
    """Returns the component of a package. Vulnerability scanners find Debian's advisories by the qualifiers of its
    package URL."""
    qualifiers = {
        "arch": package.architecture,
        "distro": f"{SYSTEM['ID']}-{SYSTEM['VERSION_ID']}",
        "upstream": f"{package.source}@{package.source_version}",
    }
    url = (
        f"pkg:deb/{SYSTEM['ID']}/{urllib.parse.quote(package.name)}@{urllib.parse.quote(package.version)}"
        f"?{urllib.parse.urlencode(qualifiers)}"
    )
    files = [
        {
            "type": "file",
            "name": path,
            "hashes": [{"alg": "SHA-256", "content": hashlib.sha256((tree / path).read_bytes()).hexdigest()}],
        }
        for path in paths
        if (tree / path).is_file()
    ]
    return {
        "type": "library",
        "bom-ref": package.name,
        "name": package.name,
        "version": package.version,
        "purl": url,
        "licenses": [{"license": {"name": f"See licenses/{package.name}"}}],
        "evidence": {"occurrences": [{"location": path} for path in paths]},
        "components": files,
    }


def build_sbom(tree, version, packages):
    lapse = {
        "type": "application",
        "bom-ref": "lapse",
        "name": "lapse",
        "version": version,
        "licenses": [{"license": {"id": "Apache-2.0"}}],
    }
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": lapse},
        "components": [describe_package(tree, package, paths) for package, paths in sorted(packages.items())],
        "dependencies": [{"ref": "lapse", "dependsOn": sorted(package.name for package in packages)}],
    }


def main(directory, version):
    tree, packages = pathlib.Path(directory), collections.defaultdict(list)
    for line in sys.stdin:
        origin, path = line.rstrip("\n").split("\t")
        packages[find_package(origin)].append(path)
    copy_licences(tree, packages)
    (tree / "SOURCES").write_text(format_sources(tree, packages))
    (tree / "sbom.cdx.json").write_text(json.dumps(build_sbom(tree, version, packages), indent=2) + "\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
