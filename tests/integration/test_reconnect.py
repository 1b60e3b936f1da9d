"""Disconnected nodes are back soon, and many reconnect one after the other."""
import json
import os
import resource
import selectors
import socket
import time

from harness import link, readers, writers
from harness.waiting import check_deadline, patience, wait_until
import pytest

AGENTS = 2000
CONNECTS_MAX = 200  # in any second


@pytest.mark.parametrize("down", [1.2, 8])
def test_l4_a_receiver_is_used_again_within_two_seconds_of_its_return(net, down):
    far = net.receiver("far")
    edge = net.edge("edge", [far])
    net.start()
    writers.append_lines(edge.source_dir / "clicks/1.log", "s", 0, 10)
    net.wait_drained(flush=False)
    far.kill()
    writers.append_lines(edge.source_dir / "clicks/1.log", "s", 10, 10)
    time.sleep(down)  # the outage itself
    far.start()
    back = time.monotonic()
    wait_until(lambda: edge.total("delivered") == 20, 10)
    took = time.monotonic() - back
    print(f"after {down} s away used again within {took:.2f} s")
    check_deadline(back, 2)
    net.stop()
    readers.check_once([readers.lines(far.events_dir, "clicks")], {"s": 20})


def test_l2_two_thousand_agents_at_once(net):
    """All connect in the same moment, as after a restart; the time at which the receiver accepts them counts."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard < AGENTS + 200:
        pytest.skip("needs more descriptors")
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, AGENTS + 200), hard))
    far = net.receiver("far")
    far.start()
    begun = time.monotonic()
    waiting = selectors.DefaultSelector()
    for _ in range(AGENTS):
        agent = socket.create_connection(("127.0.0.1", far.link_port), 30)
        agent.sendall(link.hello(os.urandom(16)))
        agent.setblocking(False)
        waiting.register(agent, selectors.EVENT_READ)
    answered = []
    while len(answered) < AGENTS:
        assert time.monotonic() - begun < patience(60), f"{len(answered)} are back after a minute"
        for key, _ in waiting.select(1):
            assert key.fileobj.recv(4096)[5] == link.HELLO
            answered.append(time.monotonic())
            waiting.unregister(key.fileobj)
            key.fileobj.close()
    # A busy machine delays the moment at which this test sees an answer, so answers may pile up here. None is seen before
    # it was sent: after t seconds there are at most as many as the receiver may have accepted by then.
    print(f"all are back after {answered[-1] - begun:.1f} s")
    early = [(n, at - begun) for n, at in enumerate(answered, 1) if n > CONNECTS_MAX * (at - begun + 1)]
    assert not early, f"{early[0][0]} connects after {early[0][1]:.2f} s"
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    net.stop()


def test_an_upstream_is_unreachable_only_after_an_attempt_failed(net):
    far = net.receiver("far")
    edge = net.edge("edge", [far])
    far.start()
    for _ in range(3):
        edge.start()
        edge.wait_log("upstream_connected")
        wait_until(lambda: edge.status()["upstreams"][0]["receivers"][0]["state"] == "ready", 10, edge.status)
        assert not edge.status()["alarms"] and "alarm_raised" not in edge.log()  # once
        edge.stop()
    far.stop()
    edge.start()
    edge.wait_log("alarm_raised code=upstream_unreachable about=\"upstream next\"")
    far.start()
    edge.wait_log("alarm_cleared code=upstream_unreachable")
    listed = edge.command("alarms", "list", "--history", "--json", "-c", str(edge.config_path))  # once
    assert listed.returncode == 0, listed.stderr
    alarm = next(one for one in json.loads(listed.stdout)["data"] if one["code"] == "upstream_unreachable")
    assert alarm["severity"] == "error" and alarm["until_at"]
    assert f"no receiver reachable ({far.link}: " in alarm["text"]
    net.stop()
