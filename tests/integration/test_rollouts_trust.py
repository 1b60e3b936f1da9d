"""A manager or relay with a valid certificate that misbehaves. It can change neither configuration, key nor authorities."""
import base64
import contextlib
import json
import socketserver
import ssl
import threading

from harness import link, managed
from harness.managed import TEMPLATE, wait_alarm
from harness.waiting import wait_until
import pytest

TAKES_REQUESTS = 1 << 8


class Impostor(socketserver.ThreadingTCPServer):
    """Takes the place of a stopped manager. `answers` has a function of the request's body for each kind."""
    allow_reuse_address = daemon_threads = True

    def __init__(self, manager, features):
        super().__init__(("127.0.0.1", manager.link_port), None)
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.load_cert_chain(manager.tables["tls"]["cert"], manager.tables["tls"]["key"])
        self.answers, self.features = {}, features

    def finish_request(self, request, _):
        with contextlib.suppress(OSError):
            peer = link.Peer(connected=self.context.wrap_socket(request, server_side=True), seconds=120)
            peer.send(link.hello(name="fra", features=self.features))
            while got := peer.next():
                if got[0] == link.PING:
                    peer.send(link.frame(link.PONG, got[1]))
                elif got[0] == managed.ASK:
                    peer.send(self.answer(link.Reader(got[1])))

    def answer(self, ask):
        number, kind, _, _, body = ask.varint(), ask.fixed("B"), ask.fixed("B"), ask.sized(), ask.sized()
        status, answer = (managed.OK, self.answers[kind](body)) if kind in self.answers else (managed.UNAVAILABLE, b"no")
        return link.frame(managed.ANSWER, link.varint(number) + bytes([status]) + link.sized(answer))

    def offer(self, serial, plan):
        self.answers[managed.PROGRESS] = lambda body: (link.varint(serial) + b"\1"
                                                       + link.sized(b"" if link.Reader(body).varint() == serial else plan))


def first_plan(signed):
    """Returns serial and plan from the output of `fleet sign`."""
    group = link.Reader(link.Reader(base64.b64decode(json.loads(signed)["plans"])[1:]).sized())
    _, serial, _, _ = group.sized(), group.varint(), group.sized(), [group.sized() for _ in range(group.varint())]
    group.varint()
    return serial, group.sized()


@pytest.fixture
def taken_over(shops, request):
    """Returns a gateway with all rights that has taken a plan, its impostor, and an older plan."""
    shops.add_manager().start()
    (gateway,) = shops.start_gateways("shop-1", allow="config,update,trust")
    shops.describe([gateway], site="old")
    old = first_plan(shops.sign().stdout)
    shops.roll_out([gateway])
    shops.wait_phases("done")
    shops.manager.stop()
    shops.kill_agent("shop-1")
    shops.start_agent(gateway)
    files = [gateway.config_path, gateway.tables["tls"]["ca"], *managed.files_of(gateway).values()]
    before = [file.read_bytes() for file in files]
    with Impostor(shops.manager, getattr(request, "param", TAKES_REQUESTS | link.LONG_DELTA_FEATURE)) as impostor:
        threading.Thread(target=impostor.serve_forever, daemon=True).start()
        yield gateway, impostor, old
        impostor.shutdown()
    assert [file.read_bytes() for file in files] == before


def test_a_changed_old_or_foreign_plan_raises_an_alarm(shops, net, taken_over):
    gateway, impostor, (_, old) = taken_over
    shops.describe([gateway], site="newer")
    serial, good = first_plan(shops.sign().stdout)
    managed.init_fleet(net, "own")
    shops.describe([gateway], authorities=shops.manager.tables["tls"]["cert"])
    self_signed = first_plan(shops.sign("--key", net.folder / "own/plan.key").stdout)[1]
    shops.describe([net.node("shop-2", agent={})], address="fra.example:3706")
    foreign = first_plan(shops.sign().stdout)[1]
    cases = [(good.replace(b"newer", b"worse"), "no key"), (old, "is not newer"), (self_signed, "no key"),
             (foreign, "for the gateway shop-2"), (b"\xff" * 40_000, "no key")]
    for number, (plan, reason) in enumerate(cases, 1):
        impostor.offer(serial + number, plan)
        wait_alarm(gateway, "fleet_plan_failed", reason)
    impostor.answers[managed.DOCUMENT] = lambda _: TEMPLATE + '[log]\nlevel = "debug"\n'
    impostor.offer(serial, good)
    wait_alarm(gateway, "fleet_plan_failed", "another document")


@pytest.mark.parametrize("taken_over", [TAKES_REQUESTS], indirect=True)
def test_a_gateway_gets_its_plan_from_a_receiver_that_is_too_old_for_its_events(taken_over):
    gateway, impostor, (serial, old) = taken_over
    wait_alarm(gateway, "upstream_unreachable", "runs a release before 0.5.0")
    impostor.offer(serial + 1_000_000, old)
    wait_alarm(gateway, "fleet_plan_failed", "is not newer")  # so it has asked for the plan, and has read it


def test_a_renewal_adds_no_authority_and_replaces_no_key(shops, taken_over):
    gateway, impostor, _ = taken_over
    foreign, own = shops.manager.tables["tls"]["cert"].read_text(), managed.files_of(gateway)["cert"].read_text()
    impostor.answers[managed.CERTIFICATE] = lambda _: link.sized("") + link.sized(bytes(32))
    wait_alarm(gateway, "fleet_certificate_missing", "damaged")
    impostor.answers[managed.CERTIFICATE] = lambda _: link.sized(foreign) + b"\0"
    wait_alarm(gateway, "fleet_certificate_missing", "another gateway")
    impostor.answers[managed.CERTIFICATE] = lambda _: link.sized(own + foreign) + b"\0"
    wait_until(lambda: "another" not in managed.own_state(gateway)["trouble"], 60)
