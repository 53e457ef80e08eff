"""The fixtures, markers and helpers that the Python tests and benchmarks share. See tests/README.md."""
