"""A second user of a database, whose steady queries must not fail while other users lose their access."""

import threading

from tests.support.harness import eventually


class Bystander:
    """Calls `query` continuously on a thread, while the `with` block runs. Each call must return `expected`."""

    def __init__(self, query, expected):
        self.query, self.expected = query, expected
        self.served, self.errors = 0, []
        self.stops = threading.Event()
        self.thread = threading.Thread(target=self._send_queries, daemon=True)

    def _send_queries(self):
        while not self.errors and not self.stops.wait(0.02):
            try:
                result = self.query()
            except Exception as error:
                result = error
            if result == self.expected:
                self.served += 1
            else:
                self.errors.append(result)

    def assert_served(self):
        """Waits for a query that starts after this call, and asserts that no query has failed so far."""
        target = self.served + 2
        eventually("the bystander's query returns", lambda: self.errors or self.served >= target)
        assert not self.errors, f"a query of the bystander failed: {self.errors}"

    def __enter__(self):
        self.thread.start()
        self.assert_served()
        return self

    def __exit__(self, kind, *_):
        try:
            if kind is None:
                self.assert_served()
        finally:
            self.stops.set()
            self.thread.join()
