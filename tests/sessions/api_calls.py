"""Replaces an operator's command by the equivalent call of the API, which omits `wait`. The call's success must then
mean the same as the command's exit code 0."""

import subprocess

import grpc

from tests.support.harness import message

NOTHING_MATCHED = 6
# The command's exit code for the start of an error message, or otherwise for the status code.
EXIT_CODES = {"PENDING": 4, "FAILED": 5, "NOT ENDED": 7, "HELD": 9, "NOT_FOUND": 3, "FAILED_PRECONDITION": 10}


def translate(name, arguments):
    """Returns the service, the method and the fields of the call, or None if the command has no equivalent here."""
    match name.split(), [str(each) for each in arguments if each != "--yes"]:
        case ["revoke"], [grant, "--reason", reason]:
            return "Grants", "Revoke", {"grant_id": grant, "reason": reason}
        case ["revoke"], [flag, value, "--reason", reason]:
            return "Grants", "BulkRevoke", {"filter": {flag.removeprefix("--"): value}, "reason": reason}
        case ["lock", "subject" | "resource" as kind], [target, "--reason", reason]:
            return "Locks", "Lock", {"lock": {"kind": f"LOCK_{kind.upper()}", "target": target, "reason": reason}}
        case ["offboard"], [subject, "--reason", reason]:
            return "Locks", "Offboard", {"subject": subject, "reason": reason}
        case ["logout"], [subject, "--reason", reason]:
            return "Logins", "LogOut", {"subject": subject, "reason": reason}
        case ["lifecycle", "confirm"], [hold, "--reason", reason]:
            return "Lifecycle", "Confirm", {"name": hold, "reason": reason}
        case ["cluster", "roles", "set"], [member, "--remove"]:
            return "Cluster", "SetRoles", {"binding": {"member": member}}
    return None


def send(site, service, method, fields):
    """Sends the call as the operator, and returns its result in the form of a completed command."""
    try:
        response = site.call("operator", method, message(service, method)(**fields), service)
        code, text = NOTHING_MATCHED if method == "BulkRevoke" and not response.barrier.grants else 0, ""
    except grpc.RpcError as error:
        code = EXIT_CODES.get(error.details().partition(":")[0]) or EXIT_CODES.get(error.code().name, 1)
        text = f"{error.details()} ({error.code().name})"
    site.cover("calls without wait", f"{method}={code}")
    return subprocess.CompletedProcess(method, code, "", text)
