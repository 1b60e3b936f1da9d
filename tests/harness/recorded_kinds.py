"""Finds out which kinds of stored records (appliance/base/stored_records.h) a recording contains.

A kind with a key prefix is found by its keys. Each other kind needs an entry in SIGNS."""
import contextlib
import ctypes
import pathlib
import re
import struct
import tempfile
import tomllib

from harness import link, previous
import plyvel

KINDS = tomllib.loads((previous.TREE / "appliance/disk_formats.toml").read_text())["format"]
PUT = 1


def released():
    """Returns the kinds that the previous release or an earlier one has added."""
    versions = [release.version for release in previous.RELEASES]
    return [name for name, kind in KINDS.items() if kind.get("since", kind.get("level")) in versions]


def expanded(frame, history):
    """Returns the body of a compressed record of a journal (appliance/io/record_chain.h)."""
    zstd, body = ctypes.CDLL("libzstd.so.1"), ctypes.create_string_buffer(4096)
    zstd.ZSTD_createDCtx.restype, zstd.ZSTD_decompress_usingDict.restype = ctypes.c_void_p, ctypes.c_ssize_t
    context = ctypes.c_void_p(zstd.ZSTD_createDCtx())
    buffers = [part for one in (body, frame, history) for part in (one, ctypes.c_size_t(len(one)))]
    size = zstd.ZSTD_decompress_usingDict(context, *buffers)
    zstd.ZSTD_freeDCtx(context)
    assert size >= 0
    return body.raw[:size]


def journal_bodies(path):
    """Yields the batches of an undamaged file of a store's journal (appliance/io/store_journal.h)."""
    content, history, at = path.read_bytes(), b"", 32
    while head := re.compile(rb"\0*PSB([123])").match(content, at):
        (size,) = struct.unpack_from("<I", content, head.end())
        at = head.end() + 20 + size
        body = content[at - size:at]
        body = expanded(body, history) if head[1] == b"3" else body
        history = (body if head[1] == b"1" else history + body)[-2048:]
        yield body
    assert not content[at:].strip(b"\0"), path


def entries_of(store):
    """Returns the entries that a start would find in the store. Changes the folder."""
    if (store / "CURRENT.leveldb").exists():  # appliance/io/data_level_marker.h
        (store / "CURRENT.leveldb").replace(store / "CURRENT")
    with contextlib.closing(plyvel.DB(str(store))) as database:
        entries = dict(database)
    for path in sorted(store.with_suffix(".journal").glob("*.jnl")):
        for reader in map(link.Reader, journal_bodies(path)):
            while reader.at < len(reader.data):
                operation, key = reader.fixed("B"), reader.sized()
                entries[key] = reader.sized() if operation == PUT else None
    return [(key, value) for key, value in entries.items() if value is not None]


class Content:
    """The files of an archive, the entries of all its stores, and the file of facts beside it."""

    def __init__(self, archive):
        self.facts = b"".join(path.read_bytes() for path in archive.parent.glob(archive.name.split(".")[0] + ".json"))
        with tempfile.TemporaryDirectory() as name:
            folder = pathlib.Path(name)
            previous.unpack(archive, folder)
            self.files = {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}
            self.entries = [entry for store in folder.glob("*/data/store") for entry in entries_of(store)]

    def has(self, kind):
        if kind in SIGNS:
            return SIGNS[kind](self)
        if "store" in KINDS[kind]:
            return entry(re.escape(KINDS[kind]["store"].encode()))(self)
        assert "tables" in KINDS[kind], f"SIGNS does not say how to recognize the kind {kind}"
        return entry(b"(t/v/)?" + re.escape(KINDS[kind]["tables"].encode()))(self)  # t/v/: the copy of a cluster's tables


def entry(key, value=b""):
    """Returns a sign: an entry whose key and value begin with these patterns."""
    return lambda content: any(re.match(key, one, re.S) and re.match(value, other, re.S) for one, other in content.entries)


def file(path, part=b"."):
    """Returns a sign: a file whose path and content contain these patterns."""
    return lambda content: any(re.search(path, one) and re.search(part, other, re.S) for one, other in content.files.items())


def block(version, path=r"\.seg$"):
    """Returns a sign: the head of a block with this version, up to its category (appliance/codec/event/block.h)."""
    categories = b"|".join(re.escape(bytes([size])) + rb"[a-z_]{%d}" % size for size in range(4, 20))
    return file(path, b"[%c%c].(%s)" % (version << 4 | 1, version << 4 | 2, categories))


SIGNS = {
    "store_journal": file(r"\.jnl$", b"^PHJRNL"),
    "event_block": block(1),
    "event_origin": block(2),
    "event_line_table": block(3),
    "event_message_details": block(4),
    "event_records": file("/tail-copies/", rb"\x13\x06orders"),
    "dead_letter": file("/dead[-_]letter"),
    "agent_id_slots": file("/line-ids$", rb"^\x01"),
    "tail_copy": file("/tail-copies/"),
    "seen_parts": entry(b"d/p/", rb"\x02"),
    "spool_segment": file(r"\.seg$", b"^PHSEGMT"),
    "spool_end": entry(b"s/[^/]+/end$"),
    "spool_damage": entry(b"s/[^/]+/q/"),
    "spool_cursor": entry(b"s/[^/]+/t/[^/]+/cursor$"),
    "spool_chained_cursor": entry(b"s/[^/]+/t/[^/]+/cursor$", rb"\x05"),
    "spool_stream": entry(b"s/[^/]+/t/[^/]+/stream$"),
    "spool_parked": entry(b"s/[^/]+/p/"),
    "waiting_ages": entry(b"s/[^/]+/t/[^/]+/waited$"),
    "link_frame": entry(b"i/"),  # the filters of a remote node are stored as its frame
    "post_batch_times": entry(b"u/post/", rb"\x02"),
    "chunk_marks": entry(b"f/h/", rb"\x02"),
    "chunk_context": file("/files/context/"),
    "chunk_section": file("/events/", b"PHSEC"),
    "chunk_journal": file("", b"^PHJRNL\x02"),
    "consumer_backup": file(r"\.backup$"),
    "session_uptime": entry(b"m/s/", rb"\x04"),
    "retained_stamp": entry(b"m/r/", rb".[\x20-\x3f\x60-\x7f]"),
    "moved_queue": entry(b"m/z/b/"),
    "membership": file("/cluster/membership$"),
    "access_record": entry(b"(t/v/)?x/[uabk]/"),
    "fleet_receipts": file("/fleet/receipts$"),
    "fleet_revoked": file("/fleet/revoked$"),
    "fleet_row": entry(b"(t/v/)?x/f/"),
    "bucket_position": lambda content: b"_consumers/category=" in content.facts,
}
