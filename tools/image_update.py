#!/usr/bin/env python3
"""Writes a signed update file for `posthouse image update` from the parts of an image build.

The format is documented in appliance/host/update/update_file.h. Without --root-hash, the hash is read from the kernel
command line in the UKI. Keys are EC keys on P-256:

    openssl ecparam -name prime256v1 -genkey -noout -out update.key
    openssl ec -in update.key -pubout -out update.pub        (into update-keys/ of the image)
"""
import argparse
import base64
import hashlib
import json
import os
import re
import struct
import subprocess
import sys
import tempfile
import tomllib
import zlib

FORMAT = 1
CHUNK = 1024 * 1024
BLOCK = 4096
MANIFEST_MAX = 1024 * 1024


def chunks_of(path):
    """Yields the file in chunks; a chunk of zeros is None."""
    zeros = bytes(CHUNK)
    with open(path, "rb") as file:
        while chunk := file.read(CHUNK):
            yield None if chunk == zeros[: len(chunk)] else chunk


def index_of(path: str) -> str:
    """Returns the sums by which a machine finds the blocks that it has already."""
    blocks = (chunk[end - BLOCK:end] for chunk in filter(None, chunks_of(path)) for end in range(BLOCK, len(chunk) + 1, BLOCK))
    return base64.b64encode(b"".join(zlib.crc32(block).to_bytes(4, "big") + hashlib.sha256(block).digest()[:4]
                                     for block in blocks)).decode()


def describe(path):
    digests = ["" if chunk is None else hashlib.sha256(chunk).hexdigest() for chunk in chunks_of(path)]
    return {"bytes": os.path.getsize(path), "chunk_bytes": CHUNK, "chunks": digests, "blocks": index_of(path)}


def der_integers(der):
    """Returns the two integers of an ECDSA signature (SEQUENCE of two INTEGER, all shorter than 128 bytes)."""
    if der[0] != 0x30 or der[1] != len(der) - 2 or der[2] != 0x02:
        sys.exit("the key is not an EC key on P-256")
    first = der[4 : 4 + der[3]]
    rest = der[4 + der[3] :]
    return int.from_bytes(first, "big"), int.from_bytes(rest[2 : 2 + rest[1]], "big")


def sign(message, key):
    """Signs with openssl, so that the key may also be in a hardware token."""
    with tempfile.NamedTemporaryFile() as file:
        file.write(message)
        file.flush()
        der = subprocess.run(["openssl", "dgst", "-sha256", "-sign", key, file.name], check=True, capture_output=True).stdout
    r, s = der_integers(der)
    return r.to_bytes(32, "big") + s.to_bytes(32, "big")


def root_hash_of(uki):
    with open(uki, "rb") as file:
        found = re.search(rb"\broothash=([0-9a-f]{64})\b", file.read())
    if not found:
        sys.exit(f"{uki} has no roothash= on its kernel command line; use --root-hash")
    return found[1].decode()


def readable_from(root):
    """Returns the oldest version that reads the disk formats which this tree writes."""
    with open(os.path.join(root, "appliance/disk_formats.toml"), "rb") as file:
        return tomllib.load(file)["readable_from"]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("output")
    parser.add_argument("--version", required=True)
    parser.add_argument("--arch", required=True, choices=["x86-64", "arm64"])
    parser.add_argument("--root", required=True, help="image of the root partition")
    parser.add_argument("--verity", required=True, help="image of its dm-verity partition")
    parser.add_argument("--uki", required=True, help="unified kernel image")
    parser.add_argument("--key", required=True, help="private key, PEM")
    parser.add_argument("--root-hash")
    parser.add_argument("--readable-from", help="oldest version that reads this version's disk formats")
    args = parser.parse_args()
    tree = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
    parts = {"root": args.root, "verity": args.verity, "uki": args.uki}
    manifest = {
        "product": "posthouse",
        "version": args.version,
        "architecture": args.arch,
        "root_hash": args.root_hash or root_hash_of(args.uki),
        "readable_from": args.readable_from or readable_from(tree),
        "parts": {name: describe(path) for name, path in parts.items()},
    }
    text = json.dumps(manifest, separators=(",", ":")).encode()
    if len(text) > MANIFEST_MAX:
        sys.exit(f"the parts are too large: their index makes a manifest of {len(text)} bytes, and machines accept {MANIFEST_MAX}")
    start = b"PHUPDATE" + struct.pack("<II", FORMAT, len(text))
    with open(args.output + ".new", "wb") as output:
        output.write(start + sign(start + text, args.key) + text)
        for path in parts.values():
            output.writelines(chunk for chunk in chunks_of(path) if chunk is not None)
    os.replace(args.output + ".new", args.output)


if __name__ == "__main__":
    main()
