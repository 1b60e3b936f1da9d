"""A sender of the link protocol with a certificate."""
import ssl

from harness import link


def connect(far, tls, node):
    """A peer with this certificate that has asked about stream 1."""
    context = ssl.create_default_context(cafile=str(tls["ca"]))
    context.load_cert_chain(tls["cert"], tls["key"])
    peer = link.Peer(far.link_port)
    peer.socket = context.wrap_socket(peer.socket, server_hostname="localhost")
    peer.node = node
    assert peer.greet(name=tls["cert"].stem)[0] == link.HELLO
    peer.resume(1)
    return peer
