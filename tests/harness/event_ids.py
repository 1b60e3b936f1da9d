"""The text of an event's id."""
from harness.link import crc32c


def later_id(identity, distance, line):
    """Returns the id of a line that begins so many bytes later in the same file. It has a hash if the given id has one."""
    origin, stream, position, *has_hash = identity.split("-")
    return f"{origin}-{stream}-{int(position, 16) + distance:x}" + (f"-{crc32c(line.encode()):08x}" if has_hash else "")
