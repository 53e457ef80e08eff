"""A client of the JSON API over HTTP/2."""

import contextlib
import json
import ssl
import urllib.parse

import httpx

from tests.support.harness import WAIT_TIMEOUT_S


class Api:
    """A client for one user at one node."""

    def __init__(self, cluster, user, node=None):
        certificate, key, ca = map(str, cluster.pki.files(user))
        tls = ssl.create_default_context(cafile=ca)
        tls.load_cert_chain(certificate, key)
        self.options = dict(
            http1=False,
            http2=True,
            verify=tls,
            timeout=WAIT_TIMEOUT_S,
            trust_env=False,
            base_url=f"https://{(node or cluster.nodes[0]).endpoint}",
        )

    def send(self, verb, path, **more):
        with httpx.Client(**self.options) as http:
            return http.request(verb, path, **more)

    def post(self, method, headers=None, **message):
        return self.send("POST", f"/lapse.v1.{method}", json=message, headers=headers)

    def call(self, method, headers=None, **message):
        response = self.post(method, headers, **message)
        assert response.status_code == 200, f"{method}: {response.status_code} {response.text}"
        return response.json()

    @contextlib.contextmanager
    def lines(self, verb, path, **more):
        """Provides the lines of a streaming response. The connection is closed at the end of the block."""
        with httpx.Client(**self.options) as http, http.stream(verb, path, **more) as response:
            assert response.status_code == 200, f"{response.status_code} {response.read()}"
            assert response.headers["content-type"] == "text/event-stream"
            yield response.iter_lines()

    @contextlib.contextmanager
    def events(self, method, last_event_id=None, **message):
        query = urllib.parse.urlencode({"message": json.dumps(message)})
        headers = {"Last-Event-ID": last_event_id} if last_event_id else {}
        with self.lines("GET", f"/lapse.v1.{method}?{query}", headers=headers) as lines:
            yield read_events(lines)


def read_events(lines):
    """Yields (id or None, data) for each event. The final event has the id "end"."""
    fields = {}
    for line in lines:
        name, _, value = line.rstrip("\n").partition(": ")
        if name:
            fields[name] = value
        elif fields:
            yield "end" if fields.get("event") == "end" else fields.get("id"), json.loads(fields["data"])
            fields = {}
