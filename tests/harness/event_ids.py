"""The text of an event's id."""
from harness.link import crc32c


def later_id(identity, distance, line):
    """Returns the id of a line that begins so many bytes later in the same file."""
    origin, stream, position, _ = identity.split("-")
    return f"{origin}-{stream}-{int(position, 16) + distance:x}-{crc32c(line.encode()):08x}"


def without_hash(identity):
    """Returns the form that ids had up to the data level 0.4.0."""
    return "-".join(identity.split("-")[:3])
