"""Sends missing, empty, boundary and huge values in every field of every request, and checks that no caller can abort a
node or affect another user (docs/internals/testing.md#requests)."""

import pytest

from tests.fault.request_client import list_methods
from tests.fault.request_sweep import NO_ROLE, open_sweep
from tests.fault.request_variants import TIME_MS_MAX, encode_json, list_paths, repeat_element
from tests.support.request_examples import EXAMPLES, EXEMPT, ISSUER, LOG_IN, POLICY, RULE, WORKLOAD, Example, remove


@pytest.fixture
def sweep():
    with open_sweep() as opened:
        yield opened


def test_every_rpc_has_an_example_or_an_exemption():
    assert sorted([*{example.method for example in EXAMPLES}, *EXEMPT]) == sorted(list_methods())


def test_every_alternative_of_a_request_has_an_example():
    for name in list_methods().keys() - EXEMPT.keys():
        request = list_methods()[name].input_type
        examples = (example.request for example in EXAMPLES if example.method == name)
        swept = {path[-1] for example in examples for path in list_paths(request, example)}
        messages = [request, *(field.message_type for field in swept if field.message_type)]
        assert not [field.full_name for message in messages for field in message.fields if field not in swept]


def test_G11_no_request_of_the_sample_aborts_a_node(sweep):
    for example in EXAMPLES:
        sweep.send_sample(example)
    sweep.verify()


def test_G11_values_that_exceed_a_limit_only_in_their_stored_form_are_refused(sweep):
    def send(example):
        sweep.prepare(example)
        return " ".join(map(str, sweep.send_variant(example, [], example.caller, "grpc")))

    # The store adds an allowance for clock skew to a token's expiry.
    token = sweep.issuer.job_token("job", exp=TIME_MS_MAX // 1000)
    assert "within the next 7 days" in send(LOG_IN._replace(request={**LOG_IN.request, "token": token}))

    # Escaping triples the length of these names.
    rule = {**RULE, "requesters": repeat_element("group:" + "\\" * 80, 32)}
    policy = {**POLICY, "rules": repeat_element(rule, 4)}
    assert "canonical form; shorten it" in send(Example("Policies/Apply", {"policy": policy}, NO_ROLE))

    # The event of a removal contains the issuer and the reason.
    for n in range(128, 0, -1):
        workloads = repeat_element({**WORKLOAD, "identity": "ci/" + "a" * 120}, n)
        if send(Example("Logins/PutIssuer", {"issuer": {**ISSUER, "workloads": workloads}})) == "OK ":
            break
    assert "shorten or omit the reason" in send(remove("Logins/RemoveIssuer", ISSUER["name"]))
    sweep.require("Logins/RemoveIssuer", {"name": ISSUER["name"]})
    sweep.verify()


def test_a_rejected_renewal_logs_out_even_if_the_reason_is_truncated_inside_a_character(sweep):
    rejected, bystander = sweep.placeholders.renewal(), sweep.placeholders.renewal()
    body, reply = encode_json({"error": "invalid_grant", "error_description": "a" + "é" * 100}), sweep.issuer.reply
    sweep.issuer.reply = lambda request, status, text: reply(request, status, text if status == 200 else body)
    del sweep.issuer.refresh_tokens[rejected["refresh_token"]]
    assert sweep.post_login("Authentication/Renew", rejected)[0] == 401
    assert [login.name for login in sweep.require("Logins/List", {}).logins] == [bystander["login"]]


@pytest.mark.enumeration
@pytest.mark.parametrize("service", sorted({example.method.split("/")[0] for example in EXAMPLES}))
def test_G11_no_request_aborts_a_node(sweep, service):
    for example in EXAMPLES:
        if example.method.startswith(f"{service}/"):
            sweep.send_all(example)
    sweep.verify()
