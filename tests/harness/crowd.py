"""Many MQTT clients in one thread. Some of them publish with QoS 1 to all, and each client checks that it receives every
message once and in order."""
import asyncio
import resource
import struct

from harness.transports import connect_packet, packet, take_packet, text

WINDOW = 10  # unacknowledged messages of a publisher


class Member(asyncio.Protocol):
    def __init__(self, crowd, number):
        self.crowd, self.number = crowd, number
        self.buffer, self.ready = b"", False
        self.received, self.wrong, self.closed = 0, [], False
        self.sent = self.acknowledged = 0
        self.next = number  # for publishers: the member that gets the next message

    def connection_made(self, transport):
        self.transport = transport
        transport.write(connect_packet(f"crowd-{self.number}"))
        transport.write(packet(0x82, struct.pack(">H", 1) + text(f"load/{self.number}") + b"\1"))

    def connection_lost(self, error):
        self.closed = True

    def data_received(self, data):
        self.buffer += data
        while taken := take_packet(self.buffer):
            first, body, self.buffer = taken
            if first == 0x90:
                self.ready = body == b"\0\1\1"
            elif first & 0xF0 == 0x30:
                self.on_publish(body)
            elif first == 0x40:
                self.acknowledged += 1
                self.publish()

    def on_publish(self, body):
        size = struct.unpack_from(">H", body)[0]
        self.transport.write(packet(0x40, body[2 + size:4 + size]))
        number = int(body[4 + size:])
        if number != self.received:
            self.wrong.append((self.received, number))
        self.received = number + 1

    def publish(self):
        """Sends to each PUBLISHERS-th member in turn, so that every member gets its messages from one publisher."""
        while not self.crowd.stopping and self.sent - self.acknowledged < WINDOW:
            to = self.next
            self.next = to + self.crowd.publishers
            if self.next >= len(self.crowd.members):
                self.next = self.number
            self.sent += 1
            body = text(f"load/{to}") + struct.pack(">H", self.sent % 60000 + 1) + str(self.crowd.numbers[to]).encode()
            self.crowd.numbers[to] += 1
            self.transport.write(packet(0x32, body))


class Crowd:
    def __init__(self, size, publishers):
        self.size, self.publishers, self.stopping = size, publishers, False
        self.members, self.numbers = [], [0] * size
        _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))

    async def connect(self, port):
        loop = asyncio.get_running_loop()
        for number in range(self.size):
            self.members.append((await loop.create_connection(lambda n=number: Member(self, n), "127.0.0.1", port))[1])
        while not all(member.ready for member in self.members):
            assert not self.gone()
            await asyncio.sleep(0.02)

    def start(self):
        for member in self.members[:self.publishers]:
            member.publish()

    async def stop(self):
        """Waits until every message was acknowledged and has arrived."""
        self.stopping = True
        while not self.gone() and (any(member.sent > member.acknowledged for member in self.members)
                                   or [member.received for member in self.members] != self.numbers):
            await asyncio.sleep(0.02)

    def gone(self):
        return [member.number for member in self.members if member.closed]

    def wrong(self):
        return [(member.number, member.wrong[:3]) for member in self.members if member.wrong]
