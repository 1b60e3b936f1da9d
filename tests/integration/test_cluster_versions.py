"""The previous build and this one in one cluster (appliance/service/cluster/docs/versions.md)."""
import contextlib
import itertools
import os
import shutil
import struct
import tarfile

import previous
import readers
from cluster import LOSSLESS
from devices import connect
from previous import RECORDINGS
from waiting import wait_until

FRAME_HEAD = 12


def numbers_of(client, count):
    return [int(client.expect("publish").payload) for _ in range(count)]


def check_recorded_state(node, queued):
    client = connect(node, "durable")
    assert client.connack.present
    assert numbers_of(client, queued) == list(range(queued))
    client.subscribe("retained")
    client.expect("publish", payload=b"7")
    assert node.status()["mqtt"]["damaged_records"] == 0


def test_the_stores_of_the_previous_build_are_delivered(net, make_cluster):
    far = net.receiver().start()
    cluster = make_cluster("ab", **LOSSLESS, **previous.event_tables(far.link))
    with tarfile.open(RECORDINGS / "stores.tar.gz") as archive:
        archive.extractall(net.folder)
    a, b = cluster.start()
    cluster.wait_drained()
    check_recorded_state(b, 10)
    connect(a, "ann", durable=False, user="ann", password="recorded")
    connect(a, "ann", durable=False, user="ann", password="wrong", reason=0x86)
    wait_until(lambda: len(readers.lines_so_far(far.events_dir, "events")) >= 10, 60)
    assert [int(line) for line in readers.lines(far.events_dir, "events")] == list(range(10))


def replay(a, b):
    """Sends the recording as node a. Returns when node b closes the connections, because the heartbeats have ended."""
    rest = {}
    with contextlib.ExitStack() as connections, contextlib.suppress(OSError):
        for channel in previous.CHANNELS:
            frames = (RECORDINGS / f"{channel}.bin").read_bytes()
            hello = FRAME_HEAD + struct.unpack_from("<I", frames)[0]
            connection = connections.enter_context(previous.dial_as(a, b, channel))
            connection.sendall(frames[:hello])
            connection.recv(1)  # of the answer
            rest[connection] = frames[hello:]
        for connection, frames in rest.items():
            connection.sendall(frames)
        wait_until(lambda: not connection.recv(65536), 60)


def test_the_frames_of_the_previous_build_are_understood(make_cluster, device):
    a, b = make_cluster("ab")
    for _ in range(5):  # on a busy machine, node b can close the connections before the frames arrive
        b.end()
        shutil.rmtree(b.data)
        subscriber = device(b.start(60), "memory-b", ["live"], durable=False)
        replay(a, b)
        subscriber.stop()
        if len(subscriber.received) >= 5 and b.peer(a)["routes"] == 1:
            break
    assert subscriber.numbers("live") == list(range(5))
    assert b.peer(a)["routes"] == 1 and "wrong digest" not in b.log()
    check_recorded_state(b, 5)


def test_a_rolling_upgrade_and_rollback_lose_no_message(make_cluster, device, program, full):
    """The short form has no previous program unless PH_PREVIOUS names it, and is then a rolling restart."""
    old = previous.program() if full or os.environ.get("PH_PREVIOUS") else program
    if full:
        assert (RECORDINGS / "commit").read_text().strip() == previous.commit(), "renew the recordings with previous.py"
    cluster = make_cluster("abc", **LOSSLESS)
    for node in cluster:
        node.program = old
    nodes = cluster.start().nodes
    subscribers = [device(node, f"subscriber-{node.name}", ["from/+"]) for node in nodes]
    mover = device(nodes[0], "mover", ["from/+"])
    publishers = [device(node, f"from/{node.name}") for node in nodes]
    cluster.wait_agreed(routes=4)
    sent, burst = 0, 500 if full else 20

    def send():
        nonlocal sent
        for publisher in publishers:
            publisher.publish(publisher.name, range(sent, sent + burst), 1)
        sent += burst

    for version, (index, node) in itertools.product([program] if old == program else [old, program, old], enumerate(nodes)):
        send()
        node.stop()
        send()
        node.program = version
        cluster.start()
        for to in (node, nodes[(index + 1) % 3]):  # the session moves between the versions in both directions
            send()
            mover.move(to)
            mover.wait_idle()
    for publisher in publishers:
        assert len(publisher.wait_idle().acknowledged) == sent
    expected = {message for publisher in publishers for message in publisher.acknowledged}
    for subscriber in (*subscribers, mover):
        subscriber.wait(lambda: set(subscriber.received) == expected)
        assert all(connection.present for connection in subscriber.connections[1:])
    cluster.wait_agreed(routes=4).wait_drained()
    assert [node.status()["mqtt"]["damaged_records"] for node in nodes] == [0, 0, 0]
