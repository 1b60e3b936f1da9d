"""A client of TLS 1.3 (RFC 8446) for handshakes that no library would send. It verifies nothing and has no secret."""
import ctypes
import hashlib
import hmac
import struct

from harness import wire
from harness.transports import read

HANDSHAKE, DATA, FINISHED, CERTIFICATE_REQUEST = 22, 23, 20, 13


def expand(secret, label, context=b"", size=32):
    info = struct.pack(">HB", size, 6 + len(label)) + b"tls13 " + label + bytes([len(context)]) + context
    return hmac.digest(secret, info + b"\1", "sha256")[:size]


def derive(secret, label, transcript=b""):
    return expand(secret, label, hashlib.sha256(transcript).digest())


def message(kind, body):
    return bytes([kind]) + len(body).to_bytes(3, "big") + body


def extension(kind, body):
    return struct.pack(">H", kind) + wire.text(body)


def read_record(of):
    """Returns the body of the next record that is no ChangeCipherSpec."""
    kind, size = struct.unpack(">BxxH", read(of, 5))
    body = read(of, size)
    return read_record(of) if kind == 20 else body


def send_tls12_hello(of, session_id=b"", more_extensions=b""):
    """Sends a ClientHello of TLS 1.2 for ECDHE-ECDSA-AES128-GCM-SHA256 and P-256."""
    extensions = extension(10, wire.text(b"\0\x17")) + extension(13, wire.text(b"\4\3")) + extension(23, b"") + more_extensions
    hello = b"\3\3" + bytes(32) + bytes([len(session_id)]) + session_id + wire.text(b"\xc0\x2b") + b"\1\0" + wire.text(extensions)
    of.sendall(b"\x16\3\3" + wire.text(message(1, hello)))


class Keys:
    """One direction of TLS_AES_128_GCM_SHA256."""

    def __init__(self, secret):
        self.secret, self.sequence = secret, 0

    def encrypt(self, head, data):
        crypto = ctypes.CDLL("libcrypto.so.3")
        crypto.EVP_CIPHER_CTX_new.restype = crypto.EVP_aes_128_gcm.restype = ctypes.c_void_p
        context, size = ctypes.c_void_p(crypto.EVP_CIPHER_CTX_new()), ctypes.byref(ctypes.c_int())
        nonce = (int.from_bytes(expand(self.secret, b"iv", size=12), "big") ^ self.sequence).to_bytes(12, "big")
        self.sequence += 1
        out, tag = ctypes.create_string_buffer(len(data)), ctypes.create_string_buffer(16)
        crypto.EVP_EncryptInit(context, ctypes.c_void_p(crypto.EVP_aes_128_gcm()), expand(self.secret, b"key", size=16), nonce)
        crypto.EVP_EncryptUpdate(context, None, size, head, len(head))
        crypto.EVP_EncryptUpdate(context, out, size, data, len(data))
        crypto.EVP_EncryptFinal(context, tag, size)
        crypto.EVP_CIPHER_CTX_ctrl(context, 0x10, 16, tag)  # EVP_CTRL_AEAD_GET_TAG
        crypto.EVP_CIPHER_CTX_free(context)
        return out.raw + tag.raw

    def send(self, of, kind, content):
        head = struct.pack(">BHH", DATA, 0x0303, len(content) + 17)
        of.sendall(head + self.encrypt(head, content + bytes([kind])))

    def receive(self, of):
        return self.encrypt(b"", read_record(of))[:-32].rstrip(b"\0")[:-1]  # a second encryption decrypts


def exchange(of, more_extensions, request):
    """Completes a full handshake without a client certificate. Returns the record that follows `request`."""
    base_point = b"\x09" + bytes(31)  # as the key share, it makes the server's public key the shared secret
    extensions = (extension(43, b"\2\3\4") + extension(10, wire.text(b"\0\x1d")) + extension(13, wire.text(b"\4\3")) +
                  extension(51, wire.text(b"\0\x1d" + wire.text(base_point))) + more_extensions)
    transcript = message(1, b"\3\3" + bytes(33) + wire.text(b"\x13\1") + b"\1\0" + wire.text(extensions))
    of.sendall(b"\x16\3\3" + wire.text(transcript))
    last = read_record(of)
    transcript += last
    shared = last.partition(b"\0\x33\0\x24\0\x1d\0\x20")[2][:32]
    secret = hmac.digest(derive(hmac.digest(b"", bytes(32), "sha256"), b"derived"), shared, "sha256")
    client, server = (Keys(derive(secret, side + b" hs traffic", transcript)) for side in (b"c", b"s"))
    certificate = b""
    while last[0] != FINISHED:
        last = server.receive(of)
        transcript += last
        if last[0] == CERTIFICATE_REQUEST:
            certificate = message(11, bytes(4))
    proof = hmac.digest(expand(client.secret, b"finished"), hashlib.sha256(transcript + certificate).digest(), "sha256")
    client.send(of, HANDSHAKE, certificate + message(FINISHED, proof))
    master = hmac.digest(derive(secret, b"derived"), bytes(32), "sha256")
    Keys(derive(master, b"c ap traffic", transcript)).send(of, DATA, request)
    return Keys(derive(master, b"s ap traffic", transcript)).receive(of)
