"""Files published with an image: other formats, manifest, SPDX document, signed digests, and the sizes."""
import hashlib
import json
import os
import pathlib
import re
import shutil
import struct
import subprocess
import sys
import tempfile
import urllib.parse

import roots

KEYS = roots.TREE / "build/keys"
# Header-only libraries are compiled into the program and are not packages of the image.
HEADERS = {"libboost1.83-dev": "Boost", "libtomlplusplus-dev": "toml++", "libcli11-dev": "CLI11"}
# Packages whose licence limits the machines on which they may run.
RESTRICTED = {"raspi-firmware": "Proprietary. It may be redistributed unmodified and with its copyright notice, and used only on a "
                                "Raspberry Pi. Other machines do not run it. See /usr/share/licenses/raspi-firmware/copyright."}


def signing_key(given):
    """The EC key (P-256, PEM) that signs digests and updates; created below build/ if none is given."""
    if given:
        return pathlib.Path(given)
    key = KEYS / "update.pem"
    if not key.exists():
        KEYS.mkdir(parents=True, exist_ok=True)
        subprocess.run(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", key], check=True)
        key.chmod(0o600)
        print(f"The image is signed with a new key, {key}. Keep it: machines accept updates of this key only.")
    return key


def public_key(key):
    return subprocess.run(["openssl", "pkey", "-in", key, "-pubout"], stdout=subprocess.PIPE, check=True).stdout


def digest(path):
    total = hashlib.sha256()
    with open(path, "rb") as file:
        while block := file.read(1 << 20):
            total.update(block)
    return total.hexdigest()


def packages(table):
    """Rows of dpkg-query, as images/mkosi.postinst writes them."""
    names = ("name", "version", "architecture", "source", "source_version", "installed_kib")
    return [dict(zip(names, line.split("\t"))) for line in table.read_text().splitlines()]


def purl(name, version, architecture):
    """Package URL in its canonical form, in which scanners compare it: a colon is the one separator that stays."""
    name, version = (urllib.parse.quote(text, safe=":") for text in (name, version))
    return f"pkg:deb/debian/{name}@{version}?arch={architecture}&distro=debian-13"


def spdx(name, number, installed, headers, epoch_text):
    """An SPDX 2.3 document with each binary package, its source package, and the libraries that are only headers."""
    entries, relations, known = [], [], set()

    def add(identifier, package, version, reference, relation, of="SPDXRef-image"):
        if identifier not in known:
            known.add(identifier)
            entry = {"SPDXID": identifier, "name": package, "versionInfo": version, "downloadLocation": "NOASSERTION",
                     "filesAnalyzed": False}
            if reference:
                entry["supplier"] = "Organization: Debian"
                entry["externalRefs"] = [{"referenceCategory": "PACKAGE-MANAGER", "referenceType": "purl",
                                          "referenceLocator": reference}]
            if package in RESTRICTED:
                entry["licenseComments"] = RESTRICTED[package]
            entries.append(entry)
        relations.append({"spdxElementId": of, "relationshipType": relation, "relatedSpdxElement": identifier})

    def reference(*parts):
        return "SPDXRef-" + "-".join("".join(c if c.isalnum() or c in ".-" else "-" for c in part) for part in parts)

    add("SPDXRef-image", name, number, None, "DESCRIBES", "SPDXRef-DOCUMENT")
    add("SPDXRef-posthouse", "posthouse", number, None, "CONTAINS")
    for package in installed:
        binary = reference("binary", package["name"], package["architecture"])
        add(binary, package["name"], package["version"],
            purl(package["name"], package["version"], package["architecture"]), "CONTAINS")
        add(reference("source", package["source"], package["source_version"]), package["source"], package["source_version"],
            purl(package["source"], package["source_version"], "source"), "GENERATED_FROM", binary)
    for package, version, architecture in headers:
        add(reference("headers", package), HEADERS[package], version, purl(package, version, architecture), "STATIC_LINK",
            "SPDXRef-posthouse")
    # Each document has a namespace of its own, and equal builds have equal documents.
    total = hashlib.sha256(json.dumps([epoch_text, entries, relations], sort_keys=True).encode()).hexdigest()
    return {"spdxVersion": "SPDX-2.3", "dataLicense": "CC0-1.0", "SPDXID": "SPDXRef-DOCUMENT", "name": name,
            "documentNamespace": f"urn:posthouse:spdx:{name}:{total[:32]}",
            "creationInfo": {"created": epoch_text, "creators": [f"Tool: posthouse-image-{number}"]},
            "packages": entries, "relationships": relations}


def header_versions(architecture):
    status = roots.CACHE / f"compiler-{architecture}/var/lib/dpkg/status"
    if not status.exists():
        return []
    found = set()
    for paragraph in status.read_text().split("\n\n"):
        fields = dict(line.split(": ", 1) for line in paragraph.splitlines() if ": " in line and not line.startswith(" "))
        if fields.get("Package") in HEADERS:
            found.add((fields["Package"], fields["Version"], fields["Architecture"]))
    return sorted(found)


def convert(raw, kind):
    """Writes the image in the format of a hypervisor or cloud beside the raw one, and returns its path."""
    target = raw.with_suffix(".gcp.tar.gz" if kind == "gcp" else f".{kind}")
    arguments = {"qcow2": ["-O", "qcow2"], "vhd": ["-O", "vpc", "-o", "subformat=fixed,force_size"],
                 "vhdx": ["-O", "vhdx", "-o", "subformat=dynamic,block_size=1M"],  # Microsoft's advice for Linux
                 "vmdk": ["-O", "vmdk", "-o", "subformat=streamOptimized"]}
    with tempfile.TemporaryDirectory(dir=raw.parent) as folder:
        disk = pathlib.Path(folder) / "disk.raw"
        subprocess.run(["cp", "--sparse=always", "--reflink=auto", raw, disk], check=True)
        # The first start needs space for a second slot and the data. Google accepts whole GiB only, Azure whole MiB.
        os.truncate(disk, max(4, -(-disk.stat().st_size >> 30)) << 30)
        if kind == "gcp":  # an archive with one file of this name
            subprocess.run(["tar", "--format=oldgnu", "--sparse", "--owner=0", "--group=0", f"--mtime=@{int(raw.stat().st_mtime)}",
                            "--use-compress-program=gzip -n", "-cf", target, "-C", folder, disk.name], check=True)
        else:
            subprocess.run(["qemu-img", "convert", "-f", "raw", *arguments[kind], disk, target], check=True)
    return target


def sign(output, name, files, key):
    listed = output / f"{name}.sha256"
    listed.write_text("".join(f"{digest(path)}  {path.name}\n" for path in sorted(files)))
    subprocess.run(["openssl", "dgst", "-sha256", "-sign", key, "-out", f"{listed}.sig", listed], check=True)


def publish(made, output, name, number, epoch_text, architecture, key):
    """Moves mkosi's results to the output folder, adds the files described above, and returns the raw image's path."""
    raw = output / f"{name}.raw"
    raw.unlink(missing_ok=True)
    shutil.move((made / f"{name}.raw").resolve(), raw)
    installed = packages(made / "packages.tsv")
    manifest, document = output / f"{name}.manifest.json", output / f"{name}.spdx.json"
    parts = {path.name.removeprefix(f"{name}."): path for path in sorted(made.glob(f"{name}.*")) if path.is_file()}
    root_hash = re.search(rb"roothash=([0-9a-f]{64})", parts["efi"].read_bytes()).group(1).decode()
    manifest.write_text(json.dumps({"schema": 1, "name": "posthouse", "version": number, "architecture": architecture,
                                    "root_hash": root_hash, "packages": installed}, indent=1) + "\n")
    document.write_text(json.dumps(spdx(name, number, installed, header_versions(architecture), epoch_text), indent=1) + "\n")
    compressed = output / f"{name}.raw.zst"
    subprocess.run(["zstd", "-q", "-f", "-6", "-T0", raw, "-o", compressed], check=True)
    update = output / f"{name}.update"
    subprocess.run([sys.executable, roots.TREE / "tools/image_update.py", update, "--version", number, "--arch", architecture,
                    "--root", parts["root.raw"], "--verity", parts["verity.raw"], "--uki", parts["efi"], "--key", key], check=True)
    files = [raw, compressed, convert(raw, "qcow2"), update, manifest, document]
    sign(output, name, files, key)
    report(installed, files, parts)
    return raw


def sections(uki):
    """Returns the size of each section of a unified kernel image (PE format)."""
    start = int.from_bytes(uki[0x3C:0x40], "little")
    count, optional = struct.unpack_from("<H12xH", uki, start + 6)
    table = [struct.unpack_from("<8sI", uki, start + 24 + optional + 40 * index) for index in range(count)]
    return {name.rstrip(b"\0").decode(): size for name, size in table}


def report(installed, files, parts):
    """Prints the largest parts of the image."""
    def mebibytes(path):
        return path.stat().st_blocks * 512 / 2**20

    print("\nlargest packages (MiB installed): " + ", ".join(
        f"{package['name']} {int(package['installed_kib']) / 1024:.1f}"
        for package in sorted(installed, key=lambda package: -int(package["installed_kib"] or 0))[:12]))
    for path in [*parts.values(), *files]:
        print(f"{mebibytes(path):9.1f} MiB  {path.name}")
    sizes = sections(parts["efi"].read_bytes())
    print(f"kernel {sizes['.linux'] / 2**20:.1f} MiB, initrd {sizes['.initrd'] / 2**20:.1f} MiB")
