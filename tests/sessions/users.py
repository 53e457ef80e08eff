"""The users of an episode."""

import hashlib
import re
import shutil
import ssl
import threading

import grpc
from cryptography.hazmat.primitives import serialization

from tests.sessions.model import Certificate
from tests.support.harness import DOMAIN, message
from tests.support.login_cluster import Person

LOGIN_LOCK = threading.Lock()  # The identity provider has one current user.


class User:
    """A requester with a certificate from the CA or from a login. `credentials` names the newest certificate for
    SharedServices.call."""

    def __init__(self, site, name, logs_in=False):
        self.site, self.name, self.logs_in, self.certificates = site, name, logs_in, []
        if logs_in:
            self.person = Person(site.cluster, name)
            self.log_in()
        else:
            site.cluster.pki.issue(name, f"user/{name}")
            self.use_certificate(name)
        # A name that has a role is not assigned to an account, so the role follows the first login.
        self.set_roles("requester")

    def set_roles(self, *roles):
        request = message("Cluster", "SetRoles")(
            binding={"member": f"user:{self.name}", "roles": roles}, wait="COMMITTED"
        )
        self.site.call("operator", "SetRoles", request, "Cluster")

    def log_in(self):
        with LOGIN_LOCK:
            self.site.issuer.people[self.name], self.site.issuer.person = {"preferred_username": self.name}, self.name
            self.site.log_in(self.person)
        credentials = f"{self.name}-{len(self.certificates)}"
        for source, target in zip(("certificate.pem", "key.pem"), self.site.cluster.pki.files(credentials)):
            shutil.copy(self.person.login_file(source), target)
        self.use_certificate(credentials)

    def use_certificate(self, credentials):
        if self.certificates:
            self.site.close_channels(self.credentials)
        certificate, key_file, _ = self.site.cluster.pki.files(credentials)
        der = ssl.PEM_cert_to_DER_cert(
            re.search(r"(?s)-----BEGIN.*?-----END CERTIFICATE-----", certificate.read_text())[0]
        )
        public_key = serialization.load_pem_private_key(key_file.read_bytes(), None).public_key()
        key = public_key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
        self.credentials = credentials
        self.certificate = Certificate(
            user=self.name,
            spiffe_id=f"spiffe://{DOMAIN}/user/{self.name}",
            pem=ssl.DER_cert_to_PEM_cert(der),
            sha256=hashlib.sha256(der).digest(),
            key_sha256=hashlib.sha256(key).digest(),
        )
        self.certificates.append(self.certificate)

    def close(self):
        """Also removes the user's role, because a long run has more users than a cluster has role assignments."""
        try:
            self.set_roles()
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.NOT_FOUND:  # A step may have removed the role.
                raise
        self.site.close_channels(self.credentials)
