"""IPv6 addresses that name their interface, on a cable between two interfaces of a network namespace."""
import http.server
import socket
import threading

import pytest

from harness import namespaces
from harness.appending import append, wait_lines
from harness.pki import Pki
from harness.waiting import wait_until


@pytest.fixture(autouse=True)
def cable():
    """fe80::1 is at the interface `far`, and only the interface `near` leads to it."""
    if not namespaces.available():
        pytest.skip("needs root, for network namespaces")
    with namespaces.entered(None):
        namespaces.ip("link add near type veth peer name far", "link set near addrgenmode none", "link set far addrgenmode none",
                      "address add fe80::1/64 dev far nodad", "address add fe80::2/64 dev near nodad",
                      "link set near up", "link set far up")
        yield


@pytest.mark.parametrize("tls", [False, True])
def test_a_link_carries_events(net, tls):
    pki = Pki(net, "pki")
    tables = {name: {"tls": pki.issue(name, "--ip", "fe80::1")} if tls else {} for name in ("far", "edge")}
    keys = {"tls": True} if tls else {"insecure_plain": True}
    far = net.node("far", receiver={"link": "[fe80::1%far]:3706", **keys}, routes=[{"name": "all", "to": ["files"]}],
                   **tables["far"])
    edge = net.edge("edge", [], upstream={"addresses": ["[fe80::1%near]:3706"], **keys}, **tables["edge"])
    net.start()
    append(edge.source_dir / "a.log", "one\n")
    assert wait_lines(far, "a", 1) == ["one"]


@pytest.mark.parametrize("zone", ["%near", "%25near"])
def test_an_http_server_does_not_see_the_interface_of_a_url(net, zone):
    requests = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            requests.append((self.headers["Host"], self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(204)
            self.end_headers()

    class Server(http.server.ThreadingHTTPServer):
        address_family = socket.AF_INET6

    with Server(("fe80::1", 8080, 0, socket.if_nametoindex("far")), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.1], daemon=True).start()
        try:
            upstream = {"protocol": "http", "addresses": [f"http://[fe80::1{zone}]:8080/"], "insecure_plain": True}
            edge = net.edge("edge", [], upstream=upstream).start()
            append(edge.source_dir / "a.log", "the event\n")
            wait_until(lambda: any(b"the event" in body for _, body in requests), 30, edge.log)
        finally:
            server.shutdown()
    assert {host for host, _ in requests} == {"[fe80::1]:8080"}
