"""The text of an event's id."""


def later_id(identity, distance):
    """Returns the id of the line that begins so many bytes later in the same file."""
    stream, _, position = identity.rpartition("-")
    return f"{stream}-{int(position, 16) + distance:x}"
