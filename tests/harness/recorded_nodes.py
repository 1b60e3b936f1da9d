"""The base of the backlogs in recorded_backlogs.py."""
from harness import previous
from harness.appending import append
from harness.node import files_below


class Backlog:
    """Nodes that one program leaves with data, and another one continues. fill() leaves the data and returns the facts that
    check() needs. The nodes of check() are new objects on the unpacked directories."""

    def __init__(self, net, servers, now, library):
        """`servers` is an ExitStack. `now` is the Unix time of the nodes. `library` is that of fixed_identity()."""
        self.net, self.servers, self.now, self.library = net, servers, now, library

    def fix_identity(self, path):
        """Makes a source file that the agent recognizes in an unpacked recording."""
        append(path, b"")
        self.servers.enter_context(previous.fixed_identity(self.library, path))

    def places(self):
        return [node.data for node in self.net.nodes]

    def has_stored(self, text):
        return any(text in bytes(path) or text in path.read_bytes() for place in self.places() for path, _ in files_below(place))
