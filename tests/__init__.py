"""The Python tests. Modules import each other by their full names, such as tests.support.harness."""

import ctypes
import os
import ssl

# This must be set before any module imports grpc. Tests start processes while calls are in flight, and grpcio's fork
# support can then block its connections forever.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
# On Debian 13, libfaketime would also shift the creation time by which a node detects a copied data directory.
os.environ.setdefault("NO_FAKE_STAT", "1")


def _clear_errors_after(method, clear=ctypes.CDLL("libcrypto.so.3").ERR_clear_error):
    def call(*args, **kwargs):
        try:
            return method(*args, **kwargs)
        except OSError:
            clear()
            raise

    return call


# On Debian 13, Python leaves the error of a reset connection in OpenSSL's queue. The thread's next read would then fail
# on any other connection, so that a test could not tell open and closed connections apart.
for _name in "read", "send", "do_handshake", "unwrap":
    setattr(ssl.SSLSocket, _name, _clear_errors_after(getattr(ssl.SSLSocket, _name)))
