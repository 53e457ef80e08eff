"""Tests Lapse's gRPC server with a third-party client (grpcio)."""

import subprocess
import threading

import grpc
import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from tests.support.harness import BUILD, ROOT


@pytest.fixture(scope="module")
def server():
    process = subprocess.Popen([BUILD / "tests/e2e/grpc_echo/grpc-echo"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    yield process
    process.stdin.close()
    assert process.wait() == 0, "the server did not exit cleanly"


@pytest.fixture(scope="module")
def address(server):
    return f"127.0.0.1:{int(server.stdout.readline())}"


@pytest.fixture(scope="module")
def channel(address):
    with grpc.insecure_channel(address) as opened:
        yield opened


@pytest.fixture(scope="module")
def message(tmp_path_factory):
    """Generates the health and reflection messages from the project's .proto files."""
    files = [
        "grpc/health/v1/health.proto",
        "grpc/reflection/v1/reflection.proto",
        "grpc/reflection/v1alpha/reflection.proto",
    ]
    directory = tmp_path_factory.mktemp("descriptors")
    subprocess.run(["protoc", "-I", ROOT / "proto", "--descriptor_set_out", f"{directory}/set", *files], check=True)
    pool = descriptor_pool.DescriptorPool()
    with open(f"{directory}/set", "rb") as file:
        for proto in descriptor_pb2.FileDescriptorSet.FromString(file.read()).file:
            pool.Add(proto)
    factory = message_factory.MessageFactory(pool)
    return lambda name: factory.GetPrototype(pool.FindMessageTypeByName(name))


def fails_with(code, call, details=None):
    try:
        call()
    except grpc.RpcError as error:
        assert error.code() == code, error
        assert details is None or error.details() == details, error.details()
        return
    raise AssertionError(f"succeeded instead of {code}")


def test_unary_calls_return_their_message_or_status(channel):
    unary = channel.unary_unary("/test.Echo/Unary")
    assert unary(b"hello") == b"hello"
    assert unary(b"") == b""
    large = b"x" * 65536
    assert unary(large) == large
    fails_with(grpc.StatusCode.RESOURCE_EXHAUSTED, lambda: unary(large + b"x"))
    fails_with(grpc.StatusCode.DEADLINE_EXCEEDED, lambda: unary(b"?", timeout=0.05))
    fails_with(grpc.StatusCode.NOT_FOUND, lambda: unary("!5 kein Grant „π“ 100%".encode()), "kein Grant „π“ 100%")
    fails_with(grpc.StatusCode.UNIMPLEMENTED, lambda: channel.unary_unary("/test.Echo/Nothing")(b""))
    fails_with(grpc.StatusCode.UNIMPLEMENTED, lambda: unary(b"x" * 1000, compression=grpc.Compression.Gzip))


def test_streams_deliver_every_message_and_can_be_cancelled(channel):
    count = channel.unary_stream("/test.Echo/Count")
    assert [int(m) for m in count(b"10000")] == list(range(10000))
    chat = channel.stream_stream("/test.Echo/Chat")
    words = [b"%d" % i for i in range(1000)]
    assert list(chat(iter(words))) == words
    assert list(chat(iter([]))) == []
    stream = count(b"1000000")
    assert next(stream) == b"0"
    stream.cancel()
    fails_with(grpc.StatusCode.CANCELLED, lambda: list(stream))


def test_concurrent_calls_each_receive_their_own_response(address):
    """Makes 1000 concurrent calls over several connections, because the server allows 128 calls per connection."""
    channels = [grpc.insecure_channel(address, [("grpc.use_local_subchannel_pool", 1)]) for _ in range(4)]
    calls = [channels[i % 4].unary_unary("/test.Echo/Unary").future(b"%d" % i) for i in range(1000)]
    for i, call in enumerate(calls):
        assert call.result(timeout=60) == b"%d" % i
    for channel in channels:
        channel.close()


def test_a_fast_client_is_not_rejected(channel):
    """Checks that the flood protection does not reject a fast client."""
    unary = channel.unary_unary("/test.Echo/Unary")

    def work():
        for _ in range(1500):
            assert unary(b"x" * 200) == b"x" * 200

    threads = [threading.Thread(target=work) for _ in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert sum(1 for _ in channel.unary_stream("/test.Echo/Count")(b"300000")) == 300000


def test_the_health_service_reports_changes(channel, message, server):
    request, response = message("grpc.health.v1.HealthCheckRequest"), message("grpc.health.v1.HealthCheckResponse")
    check = channel.unary_unary("/grpc.health.v1.Health/Check", request.SerializeToString, response.FromString)
    watch = channel.unary_stream("/grpc.health.v1.Health/Watch", request.SerializeToString, response.FromString)
    assert check(request()).status == 1
    assert check(request(service="lapse.v1.Grants")).status == 1
    fails_with(grpc.StatusCode.NOT_FOUND, lambda: check(request(service="other")))
    changes = watch(request())
    assert next(changes).status == 1
    server.stdin.write(b"toggle\n")
    server.stdin.flush()
    assert next(changes).status == 2
    changes.cancel()


@pytest.mark.parametrize("version", ["v1", "v1alpha"])
def test_reflection_describes_the_services(channel, message, version):
    package = f"grpc.reflection.{version}"
    request, response = message(f"{package}.ServerReflectionRequest"), message(f"{package}.ServerReflectionResponse")
    ask = channel.stream_stream(
        f"/{package}.ServerReflection/ServerReflectionInfo", request.SerializeToString, response.FromString
    )
    questions = [
        request(list_services=""),
        request(file_containing_symbol="lapse.v1.Grants"),
        request(file_by_filename="lapse/v1/grant.proto"),
        request(file_containing_symbol="lapse.v1.Nothing"),
    ]
    services, symbol, file, nothing = ask(iter(questions))
    names = [service.name for service in services.list_services_response.service]
    assert "lapse.v1.Grants" in names and f"{package}.ServerReflection" in names, names
    files = [
        descriptor_pb2.FileDescriptorProto.FromString(b) for b in symbol.file_descriptor_response.file_descriptor_proto
    ]
    assert [f.name for f in files] == ["lapse/v1/grants.proto", "lapse/v1/grant.proto", "lapse/v1/objects.proto"]
    assert any(m.name == "Watch" and m.server_streaming for m in files[0].service[0].method)
    assert len(file.file_descriptor_response.file_descriptor_proto) == 2
    assert nothing.error_response.error_code == grpc.StatusCode.NOT_FOUND.value[0]
