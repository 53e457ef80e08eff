"""Renders the Helm chart, and runs `lapse` against its pods."""

import json

import yaml

from tests.kubernetes.cluster import run
from tests.support.harness import ROOT

CHART = ROOT / "dist/helm/lapse"
AGENT_PORT = 7480
NEVER = "0 0 29 2 *"
VALUES = {
    "trustDomain": "example.org",
    "image": {"repository": "localhost/lapse-test-node", "tag": "1"},
    "antiAffinity": {"enabled": False},
    "storage": {"className": "local"},
    "config": {"raft": {"segment-bytes": 4194304}},
    "backup": {
        "enabled": True,
        "keep": 1,
        "schedule": NEVER,
        "auditSchedule": NEVER,
        "storage": {"className": "local"},
    },
    "agents": {
        "reports": {
            "namespace": "shop",
            "scope": ["web/*"],
            "maps": "[map health]\nmatch.path = /health\npublic = yes\n",
            "config": {"http": {"proxy": "nginx"}, "point": {"termination": "none"}},
        }
    },
}


def helm(command, *args, **options):
    return run("helm", command, "lapse", CHART, "--values=-", *args, input=json.dumps(VALUES), **options)


def render(*settings, **values):
    """Returns the chart's objects by kind and name. Each of `settings` is an argument of --set."""
    options = [f"--set={setting}" for setting in settings]
    options += [f"--set-json={key}={json.dumps(value)}" for key, value in values.items()]
    text = helm("template", "--namespace=lapse", *options).stdout
    return {(item["kind"], item["metadata"]["name"]): item for item in yaml.safe_load_all(text) if item}


def lapse(user, *args, **options):
    return run("lapse", *args, f"--cert=pki/{user}.pem", f"--key=pki/{user}.key", **options)


def host(pod):
    return f"lapse-{pod}.lapse.lapse.svc.cluster.local"


def request(resource, **options):
    return lapse(
        "dev1",
        "request",
        "--resource",
        resource,
        "--action=read",
        "--duration=1h",
        "--reason=test",
        "--output=id",
        **options,
    )
