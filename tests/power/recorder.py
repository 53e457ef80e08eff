"""A FUSE server for the backing file of a loop device. It records every write and every cache flush in a journal.

    file system --> loop device --> this server --> image
                                         '--------> journal: WRITE, WRITE, NAME, FLUSH, WRITE, ...

The loop driver turns each flush into an fsync. The server implements the kernel's protocol (linux/fuse.h) for a single
file. Its arguments are the descriptors that Recorder takes."""

import contextlib
import ctypes
import errno
import mmap
import os
import re
import struct
import sys
import time

DISK_BYTES = 1 << 30
# Duration of a flush. Without it, the writes of different threads would rarely be unflushed at the same time.
FLUSH_S = 0.002

# A journal entry has its kind, a time.monotonic(), an offset and a length, which the data follows. The data of NAME is
# "+" and the name of a file that was created or renamed since the previous flush, or "-" and that of a deleted file.
ENTRY = struct.Struct("<BdQI")
WRITE, FLUSH, NAME = range(3)

FUSE_FORGET, FUSE_GETATTR, FUSE_SETATTR, FUSE_OPEN, FUSE_READ, FUSE_WRITE = 2, 3, 4, 14, 15, 16
FUSE_RELEASE, FUSE_FSYNC, FUSE_FLUSH, FUSE_INIT, FUSE_INTERRUPT, FUSE_BATCH_FORGET = 18, 20, 25, 26, 36, 42
FUSE_FALLOCATE = 43
FUSE_BIG_WRITES, FUSE_MAX_PAGES, FOPEN_DIRECT_IO = 1 << 5, 1 << 22, 1
REQUEST_HEADER_BYTES, WRITE_HEADER_BYTES, WRITE_BYTES_MAX = 40, 40, 1 << 20
FIXED_REPLIES = {
    FUSE_INIT: struct.pack("IIIIHHIIH34x", 7, 31, 0, FUSE_BIG_WRITES | FUSE_MAX_PAGES, 16, 12, WRITE_BYTES_MAX, 1, 256),
    **dict.fromkeys(
        (FUSE_GETATTR, FUSE_SETATTR),
        struct.pack("Q8xQQQ36xII12xI4x", 86400, 1, DISK_BYTES, DISK_BYTES // 512, 0o100600, 1, 4096),
    ),
    FUSE_OPEN: struct.pack("QI4x", 0, FOPEN_DIRECT_IO),
    FUSE_RELEASE: b"",
    FUSE_FLUSH: b"",
}
IN_MOVED_TO, IN_CREATE, IN_DELETE = 0x80, 0x100, 0x200
INOTIFY_EVENT = struct.Struct("iIII")


class PowerSwitch(ctypes.Structure):
    """Shared memory with which a test cuts the power at flush number `n_flushes` after a NAME has matched the pattern
    `after`, which may be empty. That flush blocks while `is_cut` is set."""

    _fields_ = ("n_flushes", ctypes.c_int), ("is_cut", ctypes.c_bool), ("after", ctypes.c_char * 200)

    @classmethod
    def map(cls, descriptor):
        os.ftruncate(descriptor, ctypes.sizeof(cls))
        return cls.from_buffer(mmap.mmap(descriptor, ctypes.sizeof(cls)))


class Recorder:
    def __init__(self, fuse, image, journal, switch, inotify):
        self.fuse, self.image, self.journal, self.inotify = fuse, image, journal, inotify
        self.switch = PowerSwitch.map(switch)

    def record(self, kind, offset=0, data=b""):
        os.writev(self.journal, [ENTRY.pack(kind, time.monotonic(), offset, len(data)), data])

    def read_names(self):
        events = b""
        with contextlib.suppress(BlockingIOError):
            events = os.read(self.inotify, 1 << 16)
        while events:
            _, mask, _, length = INOTIFY_EVENT.unpack_from(events)
            name, events = events[INOTIFY_EVENT.size :][:length], events[INOTIFY_EVENT.size + length :]
            yield (b"-" if mask & IN_DELETE else b"+") + name.rstrip(b"\0")

    def flush(self):
        switch = self.switch
        for name in self.read_names():
            self.record(NAME, data=name)
            if switch.after and re.search(switch.after, name):
                switch.after = b""
        time.sleep(FLUSH_S)
        if switch.n_flushes and not switch.after:
            switch.n_flushes -= 1
            switch.is_cut = switch.n_flushes == 0
        while switch.is_cut:
            time.sleep(0.01)
        self.record(FLUSH)

    def handle(self, operation, body):
        """Returns an errno value and the body of the reply."""
        if operation == FUSE_FSYNC:
            self.flush()
            return 0, b""
        if operation == FUSE_FALLOCATE:  # After this error, the file system sends ordinary writes of zeros.
            return errno.EOPNOTSUPP, b""
        if operation not in (FUSE_READ, FUSE_WRITE):
            return (0, FIXED_REPLIES[operation]) if operation in FIXED_REPLIES else (errno.ENOSYS, b"")
        offset, length = struct.unpack_from("8xQI", body)
        if operation == FUSE_READ:
            return 0, os.pread(self.image, length, offset)
        os.pwrite(self.image, body[WRITE_HEADER_BYTES:], offset)
        self.record(WRITE, offset, body[WRITE_HEADER_BYTES:])
        return 0, struct.pack("I4x", length)

    def serve(self):
        request = memoryview(bytearray(WRITE_BYTES_MAX + 4096))
        while True:
            size = os.readv(self.fuse, [request])
            operation, unique = struct.unpack_from("4xIQ", request)
            if operation not in (FUSE_FORGET, FUSE_INTERRUPT, FUSE_BATCH_FORGET):  # These requests have no reply.
                error, reply = self.handle(operation, request[REQUEST_HEADER_BYTES:size])
                os.writev(self.fuse, [struct.pack("IiQ", 16 + len(reply), -error, unique), reply])


if __name__ == "__main__":
    Recorder(*map(int, sys.argv[1:])).serve()
