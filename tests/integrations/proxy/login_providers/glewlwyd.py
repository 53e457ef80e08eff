"""Runs Debian's glewlwyd as the company's identity provider, with a private database. It is configured through its API.

    with Glewlwyd(directory) as provider:
        provider.put_person("dev1", ["dba"])
        provider.url, provider.client_id     # for the cluster's issuer document
        provider.type_into(browser, "dev1")  # fills in the current page
"""

import gzip
import json
import pathlib
import shutil
import sqlite3
import urllib.error
import urllib.request

from tests.support.harness import eventually, free_ports, run
from tests.support.proxies import Process

PROGRAM = shutil.which("glewlwyd")
SHARE = pathlib.Path("/usr/share/glewlwyd")
SCHEMA = pathlib.Path("/usr/share/doc/glewlwyd/database/init.sqlite3.sql.gz")
PASSWORD = "correct horse battery staple"
TYPES = {".html": "text/html", ".css": "text/css", ".js": "application/javascript", ".json": "application/json"}


def setting(value):
    return (
        str(value).lower()
        if isinstance(value, bool)
        else f'"{value}"'
        if isinstance(value, (str, pathlib.Path))
        else str(value)
    )


class Glewlwyd(Process):
    def __init__(self, directory):
        self.dir, self.port = directory / "glewlwyd", free_ports(1)[0]
        self.dir.mkdir()
        super().__init__("glewlwyd", self.dir, PROGRAM, "--config-file", self.dir / "glewlwyd.conf")
        self.root = f"http://127.0.0.1:{self.port}"
        self.url, self.client_id = f"{self.root}/api/oidc", "lapse"
        self.session = ""  # The administrator's session cookie.

    def __enter__(self):
        self.write()
        self.start()
        eventually("glewlwyd responds", self.answers)
        self.ask("POST", "auth", username="admin", password="password")
        self.set_up()
        return self

    def __exit__(self, *_):
        self.stop()

    def write(self):
        """Writes the provider's files. The web pages need a config.json in their directory, which Debian's package does
        not install there."""
        shutil.copytree(SHARE / "webapp", self.dir / "webapp", ignore=shutil.ignore_patterns("config.json"))
        shutil.copy(SHARE / "templates/config.json", self.dir / "webapp/config.json")
        with sqlite3.connect(self.dir / "glewlwyd.db") as database:
            database.executescript(gzip.decompress(SCHEMA.read_bytes()).decode())
        settings = {
            "port": self.port,
            "bind_address": "127.0.0.1",
            "external_url": self.root,
            "login_url": "login.html",
            "api_prefix": "api",
            "static_files_path": self.dir / "webapp",
            "log_mode": "console",
            "log_level": "WARNING",
            "cookie_domain": "127.0.0.1",
            "cookie_secure": False,
            "session_expiration": 3600,
            "session_key": "GLEWLWYD2_SESSION_ID",
            "admin_scope": "g_admin",
            "profile_scope": "g_profile",
            **{
                f"{kind}_module_path": f"/usr/lib/glewlwyd/{place}"
                for kind, place in {
                    "user": "user",
                    "user_middleware": "user_middleware",
                    "client": "client",
                    "user_auth_scheme": "scheme",
                    "plugin": "plugin",
                }.items()
            },
            "hash_algorithm": "SHA512",
        }
        types = ",\n".join(
            f'{{ extension = "{suffix}"; mime_type = "{name}"; compress = 0; }}' for suffix, name in TYPES.items()
        )
        (self.dir / "glewlwyd.conf").write_text(
            "".join(f"{name} = {setting(value)}\n" for name, value in settings.items())
            + f'database = {{ type = "sqlite3"; path = "{self.dir}/glewlwyd.db"; }};\nstatic_files_mime_types = (\n'
            f"{types}\n)\n"
        )

    # --- administration API -------------------------------------------------------------------------------------------

    def answers(self):
        assert self.process.poll() is None, self.log()
        try:
            return urllib.request.urlopen(f"{self.root}/config", timeout=30).status == 200
        except OSError:
            return False

    def ask(self, method, path, **body):
        request = urllib.request.Request(
            f"{self.root}/api/{path}",
            method=method,
            data=json.dumps(body).encode(),
            headers={"Content-Type": "application/json", "Cookie": self.session},
        )
        try:
            with urllib.request.urlopen(request, timeout=60) as response:
                self.session = (response.headers["Set-Cookie"] or self.session).split(";")[0]
                return response.read()
        except urllib.error.HTTPError as error:
            raise AssertionError(
                f"glewlwyd: {method} {path}: HTTP {error.code} {error.read().decode()}\n{self.log()[-2000:]}"
            ) from None

    def set_up(self):
        run("openssl", "genrsa", "-out", self.dir / "key.pem", "2048")
        run("openssl", "rsa", "-in", self.dir / "key.pem", "-pubout", "-out", self.dir / "public.pem")
        users = json.loads(self.ask("GET", "mod/user/database"))
        users["parameters"]["data-format"]["groups"] = {
            "multiple": True,
            "read": True,
            "write": True,
            "profile-read": True,
            "profile-write": False,
        }
        self.ask("PUT", "mod/user/database", **users)
        self.ask("PUT", "mod/user/database/reset")
        self.ask(
            "POST",
            "mod/plugin/",
            module="oidc",
            name="oidc",
            display_name="Single sign-on",
            parameters={
                "iss": self.url,
                "jwt-type": "rsa",
                "jwt-key-size": "256",
                "key": (self.dir / "key.pem").read_text(),
                "cert": (self.dir / "public.pem").read_text(),
                "access-token-duration": 3600,
                "refresh-token-duration": 86400,
                "code-duration": 60,
                "refresh-token-rolling": True,
                "refresh-token-one-use": "always",
                "auth-type-code-enabled": True,
                "auth-type-refresh-enabled": True,
                "auth-type-id-token-enabled": True,
                "jwks-show": True,
                "pkce-allowed": True,
                "pkce-required": True,
                "subject-type": "public",
                "claims": [
                    {"name": "preferred_username", "user-property": "username", "type": "string", "mandatory": True},
                    {"name": "groups", "user-property": "groups", "type": "string", "mandatory": True},
                ],
            },
        )
        self.ask(
            "POST",
            "client/",
            client_id="lapse",
            name="Lapse",
            enabled=True,
            confidential=False,
            redirect_uri=["http://127.0.0.1:7404/"],
            authorization_type=["code", "refresh_token"],
            scope=[],
        )

    def put_person(self, name, groups):
        self.ask(
            "POST",
            "user/",
            username=name,
            name=name,
            password=PASSWORD,
            enabled=True,
            scope=["openid", "g_profile"],
            groups=groups,
        )

    def change_groups(self, name, groups):
        self.ask("PUT", f"user/{name}", name=name, enabled=True, scope=["openid", "g_profile"], groups=groups)

    def remove_person(self, name):
        self.ask("DELETE", f"user/{name}")

    # --- login pages --------------------------------------------------------------------------------------------------

    @staticmethod
    def type_into(browser, name):
        """Fills in the page that is currently open."""
        for field in browser.find_elements("css selector", "#password"):
            browser.find_element("css selector", "#username").send_keys(name)
            field.send_keys(PASSWORD)
            browser.find_element("css selector", "#loginbut").click()
            return
        for button in browser.find_elements("xpath", "//button[normalize-space()='Continue']"):
            button.click()
