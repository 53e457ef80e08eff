"""Stores a directory tree as a recording, and recreates it for a test."""

import io
import pathlib
import tarfile

from tests.releases.private_keys import Rekeying, redact

# Stands for the tree's own path, which configuration files and profiles contain.
ROOT_PLACEHOLDER = b"@RECORDED_ROOT@"
# The identifiers of the machine that runs record.py, which a recording must not disclose.
MACHINE_FILES = "/etc/machine-id", "/proc/sys/kernel/random/boot_id"


def read_machine_identifiers():
    paths = map(pathlib.Path, MACHINE_FILES)
    return [text for path in paths if path.exists() and (text := path.read_bytes().strip())]


def pack_directory(archive_path, root, names, secrets=(), keeps_root=False):
    """Writes the subtrees `names` of `root`, with their private keys redacted. Fails if a file contains one of the byte
    strings in `secrets`. With `keeps_root`, the tests must unpack the archive at the same path."""
    with tarfile.open(archive_path, "w:xz", format=tarfile.GNU_FORMAT) as archive:
        for path in sorted(each for name in names for each in (root / name, *(root / name).rglob("*"))):
            # A node reads `clock` only until the machine reboots, and would then advance the cluster's time.
            if path.name == "clock" or not (path.is_dir() or path.is_file()):
                continue
            member = tarfile.TarInfo(str(path.relative_to(root)))
            member.mode, member.type = (
                path.stat().st_mode & 0o777,
                tarfile.DIRTYPE if path.is_dir() else tarfile.REGTYPE,
            )
            content = b"" if path.is_dir() else redact(path.read_bytes())
            assert not any(secret in content for secret in secrets), f"{path} contains a secret"
            if not keeps_root and b"\0" not in content:
                content = content.replace(bytes(root), ROOT_PLACEHOLDER)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))


class RecordedDirectory:
    """The files of an archive. `contents` maps their names to their recorded bytes."""

    def __init__(self, archive_path):
        with tarfile.open(archive_path) as archive:
            self.members = archive.getmembers()
            self.contents = {each.name: archive.extractfile(each).read() for each in self.members if each.isfile()}
        self.rekeying = Rekeying(self.contents.values())

    def unpack(self, root, prefix=""):
        """Creates the files whose names start with `prefix`, with new keys."""
        for member in self.members:
            if not member.name.startswith(prefix):
                continue
            path = root / member.name
            if member.isdir():
                path.mkdir(parents=True, exist_ok=True)
            else:
                path.write_bytes(self.rekeying.apply(self.contents[member.name]).replace(ROOT_PLACEHOLDER, bytes(root)))
            path.chmod(member.mode)
