"""Metered links, priorities and refusals with real processes. tests/sim/mobile_link_test.cc has the cases that take hours."""
import zlib

import pytest

from harness import link, path_audit, readers, writers
from harness.pki import Pki
from harness.proxy import DelayProxy
from harness.recorded_site import publish, stored_numbers
from harness.waiting import wait_until

DELTA = 27


def test_a_metered_link_sends_alarms_first_and_loses_no_batch_in_a_crash(net):
    far = net.receiver()
    edge = net.edge("edge", [far], upstream={"metered": True}, listener=True, routes=[
        {"name": "alarms", "topics": ["alarms"], "to": ["next"], "priority": 1},
        {"name": "readings", "topics": ["readings"], "to": ["next"]}, {"name": "all", "to": ["next"]}])
    edge.host = "127.0.0.1"
    net.start()
    publish(edge, "readings", [0])
    assert stored_numbers(far, "readings", 1) == [0]
    publish(edge, "readings", range(1, 10))
    publish(edge, "alarms", [0])
    assert stored_numbers(far, "alarms", 1) == [0]
    assert len(readers.lines(far.events_dir, "readings")) == 1
    edge.kill(mid_flight=True)
    edge.start()
    assert stored_numbers(far, "readings", 10) == list(range(10))


def test_no_event_expires_while_it_waits_for_a_batch(net):
    far = net.receiver()
    edge = net.node("edge", listener=True, upstreams={"next": [far.link]}, routes=[
        {"name": "readings", "topics": ["readings"], "to": ["next"], "spool": {"expire_after": "20s"}}])
    edge.tables["upstream"][0]["metered"] = True
    edge.write_config()
    edge.host = "127.0.0.1"
    net.start()
    for number in range(3):
        publish(edge, "readings", [number])
        assert stored_numbers(far, "readings", number + 1) == list(range(number + 1))


def test_the_path_audit_sees_the_events_of_a_metered_link(net):
    far = net.receiver()
    edge = net.edge("edge", [far], upstream={"metered": True})
    net.start()
    path_audit.deliver(edge, 5000)
    path_audit.has_row([far], state="complete", taken=5000, arrived=5000)


def test_single_lines_are_compressed_against_each_other_by_default(net, rng):
    far = net.receiver()
    with DelayProxy(far.link_port) as proxy:
        edge = net.node("edge", agent={}, upstreams={"next": [proxy.address]}, routes=[{"name": "all", "to": ["next"]}])
        net.start()
        line = rng.randbytes(500).hex().encode()
        for count in range(1, 21):
            writers.append(edge.source_dir / "clicks/1.log", line + b"\n")
            wait_until(lambda count=count: edge.total("delivered") == count, 30)
        assert proxy.stats()["forward"] < 5 * len(line)
    assert readers.lines(far.events_dir, "clicks") == 20 * [line]


@pytest.mark.parametrize("fault", ["revoked", "wrong name"])
def test_a_refused_sender_pauses_its_handshakes_and_delivers_after_the_repair(net, fault):
    pki = Pki(net, "pki")
    far = net.node("far", receiver={}, tls=pki.issue("far"), routes=[{"name": "all", "to": ["files"]}])
    with DelayProxy(far.link_port) as proxy:
        edge = net.node("edge", agent={}, tls=pki.issue("edge"), upstreams={"next": [proxy.address]},
                        routes=[{"name": "all", "to": ["next"]}])
        if fault == "revoked":
            pki.run("revoke", str(pki.folder), "edge")
            node, table, key, value = far, far.tables["tls"], "crl", pki.folder / "ca.crl"
        else:
            node, table, key, value = edge, edge.tables["upstream"][0], "server_name", "other"
        table[key] = value
        node.write_config()
        writers.append_lines(edge.source_dir / "clicks/1.log", "s", 0, 10)
        far.start()
        edge.start()
        first_seen = {}

        def attempts_without_bytes():
            failures = edge.status()["upstreams"][0]["receivers"][0]["failures"]
            return failures - first_seen.setdefault(proxy.stats()["forward"], failures)
        wait_until(lambda: attempts_without_bytes() >= 4, 60, edge.log)
        assert far.total("in") == 0  # once
        del table[key]
        (pki.folder / "ca.crl").unlink(missing_ok=True)  # beside the CA, it needs no key
        node.write_config()
        node.restart()
        net.wait_drained(flush=False)
    readers.check_once([readers.lines(far.events_dir, "clicks")], {"s": 10})


def test_a_delta_frame_of_another_encoder_is_taken_unless_it_is_too_long(net):
    far = net.receiver().start()
    peer, history = link.Peer.resumed(far.link_port), b""
    for first, line, answer in ((0, b"one\n", link.ACK), (4, b"two\n", link.ACK), (8, 9000 * b"x" + b"\n", link.GOODBYE)):
        body = link.events("clicks", line, first, peer.node)[12:]
        deflate = zlib.compressobj(wbits=-13, zdict=history)
        peer.send(link.frame(DELTA, bytes([link.EVENTS]) + deflate.compress(body) + deflate.flush()))
        assert peer.wait_for(link.ACK, link.GOODBYE)[0] == answer
        history += body
    assert readers.lines(far.events_dir, "clicks") == [b"one", b"two"]
