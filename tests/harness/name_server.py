"""A DNS server on loopback with A and SRV records (RFC 1035, RFC 2782)."""
import socket
import socketserver
import struct
import threading

A, SRV = 1, 33


def encoded(name):
    return b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0"


class NameServer(socketserver.UDPServer):
    def __init__(self, port=0, host="127.0.0.1"):
        super().__init__((host, port), None)
        self.silent = False
        self.address, self.records = f"{host}:{self.server_address[1]}", []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def add_address(self, name, address):
        self.records.append((encoded(name) + struct.pack("!HH", A, 1), socket.inet_aton(address)))

    def add_service(self, name, target, port):
        self.records.append((encoded(name) + struct.pack("!HH", SRV, 1), struct.pack("!HHH", 0, 0, port) + encoded(target)))

    def finish_request(self, request, client_address):
        if self.silent:
            return
        query = request[0]
        question = query[12:query.index(0, 12) + 5]
        answers = [head + struct.pack("!IH", 0, len(data)) + data for head, data in self.records if head == question]
        self.socket.sendto(query[:2] + struct.pack("!5H", 0x8580, 1, len(answers), 0, 0) + question + b"".join(answers),
                           client_address)
