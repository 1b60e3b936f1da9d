"""What the answer of an HTTP server proves, and who may read it (docs/outputs.md)."""
import pytest

from harness.api import Api, add_key
from harness.appending import alarms, append, wait_total
from harness.http_hook import Hook
from harness.waiting import wait_until


def edge_to(net, hook, format):
    return net.node("edge", agent={}, routes=[{"name": "all", "to": ["next"]}], api={"bind": f"127.0.0.1:{net.ports.take()}"},
                    upstreams={"next": {"protocol": "http", "format": format, "addresses": [hook.url()],
                                        "batch_interval": "10ms"}})


@pytest.mark.parametrize("format, page, success", [
    ("otlp", b"\n<!doctype html><title>Log in</title>", (200, b"\n\0")),
    ("otlp", b"It works", (200, b'{"partialSuccess":{}}')),
    ("loki", "<html>Übersicht</html>".encode(), (204, b""))])
def test_a_web_page_is_no_acknowledgement(net, format, page, success):
    repaired, stored = False, []

    def respond(request):
        if not repaired:
            return 200, page
        stored.append(request.body)
        return success
    hook = Hook(respond)
    edge = edge_to(net, hook, format).start()
    append(edge.source_dir / "a.log", "precious\n")
    wait_until(lambda: "check the address" in " ".join(alarms(edge).values()), 60, edge.status)
    repaired = True
    wait_total(edge, "delivered", 1)
    hook.stop()
    assert b"".join(stored).count(b"precious") == 1


def test_only_an_administrator_reads_the_body_of_a_refusal(net):
    hook = Hook(lambda request: (400, b"cannot parse " + request.body))
    edge = edge_to(net, hook, "lines").start()
    append(edge.source_dir / "a.log", "private\n")
    port = int(edge.tables["api"]["bind"].split(":")[1])
    for role, reason in {"viewer": "HTTP 400 Bad Request", "administrator": "HTTP 400 Bad Request: cannot parse private"}.items():
        api = Api(port, add_key(edge, role, role))
        letters = wait_until(lambda api=api: api.get("/api/v5/spool/dead-letters")["data"], 30)
        assert [letter["reason"] for letter in letters] == [reason]
    hook.stop()
