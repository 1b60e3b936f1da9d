"""Each outgoing protocol against each kind of bad path, with default timers and without an operator.

A cell mostly waits, so all selected cells run side by side, each on a thread and in network namespaces of its own."""
import concurrent.futures
import contextlib
import itertools
import socket
import threading
import time

import pytest

from harness import namespaces, wire
from harness.bad_paths import FIRST, SECOND, SERVERS, Path, portal
from harness.forms import FULL, cases
from harness.net import Net
from harness.node import binary
from harness.seeds import seeded
from harness.waiting import wait_until

pytestmark = pytest.mark.skipif(not namespaces.available(), reason="needs root")

SMALL, LARGE = 20, 4000
STARTS = threading.Semaphore(2)


def wait_arrived(path):
    wait_until(lambda: not path.missing(), 120, lambda: f"missing {path.missing()}: {path.edge.status()['upstreams']}", step=1)


def start_working(path):
    path.start()
    path.write(SMALL)
    wait_arrived(path)


def write_into_the_void(path):
    lines = path.write(SMALL, LARGE)
    if path.protocol == "syslog":
        path.may_lose.update(lines)


def small_mtu(path, size=1400):
    path.limit_packets(size)
    start_working(path)
    path.write(LARGE, SMALL)
    if path.protocol != "syslog":  # it has no bytes that a server ignores
        checked = path.check()
        assert checked.returncode == 1 and "large ones do not" in checked.stdout, checked


def least_mtu(path):
    """The handshake of TLS does not pass either."""
    path.limit_packets(576)
    path.start()
    path.write(LARGE, SMALL)


def mtu_shrinks_under_an_old_connection(path):
    start_working(path)
    path.write(LARGE)
    wait_arrived(path)
    time.sleep(65)
    path.limit_packets(1400)
    path.write(LARGE, SMALL)


def dead_first_address(path, serve):
    # Syslog has no answer. It only notices a server that hangs when the buffer of that server is full.
    dead = path.stranger(serve, buffer=1024)
    path.divert({FIRST: dead})
    path.resolve_to(FIRST, SECOND)
    path.write(SMALL, LARGE, LARGE)
    path.start()
    wait_arrived(path)
    assert dead.connections
    path.write(SMALL)


def first_address_closes(path):
    dead_first_address(path, socket.socket.close)


def first_address_hangs(path):
    dead_first_address(path, lambda _: None)


def first_broker_acknowledges_nothing(path):
    """It accepts the connection, and answers pings."""
    def serve(connection):
        answer = wire.connack() if connection.recv(4096)[8] < 5 else wire.packet(wire.CONNACK, 0, bytes(3))
        connection.sendall(answer)
        while connection.recv(1 << 16):
            connection.sendall(wire.pingresp())
    dead_first_address(path, serve)


def first_address_is_a_portal(path):
    dead_first_address(path, portal)


def captive_portal(path, seconds=0, serve=portal):
    path.divert({FIRST: path.stranger(serve)})
    path.start(HTTPS_PROXY="http://user:secret@proxy.test:3128")
    if path.protocol in ("http", "otlp"):  # also without events
        tested = path.selftest()
        assert tested.returncode == 1 and "portal" in tested.stdout, tested
    path.write(*[SMALL] * 10)
    # librdkafka names the broker and its state itself.
    expected = ["ignores HTTPS_PROXY"] + [f"{FIRST}:{path.server.port} failed at "] * (path.protocol != "kafka")
    wait_until(lambda: all(text in path.alarms() for text in expected), 90, path.alarms, step=1)
    assert "secret" not in path.alarms()  # once
    if path.protocol != "syslog":
        checked = path.check()
        assert checked.returncode == 1, checked
    tested = path.selftest()
    assert tested.returncode == 1, tested
    time.sleep(seconds)
    path.divert({})
    if path.protocol != "syslog":
        checked = path.check()
        assert checked.returncode == 0, checked


def long_captive_portal(path):
    captive_portal(path, 300)


def redirecting_portal(path):
    captive_portal(path, 60, lambda connection: portal(connection, b"302 Found\r\nLocation: http://portal.test/"))


def peer_vanishes(path):
    start_working(path)
    path.filter("drop")
    write_into_the_void(path)
    time.sleep(100)
    path.forget_connections("drop")


def peer_moves(path):
    start_working(path)
    path.filter(f"ip daddr {FIRST} drop")
    path.resolve_to(SECOND)
    write_into_the_void(path)


def nat_forgets(path):
    start_working(path)
    path.forget_connections("drop")
    write_into_the_void(path)


def reset_without_dns(path):
    start_working(path)
    path.names.silent = True
    path.forget_connections("reject with tcp reset")
    write_into_the_void(path)


PATHS = {one.__name__: one for one in (
    small_mtu, least_mtu, mtu_shrinks_under_an_old_connection, first_address_closes, first_address_hangs,
    first_address_is_a_portal, captive_portal, long_captive_portal, redirecting_portal, peer_vanishes, peer_moves,
    nat_forgets, reset_without_dns)}
CELLS = [*itertools.product(SERVERS, PATHS), ("mqtt", "first_broker_acknowledges_nothing")]
PATHS["first_broker_acknowledges_nothing"] = first_broker_acknowledges_nothing
# S3 waits 30 s for each batch, and librdkafka as long for each timeout.
SHORT = [*itertools.product(("link", "mqtt", "http", "syslog", "lsd"),
                            ("small_mtu", "first_address_closes", "reset_without_dns")),
         *itertools.product(("link_tls", "http"), ("captive_portal", "nat_forgets")), ("kafka", "first_address_closes")]


def run_cell(protocol, kind, folder):
    net = Net(binary(), folder, seeded(f"{protocol} {kind}"))
    with contextlib.ExitStack() as cleanup:
        with STARTS:
            path = Path(net, protocol, cleanup)
        try:
            PATHS[kind](path)
            # From here on, a path works.
            path.write(SMALL)
            begun = time.monotonic()
            wait_arrived(path)
            assert path.edge.total("dead_lettered") == path.edge.total("dropped") == 0  # once
            return time.monotonic() - begun
        except AssertionError as error:
            error.add_note(path.edge.log()[-2500:])
            raise


@pytest.fixture(scope="module")
def cells(request, tmp_path_factory):
    selected = [(item.callspec.params["protocol"], item.callspec.params["kind"]) for item in request.session.items
                if item.module is request.module]
    with concurrent.futures.ThreadPoolExecutor(len(selected)) as pool:
        yield {cell: pool.submit(run_cell, *cell, tmp_path_factory.mktemp("cell"))
               for cell in selected if FULL or cell in SHORT}


@pytest.mark.parametrize(("protocol", "kind"), cases(CELLS, SHORT))
def test_events_arrive_within_two_minutes_of_a_working_path(cells, protocol, kind):
    print(f"{protocol}, {kind}: the last events took {cells[protocol, kind].result():.0f} s")
