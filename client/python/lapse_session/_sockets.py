"""Resets and closes connections.

A forked child, such as the worker of a process pool, shares this process's sockets, and close() then has no effect on
the connection. These functions therefore act on the socket itself.
"""

import asyncio
import contextlib
import ctypes
import fcntl
import socket
import struct

MIN_POLL_S, MAX_POLL_S = (
    0.01,
    0.2,
)  # The interval between two queries of a send buffer doubles within these limits.
SIOCOUTQNSD = 0x894B  # The ioctl that returns the number of unsent bytes in a TCP socket's send buffer.
TCP_CLOSE = b"\x07"  # The first byte of TCP_INFO after a reset.

_libc = ctypes.CDLL(None)


def shut_down(sock: socket.socket) -> None:
    _libc.shutdown(sock.fileno(), socket.SHUT_RDWR)  # The sockets of uvloop lack this method.


def reset(sock: socket.socket) -> None:
    """Resets a connection, and discards its send buffer."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    unspecified = bytes(16)  # A struct sockaddr with the family AF_UNSPEC, which the module socket cannot express.
    if _libc.connect(sock.fileno(), unspecified, len(unspecified)) != 0:
        shut_down(sock)  # A Unix socket cannot be disconnected.


def close(writer: asyncio.StreamWriter) -> None:
    if not writer.is_closing():  # After a second close(), asyncio can no longer abort a TLS connection.
        writer.transport.close()


async def flush_and_close(writer: asyncio.StreamWriter) -> None:
    """Closes a connection when its data has been sent or discarded."""
    try:
        with contextlib.suppress(OSError):
            if not writer.is_closing() and writer.can_write_eof():
                writer.write_eof()
                writer.transport.set_write_buffer_limits(0)
                await writer.drain()  # An earlier close() would cancel the pending shutdown.
            # Rule "Discard buffered data": after close(), no termination could discard what the kernel has not sent.
            if _has_unsent_data(writer):
                await _wait_sent(writer)
    finally:
        close(writer)


def _has_unsent_data(writer: asyncio.StreamWriter) -> bool:
    """Raises OSError for a Unix socket, which has no send buffer of its own."""
    sock = None if writer.is_closing() else writer.get_extra_info("socket")
    if sock is None or sock.fileno() == -1:
        return False
    (unsent,) = struct.unpack("i", fcntl.ioctl(sock.fileno(), SIOCOUTQNSD, bytes(4)))
    # A pending FIN counts as one byte, and a reset does not clear the count.
    is_queued = unsent > 1 or writer.transport.get_write_buffer_size() > 0
    return is_queued and sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) != TCP_CLOSE


async def _wait_sent(writer: asyncio.StreamWriter) -> None:
    closed, interval = (
        asyncio.gather(writer.wait_closed(), return_exceptions=True),
        MIN_POLL_S,
    )
    while not closed.done() and _has_unsent_data(writer):
        await asyncio.wait([closed], timeout=interval)
        interval = min(2 * interval, MAX_POLL_S)
