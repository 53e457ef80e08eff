"""The Python tests. Modules import each other by their full names, such as tests.support.harness."""

import os

# This must be set before any module imports grpc. Tests start processes while calls are in flight, and grpcio's fork
# support can then block its connections forever.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
