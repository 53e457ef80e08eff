"""A real file system on a loop device, and its states after a power cut.

A crash state has all writes before the last completed flush, and a part of the later writes. When that state is
mounted, the kernel recovers the file system as it does after a reboot."""

import bisect
import contextlib
import ctypes
import dataclasses
import errno
import fcntl
import os
import random
import struct
import subprocess
import sys
import unittest

from tests.power import recorder
from tests.power.recorder import DISK_BYTES
from tests.support.harness import eventually, run

MKFS = {
    "ext4": ["mkfs.ext4", "-qF", "-b4096", "-m0", "-Elazy_itable_init=0,lazy_journal_init=0"],
    "xfs": ["mkfs.xfs", "-qf"],
    "btrfs": ["mkfs.btrfs", "-qf"],
}
# The part of the unflushed writes that has reached the medium: none, random blocks, random sectors, or all of them.
SURVIVORS = "none", "blocks", "sectors", "all"
# Writes up to this offset are never torn. A torn superblock can make a file system unmountable, regardless of Lapse.
SUPERBLOCK_OFFSET_MAX = 1 << 16
LOOP_CTL_GET_FREE, LOOP_CONFIGURE, LO_FLAGS_AUTOCLEAR, BLKFLSBUF = 0x4C82, 0x4C0A, 4, 0x1261

libc = ctypes.CDLL(None, use_errno=True)


@contextlib.contextmanager
def private_namespaces():
    """For the marker `isolated`. All mounts, loop devices and processes disappear even if the test is killed."""
    if os.geteuid() != 0 or not all(map(os.path.exists, ["/dev/fuse", "/dev/loop-control"])):
        raise unittest.SkipTest("recording a disk requires root, /dev/fuse and loop devices")
    yield ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]


def mount(source, target, kind, options=""):
    if libc.mount(os.fsencode(source), bytes(target), kind.encode(), 0, options.encode()) != 0:
        raise OSError(ctypes.get_errno(), f"cannot mount {kind}: {os.strerror(ctypes.get_errno())}", str(target))


def copy_image(source, target):
    """Replaces an image, and preserves its holes."""
    os.ftruncate(target, 0)
    os.ftruncate(target, DISK_BYTES)
    offset = 0
    while True:
        try:
            offset = os.lseek(source, offset, os.SEEK_DATA)
        except OSError as error:
            if error.errno == errno.ENXIO:  # No data follows.
                return
            raise
        end = os.lseek(source, offset, os.SEEK_HOLE)
        while offset < end:
            offset += os.copy_file_range(source, target, end - offset, offset, offset)


class LoopDevice:
    """A device with 512-byte sectors, which the kernel detaches when this process exits."""

    def __init__(self, backing):
        with open("/dev/loop-control", "rb") as control:
            eventually("a free loop device", lambda: self.try_attach(control, backing))

    def try_attach(self, control, backing):
        self.path = f"/dev/loop{fcntl.ioctl(control, LOOP_CTL_GET_FREE)}"
        self.descriptor = os.open(self.path, os.O_RDWR)
        try:
            fcntl.ioctl(self.descriptor, LOOP_CONFIGURE, struct.pack("II52xI240x", backing, 512, LO_FLAGS_AUTOCLEAR))
        except OSError as error:
            os.close(self.descriptor)
            if error.errno == errno.EBUSY:  # Another process has just taken the device.
                return False
            raise
        return True

    def drop_cache(self):
        fcntl.ioctl(self.descriptor, BLKFLSBUF)


@dataclasses.dataclass
class Write:
    moment: float
    offset: int
    length: int
    position: int  # Offset of the data in the journal.


