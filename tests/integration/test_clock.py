"""A clock that begins in 1970 and jumps by more than 55 years when a time server answers, and one that is set back: no
session expires, and every event arrives once."""
import glob
import struct

import packets
import pytest
import readers
import writers
from waiting import wait_until

LIBRARY = glob.glob("/usr/lib/*/faketime/libfaketime.so.1")
pytestmark = pytest.mark.skipif(not LIBRARY, reason="libfaketime is not installed")


@pytest.fixture
def clock(tmp_path):
    """Sets the time that nodes see with the environment `clock.environment`."""
    class Clock:
        path = tmp_path / "time"
        environment = {"LD_PRELOAD": LIBRARY[0] if LIBRARY else "", "FAKETIME_TIMESTAMP_FILE": str(path),
                       "FAKETIME_NO_CACHE": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}

        def set(self, text):
            self.path.write_text(text)
    return Clock()


def publish(node, number):
    client = packets.Mqtt(node.mqtt_port, f"publisher-{number}", clean=True)
    client.send(packets.PUBLISH, 2, packets.text("t") + struct.pack(">H", 1) + b"%d" % number)
    client.expect(packets.PUBACK, 1)
    client.socket.close()


def test_sessions_and_events_survive_a_jump_of_the_clock(net, clock):
    clock.set("@1970-01-01 00:05:00")
    far = net.receiver("far", listener=True)
    edge = net.edge("edge", [far])
    for node in (far, edge):
        node.launch(**clock.environment).wait_ready()
    assert far.log().startswith("1970-01-01T"), far.log()
    session = packets.Mqtt(far.mqtt_port, "meter", clean=False)
    session.subscribe("t", 1)
    session.socket.close()
    total = 0
    for number, time in enumerate((None, "+0", "@2001-01-01 00:00:00", "+0")):
        if time:
            clock.set(time)
        publish(far, number)
        writers.append_lines(edge.source_dir / f"clicks/{number}.log", f"s{number}", 0, 100)
        total += 100
        wait_until(lambda total=total: far.total("delivered") == total, 20, far.status)
    far.stop()
    far.launch(**clock.environment).wait_ready()
    assert far.status()["mqtt"]["sessions"] == 1
    session = packets.Mqtt(far.mqtt_port, "meter", clean=False)
    received = [session.expect(packets.PUBLISH)[1][-1:] for _ in range(4)]
    assert received == [b"0", b"1", b"2", b"3"]
    readers.check_once([readers.lines(far.events_dir, "clicks")], {f"s{number}": 100 for number in range(4)})
    edge.balanced()
    assert not far.status()["alarms"] and not edge.status()["alarms"], (far.status()["alarms"], edge.status()["alarms"])
    net.stop()


@pytest.mark.parametrize("timezone, date", [("local", "2030-06-02"), ("utc", "2030-06-01")])
def test_the_date_of_a_chunk_follows_the_time_zone(net, clock, timezone, date):
    clock.set("@2030-06-02 03:00:00")  # local time, 12 hours before UTC has it
    far = net.receiver("far", timezone=timezone).launch(TZ="EAST-12", **clock.environment).wait_ready()
    edge = net.edge("edge", [far]).start()
    writers.append_lines(edge.source_dir / "clicks/1.log", "s", 0, 1)
    assert date in wait_until(lambda: readers.chunks(far.events_dir, "clicks"), 30)[0].name
