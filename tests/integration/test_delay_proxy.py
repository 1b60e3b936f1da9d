"""tools/delay_proxy, on which the tests of slow ways rely."""
import socket

import pytest
from harness.proxy import DelayProxy
from harness.waiting import patience


@pytest.mark.parametrize("busy", [0, 1])
def test_a_busy_connection_starves_no_other(busy):
    with socket.create_server(("127.0.0.1", 0)) as server, DelayProxy(server.getsockname()[1], rate=5000, queue=1024) as way:
        server.settimeout(patience(10))
        ends = [(socket.create_connection(("127.0.0.1", way.port), patience(60)), server.accept()[0]) for _ in range(2)]
        (_, bulk), (reader, writer) = ends[busy], ends[1 - busy]
        bulk.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 200_000)
        bulk.sendall(bytes(100_000))  # takes 20 s
        for _ in range(3):
            writer.sendall(b"x")
            assert reader.recv(1) == b"x"
        assert way.stats()["backward"] < 50_000
        for near, far in ends:
            near.close()
            far.close()
