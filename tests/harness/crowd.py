"""Many MQTT clients in one thread. Some of them publish with QoS 1 to all, and each client checks that it receives every
message once and in order."""
import asyncio
import resource

from harness import wire


WINDOW = 10  # unacknowledged messages of a publisher


class Member(asyncio.Protocol):
    def __init__(self, crowd, number):
        self.crowd, self.number = crowd, number
        self.buffer, self.ready = bytearray(), False
        self.received, self.wrong, self.closed = 0, [], False
        self.sent = self.acknowledged = 0
        self.next = number  # for publishers: the member that gets the next message

    def connection_made(self, transport):
        self.transport = transport
        transport.write(wire.connect(4, f"crowd-{self.number}"))
        transport.write(wire.subscribe(4, [(f"load/{self.number}", 1)]))

    def connection_lost(self, error):
        self.closed = True

    def data_received(self, data):
        self.buffer += data
        while packet := wire.take(4, self.buffer):
            if packet.type == "suback":
                self.ready = (packet.id, packet.reasons) == (1, [1])
            elif packet.type == "publish":
                self.on_publish(packet)
            elif packet.type == "puback":
                self.acknowledged += 1
                self.publish()

    def on_publish(self, packet):
        self.transport.write(wire.ack(wire.PUBACK, packet.id))
        number = int(packet.payload)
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
            self.transport.write(wire.publish(4, f"load/{to}", str(self.crowd.numbers[to]), 1, self.sent % 60000 + 1))
            self.crowd.numbers[to] += 1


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
