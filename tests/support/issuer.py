"""A small OpenID provider for tests: https://openid.net/specs/openid-connect-core-1_0.html

    with Issuer() as issuer:
        issuer.people["dev1"] = {"email": "dev1@corp.example", "groups": ["dba"]}
        issuer.person = "dev1"         # the user at the browser; `authorize` logs this user in without a prompt
        issuer.url, issuer.client_id   # for the cluster's issuer document

Users receive authorization codes, refresh tokens and device codes. `job_token` issues the token of a pipeline or a
service account. The attributes under "Faults" simulate failures of a provider."""

import base64
import contextlib
import hashlib
import http.server
import json
import secrets
import ssl
import threading
import time
import urllib.parse

from jwcrypto import jwk, jwt


class Refused(Exception):
    """An error response as defined in RFC 6749."""


def hash_verifier(verifier):
    return base64.urlsafe_b64encode(hashlib.sha256(verifier.encode()).digest()).rstrip(b"=").decode()


class Issuer:
    def __init__(self, client_id="lapse", client_secret=None, clock=time.time, address=("127.0.0.1", 0)):
        self.client_id, self.client_secret, self.clock = client_id, client_secret, clock
        self.address, self.people, self.person = address, {}, None
        self.proved = {}  # The time of each user's last authentication, which the browser session remembers.
        self.redirects = None  # If this is a set, only these exact redirect URIs are accepted.
        self.codes, self.refresh_tokens, self.access_tokens, self.devices = {}, {}, {}, {}
        self.requests = []  # The requested paths, in order.
        self.login_forms = []  # The parameters of each authorization request and device request.
        self.scopes = None  # If this is a list, the discovery document has it, and other scopes are rejected.
        self.granted_scope = None  # If this is a string, token responses have it as the member "scope".
        # Issues a refresh token only for access_type=offline, and returns verification_url for a device.
        self.is_like_google = False
        self.token_client_port = None  # The source port of the latest request to the token endpoint.
        # Faults
        self.silent = False  # Accepts connections, but never responds.
        self.slow_s = 0
        # A threading.Barrier. The token endpoint responds only when enough requests are waiting to release the barrier.
        self.token_barrier = None
        self.huge = False  # Responds to every request with 10 MB.
        self.status = None  # Responds to every request with this status, without processing it.
        self.foreign_keys = False  # Signs with an unpublished key.
        self.short_tokens = False  # Provides names and groups only through the userinfo endpoint.
        self.userinfo_refuses = False
        self.renews_without_token = False
        self.refuses = None  # An error, such as "invalid_grant", that the token endpoint returns for every request.
        self.refuses_with = 400  # The HTTP status that is sent with the error in `refuses`.
        self.meanwhile = None  # Called once, after a valid code or refresh token is presented and before the response.
        self.ended = threading.Event()
        self.rotate()

    def __enter__(self):
        issuer = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                issuer.answer(self, {})

            def do_POST(self):
                length = int(self.headers.get("Content-Length", 0))
                issuer.answer(self, dict(urllib.parse.parse_qsl(self.rfile.read(length).decode())))

            def log_message(self, *args):
                pass

        self.server = http.server.ThreadingHTTPServer(self.address, Handler)
        self.server.daemon_threads = True
        self.url = f"http://127.0.0.1:{self.server.server_port}"
        threading.Thread(target=self.server.serve_forever, args=[0.05], daemon=True).start()
        return self

    def at(self, host, certificate, key):
        """Switches to HTTPS under the name `host`. A client that cannot resolve that name needs a proxy."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
        self.url = f"https://{host}"

    def __exit__(self, *exc):
        self.ended.set()
        self.server.shutdown()
        self.server.server_close()

    # --- Keys and tokens ----------------------------------------------------------------------------------------------

    def rotate(self):
        """Signs with a new key from now on, and publishes only that key."""
        self.key = jwk.JWK.generate(kty="EC", crv="P-256", kid=secrets.token_hex(4), use="sig")

    def sign(self, claims):
        key = jwk.JWK.generate(kty="EC", crv="P-256", kid=self.key["kid"]) if self.foreign_keys else self.key
        token = jwt.JWT(header={"alg": "ES256", "kid": key["kid"], "typ": "JWT"}, claims=claims)
        token.make_signed_token(key)
        return token.serialize()

    def claims(self, sub, **more):
        now = int(self.clock())
        return {"iss": self.url, "aud": self.client_id, "sub": sub, "iat": now, "exp": now + 300, **more}

    def job_token(self, sub, **claims):
        return self.sign(self.claims(sub, **claims))

    def tokens_for(self, login):
        """Issues tokens. `login` has the user, the time of authentication and the client's nonce."""
        if self.meanwhile:
            meanwhile, self.meanwhile = self.meanwhile, None
            meanwhile()
        if login["who"] not in self.people:
            raise Refused("invalid_grant")
        person = {} if self.short_tokens else self.people[login["who"]]
        nonce = {"nonce": login["nonce"]} if login["nonce"] else {}
        access_token, refresh_token = secrets.token_urlsafe(), secrets.token_urlsafe()
        self.access_tokens[access_token] = self.refresh_tokens[refresh_token] = login
        return {
            "token_type": "Bearer",
            "access_token": access_token,
            **({} if login.get("is_online") else {"refresh_token": refresh_token}),
            **({} if self.granted_scope is None else {"scope": self.granted_scope}),
            "id_token": self.sign(
                self.claims(
                    f"sub-{login['who']}", auth_time=login["time"], acr=login.get("acr", "pwd"), **nonce, **person
                )
            ),
        }

    # --- Endpoints ----------------------------------------------------------------------------------------------------

    def answer(self, request, form):
        url = urllib.parse.urlsplit(request.path)
        self.requests.append(url.path)
        if self.silent:
            self.ended.wait()
            return
        self.ended.wait(self.slow_s)
        if self.token_barrier and request.path == "/token":
            self.token_barrier.wait()
        form |= dict(urllib.parse.parse_qsl(url.query))
        pages = {
            "/.well-known/openid-configuration": self.metadata,
            "/keys": self.keys,
            "/authorize": self.authorize,
            "/token": self.token,
            "/userinfo": self.userinfo,
            "/device": self.device,
            "/revoke": self.revoke,
        }
        if self.huge or self.status:
            self.reply(request, self.status or 200, b" " * (10_000_000 if self.huge else 0))
            return
        try:
            status, body = 200, pages[url.path](request, form)
        except Refused as error:
            status, body = self.refuses_with, {"error": str(error)}
        except KeyError as error:
            status, body = 400, {"error": "invalid_request", "error_description": f"no {error}"}
        if body is not None:
            self.reply(request, status, json.dumps(body).encode())

    def reply(self, request, status, text):
        request.send_response(status)
        request.send_header("Content-Type", "application/json")
        request.send_header("Content-Length", str(len(text)))
        request.end_headers()
        with contextlib.suppress(ConnectionError):  # The client may have disconnected.
            request.wfile.write(text)

    def metadata(self, request, form):
        return {
            "issuer": self.url,
            "authorization_endpoint": f"{self.url}/authorize",
            "token_endpoint": f"{self.url}/token",
            "jwks_uri": f"{self.url}/keys",
            "userinfo_endpoint": f"{self.url}/userinfo",
            "device_authorization_endpoint": f"{self.url}/device",
            "revocation_endpoint": f"{self.url}/revoke",
        } | ({} if self.scopes is None else {"scopes_supported": self.scopes})

    def check_scopes(self, form):
        self.login_forms.append(form)
        if self.scopes and not set(form["scope"].split()) <= set(self.scopes):
            raise Refused("invalid_scope")

    def keys(self, request, form):
        return {"keys": [self.key.export_public(as_dict=True)]}

    def authorize(self, request, form):
        self.check_scopes(form)
        if self.redirects is not None and form["redirect_uri"] not in self.redirects:
            raise Refused("invalid_request")
        code = secrets.token_urlsafe()
        if form.get("max_age") == "0" or self.person not in self.proved:
            self.proved[self.person] = int(self.clock())
        self.codes[code] = {
            "who": self.person,
            "time": self.proved[self.person],
            "acr": form.get("acr_values", "pwd").split()[0],
            "nonce": form.get("nonce"),
            "redirect_uri": form["redirect_uri"],
            "challenge": form["code_challenge"],
            "is_online": self.is_like_google and form.get("access_type") != "offline",
        }
        request.send_response(302)
        request.send_header(
            "Location",
            form["redirect_uri"] + "?" + urllib.parse.urlencode({"code": code, "state": form.get("state", "")}),
        )
        request.send_header("Content-Length", "0")
        request.end_headers()

    def check_client(self, request, form):
        given = (form.get("client_id"), form.get("client_secret"))
        if self.client_secret is not None:
            scheme, _, text = request.headers.get("Authorization", "").partition(" ")
            given = (
                tuple(map(urllib.parse.unquote, base64.b64decode(text).decode().split(":")))
                if scheme == "Basic"
                else given
            )
        if given != (self.client_id, self.client_secret):
            raise Refused("invalid_client")

    def token(self, request, form):
        self.check_client(request, form)
        self.token_client_port = request.client_address[1]
        if self.refuses:
            raise Refused(self.refuses)
        kind = form["grant_type"].rpartition(":")[2]
        return {"authorization_code": self.take_code, "refresh_token": self.renew, "device_code": self.take_device}[
            kind
        ](form)

    def take_code(self, form):
        login = self.codes.pop(form["code"], None)
        challenge = hash_verifier(form["code_verifier"])
        if login is None or login["challenge"] != challenge or login["redirect_uri"] != form["redirect_uri"]:
            raise Refused("invalid_grant")
        return self.tokens_for(login)

    def renew(self, form):
        """Redeems a refresh token, which is valid only once."""
        login = self.refresh_tokens.pop(form["refresh_token"], None)
        if login is None:
            raise Refused("invalid_grant")
        tokens = self.tokens_for({**login, "nonce": None})
        if self.renews_without_token:
            del tokens["id_token"]
        return tokens

    def revoke(self, request, form):
        self.check_client(request, form)
        self.refresh_tokens.pop(form["token"], None)
        self.reply(request, 200, b"")

    def device(self, request, form):
        self.check_client(request, form)
        self.check_scopes(form)
        code, user_code = secrets.token_urlsafe(), secrets.token_hex(3).upper()
        self.devices[code] = {"user_code": user_code, "who": None, "challenge": form.get("code_challenge")}
        return {
            "device_code": code,
            "user_code": user_code,
            "verification_url" if self.is_like_google else "verification_uri": f"{self.url}/activate",
            "expires_in": 60,
            "interval": 1,
        }

    def type_code(self, user_code, who):
        """Simulates the user `who` entering the code of a device login."""
        for device in self.devices.values():
            if device["user_code"] == user_code:
                device["who"] = who

    def take_device(self, form):
        device = self.devices.get(form["device_code"])
        if device is None:
            raise Refused("expired_token")
        if device["who"] is None:
            raise Refused("authorization_pending")
        if device.get("challenge") and device["challenge"] != hash_verifier(form["code_verifier"]):
            raise Refused("invalid_grant")
        del self.devices[form["device_code"]]
        return self.tokens_for({"who": device["who"], "time": int(self.clock()), "nonce": None})

    def userinfo(self, request, form):
        if self.userinfo_refuses:
            raise Refused("invalid_token")
        login = self.access_tokens.get(request.headers.get("Authorization", "").removeprefix("Bearer "))
        if login is None:
            raise Refused("invalid_token")
        return {"sub": f"sub-{login['who']}", **self.people[login["who"]]}
