"""Runs a copy of the Keycloak in KEYCLOAK_HOME, with a certificate from a private CA, and an LDAP directory."""

import contextlib
import html
import json
import os
import re
import shutil
import socket
import ssl
import subprocess
import time
import urllib.parse
import urllib.request
import uuid

from tests.support.harness import LAPSE, Pki, eventually, free_ports, run
from tests.support.login_cluster import alone
from tests.support.proxies import Process

PASSWORD = "secret"
JAVA_OPTIONS = "-Xmx1g -XX:+UseSerialGC -XX:TieredStopAtLevel=1"


class Keycloak(Process):
    def __init__(self, directory):
        self.home = shutil.copytree(os.environ["KEYCLOAK_HOME"], directory / "home")
        pki = Pki(directory / "pki")
        pki.issue("keycloak", "web/keycloak", ["127.0.0.1"])
        certificate, key, self.ca_file = pki.files("keycloak")
        port, admin_port = free_ports(2)
        self.url, self.admin_url = f"https://127.0.0.1:{port}", f"http://127.0.0.1:{admin_port}"
        self.token_expiry = 0
        options = {
            "db": "dev-file",
            "cache": "local",
            "hostname": self.url,
            "http-enabled": "true",
            "http-host": "127.0.0.1",
            "http-port": admin_port,
            "https-port": port,
            "https-certificate-file": certificate,
            "https-certificate-key-file": key,
            "bootstrap-admin-username": "admin",
            "bootstrap-admin-password": PASSWORD,
        }
        flags = [f"--{name}={value}" for name, value in options.items()]
        super().__init__(
            "keycloak", directory, "env", f"JAVA_OPTS={JAVA_OPTIONS}", self.home / "bin/kc.sh", "start", *flags
        )

    def wait_ready(self):
        def responds():
            assert self.process.poll() is None, self.log()
            with contextlib.suppress(OSError):
                return self.admin("GET", "/master")

        eventually("Keycloak responds", responds, pause_s=0.5)

    def request_tokens(self, realm, **form):
        url = f"{self.admin_url}/realms/{realm}/protocol/openid-connect/token"
        with urllib.request.urlopen(url, urllib.parse.urlencode(form).encode()) as response:
            return json.load(response)

    def admin(self, method, path, **body):
        """Calls the administration API. Returns the ID of a new object, or else the JSON response."""
        if time.monotonic() > self.token_expiry:
            form = {"grant_type": "password", "client_id": "admin-cli", "username": "admin", "password": PASSWORD}
            self.token_expiry, self.token = time.monotonic() + 30, self.request_tokens("master", **form)["access_token"]
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        data = json.dumps(body).encode() if body else None
        request = urllib.request.Request(f"{self.admin_url}/admin/realms{path}", data, headers, method=method)
        with urllib.request.urlopen(request) as response:
            return response.headers.get("Location", "").split("/")[-1] or json.loads(response.read() or "null")

    def submit_forms(self, url, **entries):
        """Opens a page with a new browser, and submits Keycloak's forms until there is no further one."""
        https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.ca_file))
        browser, data = urllib.request.build_opener(https, urllib.request.HTTPCookieProcessor()), None
        browser.addheaders = [("Accept", "text/html")]
        for _ in range(5):
            with browser.open(url, data) as response:
                page = response.read().decode()
            if not (action := re.search(r'<form[^>]* action="(.*?)"', page)):
                return
            url = urllib.parse.urljoin(response.url, html.unescape(action[1]))
            hidden = dict(re.findall(r'type="hidden" name="(\w+)" value="(.*?)"', page))
            data = urllib.parse.urlencode(hidden | entries).encode()
        raise AssertionError(f"Keycloak does not accept the forms: {page}")

    def log_in(self, person, *flags, edit=lambda url: url, code=0):
        """Runs `lapse login`, and returns its output. The user opens the address that `edit` returns."""
        cluster = person.cluster
        command = [LAPSE, "login", f"127.0.0.1:{cluster.login_ports[0]}", "--trust", cluster.pki.dir / "ca.pem", *flags]
        options = {"env": person.environment() | {"BROWSER": "/bin/true"}, "text": True}
        with alone(), subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, **options) as login:
            try:
                output = ""
                for line in login.stdout:
                    output += line
                    if found := re.search(rf"({self.url}\S+)(?: and enter the code (\S+))?", line):
                        url = edit(found[1])
                        self.submit_forms(url, username=person.name, password=PASSWORD, device_user_code=found[2])
                assert login.wait() == code, output
                return output
            finally:
                login.kill()


class Directory(Process):
    """Debian's OpenLDAP server, with users and the group dba."""

    def __init__(self, directory):
        self.port, self.data, self.config = free_ports(1)[0], directory / "ldap", directory / "slapd.conf"
        self.url = f"ldap://127.0.0.1:{self.port}"
        schemas = "".join(f"include /etc/ldap/schema/{name}.schema\n" for name in ("core", "cosine", "inetorgperson"))
        self.config.write_text(f"{schemas}database ldif\nsuffix dc=corp\ndirectory {self.data}\n")
        super().__init__("slapd", directory, "/usr/sbin/slapd", "-d", 0, "-f", self.config, "-h", self.url)

    def load(self, users, members):
        """Replaces the entries while the server is stopped. Each user keeps the ID by which Keycloak finds it."""
        entries = ["dn: dc=corp\nobjectClass: domain\ndc: corp\n"]
        for name in users:
            entries.append(
                f"dn: uid={name},dc=corp\nobjectClass: inetOrgPerson\nuid: {name}\ncn: Test\nsn: User\n"
                f"mail: {name}@corp.example\nuserPassword: {PASSWORD}\n"
                f"entryUUID: {uuid.uuid5(uuid.NAMESPACE_X500, name)}\n"
            )
        entries.append("dn: cn=dba,dc=corp\nobjectClass: groupOfNames\ncn: dba\n")
        entries[-1] += "".join(f"member: uid={name},dc=corp\n" for name in members)
        shutil.rmtree(self.data, ignore_errors=True)
        self.data.mkdir()
        run("/usr/sbin/slapadd", "-f", self.config, input="\n".join(entries))

    def start(self):
        def listens():
            assert self.process.poll() is None, self.log()
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", self.port)) == 0

        super().start()
        eventually("slapd listens", listens)
        return self
