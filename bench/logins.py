"""Usage: /usr/bin/python3 -m bench.logins [--rounds N] [--rate N] [--waiting N]

Measures login latency while unauthenticated clients flood the login port.

The setup has one node, an identity provider that responds after 100 ms, and 3,000 pending requests. Users log in one
at a time with `lapse login` and a browser that confirms immediately. Other users, who are already logged in, renew
their certificates. Meanwhile, attackers open 500 connections per second to the login port, from one address or from a
thousand.

Prints a table in milliseconds. The exit code is 1 if a login or a renewal failed, or took a second or more.
"""

import argparse
import base64
import collections
import contextlib
import itertools
import json
import socket
import ssl
import statistics
import subprocess
import sys
import threading
import time

from tests.support.harness import LAPSE, message, run
from tests.support.login_cluster import Issuer, LoginCluster, Person, alone

PROVIDER_S = 0.1
CERTIFICATE_S = 4  # A certificate is renewed after half of its lifetime.
HELD = 1000  # The number of connections that each attacker keeps open, unless the node closes them.
THREADS = 32  # Threads per attacker, so that a blocked connection does not delay the others.
REQUESTERS = ("dev1", "dev2", "operator")  # Each requester may have 1,000 pending requests.

SEND_NOTHING, HANDSHAKE_ONLY, INVALID_CODES = (
    "send nothing",
    "complete the TLS handshake, then send nothing",
    "log in with invalid codes",
)
ATTACKS = [None] + [
    (what, addresses) for what in (SEND_NOTHING, HANDSHAKE_ONLY, INVALID_CODES) for addresses in (1, 1000)
]


# --- The attacker, which runs in its own process ----------------------------------------------------------------------


def build_invalid_login(n):
    """Returns a login request with an authorization code that was never issued."""
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import ec

    request = (
        x509.CertificateSigningRequestBuilder()
        .subject_name(x509.Name([]))
        .sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
    )
    body = json.dumps(
        {
            "issuer": "corp",
            "code": f"code-{n}",
            "code_verifier": "v" * 43,
            "redirect_uri": "http://127.0.0.1:7404/",
            "request": base64.b64encode(request.public_bytes(serialization.Encoding.DER)).decode(),
        }
    )
    return (
        "POST /lapse.v1.Authentication/LogIn HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
        f"Content-Length: {len(body)}\r\n\r\n{body}"
    ).encode()


def flood_port(port, rate, what, addresses):
    """Opens connections until the process is killed, and periodically prints their number."""
    context, words = ssl._create_unverified_context(), build_invalid_login(0)
    held, numbers, began = collections.deque(), itertools.count(1), time.monotonic()

    def work():
        for n in numbers:
            time.sleep(max(0, began + n / rate - time.monotonic()))
            connection = socket.socket()
            connection.settimeout(5)
            with contextlib.suppress(OSError):
                connection.bind((f"127.1.{n % addresses // 250}.{n % addresses % 250 + 1}", 0))
                connection.connect(("127.0.0.1", port))
                if what != SEND_NOTHING:
                    connection = context.wrap_socket(connection)
                if what == INVALID_CODES:
                    connection.sendall(words)
            held.append(connection)
            if len(held) > HELD:
                held.popleft().close()
            if n % 50 == 0:
                print(n, flush=True)

    for _ in range(THREADS):
        threading.Thread(target=work).start()


class Flood:
    def __init__(self, port, rate, attack, processes=2):
        attack = attack or (None, 0)
        self.processes = [
            subprocess.Popen(
                [sys.executable, "-m", "bench.logins", "--flood", json.dumps([port, rate / processes, *attack])],
                stdout=subprocess.PIPE,
            )
            for _ in range(processes if attack[0] else 0)
        ]

    def __enter__(self):
        self.began = time.monotonic()
        for process in self.processes:
            process.stdout.readline()
        time.sleep(1)
        return self

    def __exit__(self, *exc):
        seconds = time.monotonic() - self.began
        for process in self.processes:
            process.kill()
        self.rate = sum(int((process.communicate()[0].split() or [b"0"])[-1]) for process in self.processes) / seconds