class Disk:
    """A disk whose file system is mounted at `path`. A moment is a value of time.monotonic().

    After a recording, `flushes` has the moment of each flush, `intervals` has the writes before each flush and after
    the last one, and `names` has each NAME of the journal with the index of its flush."""

    def __init__(self, directory):
        self.path, self.data, backing = directory / "mount", directory / "mount/data", directory / "backing"
        self.path.mkdir(parents=True)
        backing.touch()
        # `initial` is the image at the start of the recording, and `durable` also has the first `n_applied` intervals.
        self.image, self.initial, self.durable, self.journal, switch = (os.memfd_create("disk") for _ in range(5))
        self.switch, self.inotify = recorder.PowerSwitch.map(switch), libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        os.ftruncate(self.image, DISK_BYTES)
        with open("/dev/fuse", "r+b", buffering=0) as fuse:
            mount("recorder", backing, "fuse", f"fd={fuse.fileno()},rootmode=100600,user_id=0,group_id=0")
            descriptors = fuse.fileno(), self.image, self.journal, switch, self.inotify
            # The server must not be the last user of the mounts that depend on it, or its exit would block.
            command = ["unshare", "--mount", sys.executable, recorder.__file__, *map(str, descriptors)]
            self.server = subprocess.Popen(command, pass_fds=descriptors)
        with open(backing, "r+b", buffering=0) as file:
            self.recorded_device, self.plain_device = LoopDevice(file.fileno()), LoopDevice(self.image)

    def format(self, kind):
        self.kind = kind
        os.ftruncate(self.image, 0)
        os.ftruncate(self.image, DISK_BYTES)
        self.plain_device.drop_cache()
        run(*MKFS[kind], self.plain_device.path)
        os.fsync(self.plain_device.descriptor)

    def mount(self, record=False):
        self.is_recording = record
        if record:
            copy_image(self.image, self.initial)
            os.ftruncate(self.journal, 0)
            os.lseek(self.journal, 0, os.SEEK_SET)
        device = self.recorded_device if record else self.plain_device
        device.drop_cache()
        mount(device.path, self.path, self.kind)
        if record:
            self.watch_names()

    def unmount(self):
        self.restore_power()
        eventually(f"{self.path} is unmounted", lambda: libc.umount2(bytes(self.path), 0) == 0)
        if self.is_recording:
            self.read_journal()

    @contextlib.contextmanager
    def mounted(self, record=False):
        self.mount(record)
        try:
            yield
        finally:
            self.unmount()

    def watch_names(self):
        """Records the names in those directories of a node that exist now."""
        for path in self.data, self.data / "audit":
            libc.inotify_add_watch(
                self.inotify, bytes(path), recorder.IN_CREATE | recorder.IN_MOVED_TO | recorder.IN_DELETE
            )

    def sync(self):
        run("sync", "--file-system", self.path)

    def restore_power(self):
        self.switch.n_flushes, self.switch.is_cut = 0, False

    def read_journal(self):
        self.flushes, self.intervals, self.names, self.n_applied = [], [[]], [], None
        position, size = 0, os.fstat(self.journal).st_size
        while position < size:
            kind, moment, offset, length = recorder.ENTRY.unpack(os.pread(self.journal, recorder.ENTRY.size, position))
            position += recorder.ENTRY.size
            if kind == recorder.WRITE:
                self.intervals[-1].append(Write(moment, offset, length, position))
            elif kind == recorder.FLUSH:
                self.flushes.append(moment)
                self.intervals.append([])
            else:
                self.names.append((len(self.flushes), os.pread(self.journal, length, position).decode()))
            position += length

    def crash(self, moment, survivors):
        """Replaces the image with its state after a power cut just before `moment`. The disk must be unmounted. Equal
        arguments give the same state."""
        n_flushes = bisect.bisect_left(self.flushes, moment)
        if self.n_applied is None or self.n_applied > n_flushes:
            copy_image(self.initial, self.durable)
            self.n_applied = 0
        for interval in self.intervals[self.n_applied : n_flushes]:
            for write in interval:
                os.copy_file_range(self.journal, self.durable, write.length, write.position, write.offset)
        self.n_applied = n_flushes
        copy_image(self.durable, self.image)

        chance = random.Random(f"{moment} {survivors}")
        share = {"none": 0, "all": 1}.get(survivors, chance.choice((0.2, 0.5, 0.9)))
        for write in (write for write in self.intervals[n_flushes] if write.moment < moment):
            unit = write.length if write.offset <= SUPERBLOCK_OFFSET_MAX else 512 if survivors == "sectors" else 4096
            for start in range(0, write.length, unit):
                if chance.random() < share:
                    length = min(unit, write.length - start)
                    os.copy_file_range(self.journal, self.image, length, write.position + start, write.offset + start)
