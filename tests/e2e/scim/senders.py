"""SCIM clients that send the messages shown in the documentation of Entra, Okta and authentik, and a test cluster that
accepts them."""

import base64
import collections
import http.client
import json
import ssl
import urllib.parse

from tests.support.harness import WAIT_TIMEOUT_S, free_ports
from tests.support.login_cluster import Issuer, LoginCluster, Person

# The tests import these classes through this module, which sets the module path.
__all__ = ["Issuer", "Person"]

USER, GROUP = (f"urn:ietf:params:scim:schemas:core:2.0:{name}" for name in ("User", "Group"))
ENTERPRISE = "urn:ietf:params:scim:schemas:extension:enterprise:2.0:User"
Answer = collections.namedtuple("Answer", "status body headers")


class ScimCluster(LoginCluster):
    def __init__(self, nodes=1, **options):
        self.scim_ports = free_ports(nodes)
        super().__init__(
            nodes,
            settings={"listen-scim": lambda node: f"127.0.0.1:{self.scim_ports[node.id - 1]}"}
            | options.pop("settings", {}),
            **options,
        )

    def sender(self, kind, name, issuer="corp"):
        """Creates a SCIM client, which sends its requests to the first node."""
        token = self.output("operator", "scim", "add", name, "--issuer", issuer).strip()
        return kind(self.scim_ports[0], token, ssl.create_default_context(cafile=self.pki.dir / "ca.pem"))


class Sender:
    content_type = "application/scim+json"

    def __init__(self, port, token, tls=None):
        self.port, self.token, self.tls, self.connection = port, token, tls, None

    def authorization(self):
        return f"Bearer {self.token}"

    def connect(self):
        if self.tls is None:
            return http.client.HTTPConnection("127.0.0.1", self.port, timeout=WAIT_TIMEOUT_S)
        return http.client.HTTPSConnection("localhost", self.port, timeout=WAIT_TIMEOUT_S, context=self.tls)

    def at(self, port=None, token=None):
        return type(self)(port or self.port, token or self.token, self.tls)

    def close(self):
        if self.connection is not None:
            self.connection.close()
        self.connection = None

    __del__ = close

    def send(self, method, path, body=None, **query):
        """Sends a request. Reuses the previous connection, unless the server has closed it."""
        path = "/scim/v2" + path + ("?" + urllib.parse.urlencode(query) if query else "")
        text = body if body is None or isinstance(body, str) else json.dumps(body)
        for is_new in self.connection is None, True:
            self.connection = self.connect() if is_new else self.connection
            try:
                self.connection.request(
                    method, path, text, {"Authorization": self.authorization(), "Content-Type": self.content_type}
                )
                answer = self.connection.getresponse()
                return Answer(answer.status, json.loads(answer.read() or "null"), answer.headers)
            except (OSError, http.client.HTTPException):
                self.close()
                if is_new:
                    raise

    def must(self, method, path, body=None, **query):
        answer = self.send(method, path, body, **query)
        assert answer.status < 300, f"{method} {path}: {answer.status} {answer.body}"
        return answer

    def patch(self, path, *operations):
        return self.send(
            "PATCH", path, {"schemas": ["urn:ietf:params:scim:api:messages:2.0:PatchOp"], "Operations": operations}
        )

    def user(self, name):
        return {
            "schemas": [USER],
            "userName": f"{name}@corp.example",
            "externalId": f"sub-{name}",
            "active": True,
            "displayName": name,
            "name": {"givenName": "Dev", "familyName": name},
            "emails": [{"primary": True, "type": "work", "value": f"{name}@mail.example"}],
        }

    def create(self, name, **more):
        """Creates a user and returns the user's ID."""
        return self.must("POST", "/Users", self.user(name) | more).body["id"]

    def create_group(self, name, **more):
        return self.must("POST", "/Groups", {"schemas": [GROUP], "displayName": name, "members": []} | more).body["id"]

    def join(self, group, *users):
        return self.patch(
            f"/Groups/{group}", {"op": "add", "path": "members", "value": [{"value": user} for user in users]}
        )

    def members(self, group):
        return {member["value"] for member in self.must("GET", f"/Groups/{group}").body.get("members", [])}

    def receipts(self, answer):
        """Follows the link in the response to a request that disabled a user."""
        return self.must("GET", answer.headers["Link"].split("/scim/v2")[1].split(">")[0]).body


class Entra(Sender):
    def user(self, name):
        return super().user(name) | {
            "schemas": [USER, ENTERPRISE],
            "meta": {"resourceType": "User"},
            "roles": [],
            ENTERPRISE: {"department": "Sales"},
        }

    def set_active(self, user, active):
        return self.patch(f"/Users/{user}", {"op": "Replace", "path": "active", "value": str(active)})

    def join(self, group, *users):
        return self.patch(
            f"/Groups/{group}", {"op": "Add", "path": "members", "value": [{"value": user} for user in users]}
        )

    def leave(self, group, user):
        return self.patch(f"/Groups/{group}", {"op": "Remove", "path": "members", "value": [{"value": user}]})

    def rename(self, group, name):
        return self.patch(f"/Groups/{group}", {"op": "Replace", "path": "displayName", "value": name})


class Okta(Sender):
    content_type = "application/json"

    def user(self, name):
        return super().user(name) | {"password": "1mz050nq", "locale": "en-US", "groups": []}

    def set_active(self, user, active):
        return self.patch(f"/Users/{user}", {"op": "replace", "value": {"active": active}})

    def leave(self, group, user):
        return self.patch(f"/Groups/{group}", {"op": "remove", "path": f'members[value eq "{user}"]'})

    def rename(self, group, name):
        return self.patch(f"/Groups/{group}", {"op": "replace", "value": {"id": group, "displayName": name}})


class OktaWizard(Okta):
    """An application created with Okta's wizard, which sends back the whole resource that it has read."""

    def authorization(self):
        return "Basic " + base64.b64encode(f"okta:{self.token}".encode()).decode()

    def put(self, path, **changes):
        return self.send("PUT", path, self.must("GET", path).body | changes)

    def set_active(self, user, active):
        return self.put(f"/Users/{user}", active=active)

    def join(self, group, *users):
        return self.put(
            f"/Groups/{group}", members=[{"value": user} for user in sorted(self.members(group) | set(users))]
        )

    def leave(self, group, user):
        return self.put(
            f"/Groups/{group}", members=[{"value": other} for other in sorted(self.members(group) - {user})]
        )

    def rename(self, group, name):
        return self.put(f"/Groups/{group}", displayName=name)


class Authentik(Sender):
    def set_active(self, user, active):
        name = self.must("GET", f"/Users/{user}").body["displayName"]
        return self.send("PUT", f"/Users/{user}", self.user(name) | {"id": user, "active": active})

    def leave(self, group, user):
        return self.patch(f"/Groups/{group}", {"op": "remove", "path": "members", "value": [{"value": user}]})

    def rename(self, group, name):
        return self.patch(f"/Groups/{group}", {"op": "replace", "value": {"displayName": name}})


PROVIDERS = Entra, Okta, OktaWizard, Authentik