# --- measuring --------------------------------------------------------------------------------------------------------


def create_pending_requests(cluster, waiting):
    """Creates `waiting` pending requests."""
    request, calls = message("Grants", "Request"), collections.deque()
    for n in range(waiting):
        name = REQUESTERS[n % len(REQUESTERS)]
        calls.append(
            cluster.stub(name, "Grants").Request.future(
                request(
                    request_id=f"waits-{n}",
                    subject=f"user:{name}",
                    resource=f"db/prod/x{n}",
                    actions=["read"],
                    justification="release 4.2",
                    duration_ms=600_000,
                )
            )
        )
        while len(calls) > (100 if n + 1 < waiting else 0):
            calls.popleft().result()


def timed_ms(person, *args):
    with alone():
        began = time.monotonic()
        done = run(*args, check=False, env=person.environment(), timeout=60)
        took_ms = (time.monotonic() - began) * 1000
    if done.returncode != 0:
        print(f"{person.name}: {done.stderr.strip()[-300:]}", file=sys.stderr)
    return took_ms if done.returncode == 0 else float("inf")


def create_user(cluster, issuer, name):
    issuer.people[name], issuer.person = {"preferred_username": name, "groups": []}, name
    return Person(cluster, name)


def measure(cluster, issuer, attack, args, row):
    """Returns the durations of logins and of renewals in milliseconds (infinite for a failure), and the attack's
    connection rate."""
    login = [
        LAPSE,
        "login",
        f"127.0.0.1:{cluster.login_ports[0]}",
        "--trust",
        cluster.pki.dir / "ca.pem",
        "--issuer",
        "corp",
    ]
    old = [create_user(cluster, issuer, f"old{row}-{n}") for n in range(3)]
    for person in old:
        assert timed_ms(person, *login) < 60_000
    logins, renewals = [], []
    with Flood(cluster.login_ports[0], args.rate, attack) as attackers:
        for n in range(args.rounds):
            logins.append(timed_ms(create_user(cluster, issuer, f"new{row}-{n}"), *login))
            if n % 4 == 3:
                time.sleep(CERTIFICATE_S / 2)
                renewals += [timed_ms(person, LAPSE, "whoami") for person in old]
    return logins, renewals, attackers.rate


def format_times(times):
    return f"{statistics.median(times):.0f}; {max(times):.0f}" if times else "-"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=20, help="logins per row (default: 20)")
    parser.add_argument("--rate", type=int, default=500, help="attack connections per second (default: 500)")
    parser.add_argument("--waiting", type=int, default=3000, help="number of pending requests (default: 3000)")
    parser.add_argument("--only", type=int, nargs="*", help="measure only the rows with these numbers, starting at 0")
    parser.add_argument("--flood", help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.flood:
        return flood_port(*json.loads(args.flood))
    worst = 0
    with Issuer() as issuer, LoginCluster() as cluster:
        cluster.apply_issuer(issuer, certificate=f"{CERTIFICATE_S}s")
        cluster.output("operator", "cluster", "roles", "set", "user:*", "requester", "--yes")
        create_pending_requests(cluster, args.waiting)
        issuer.slow_s = PROVIDER_S
        cluster.browser.write_text('#!/bin/sh\nexec curl --silent --location --output /dev/null "$1"\n')
        print(
            "| attack | connections per second | login: median; maximum, ms | renewal: median; maximum, ms |\n"
            "|---|---|---|---|"
        )
        for row, attack in enumerate(ATTACKS):
            if args.only and row not in args.only:
                continue
            logins, renewals, rate = measure(cluster, issuer, attack, args, row)
            worst = max(worst, *logins, *renewals)
            what = f"{attack[0]}, from {attack[1]:,} address{'es' if attack[1] > 1 else ''}" if attack else "none"
            print(f"| {what} | {rate:.0f} | {format_times(logins)} | {format_times(renewals)} |", flush=True)
    return worst >= 1000


if __name__ == "__main__":
    sys.exit(main())
