"""Definitions of the appliance's image that can be checked without building it, and the tools that build and seed it."""
import configparser
import hashlib
import pathlib
import re
import shutil
import subprocess
import sys
import tarfile

import pytest

TREE = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(TREE / "tools/image"))
import board_loader  # noqa: E402
import kafka_library  # noqa: E402
import release  # noqa: E402
import roots  # noqa: E402
import security_updates  # noqa: E402
import settings_partition  # noqa: E402


def needs(*tools):
    missing = [tool for tool in tools if not shutil.which(tool)]
    return pytest.mark.skipif(bool(missing), reason=f"not installed: {' '.join(missing)}")


def partition(path):
    parser = configparser.ConfigParser(strict=False, interpolation=None)
    parser.optionxform = str
    parser.read(path)
    return dict(parser["Partition"])


def test_first_start_finds_the_partitions_that_the_image_has():
    """systemd-repart matches by type and order: a slot of another size would be refused by every later update."""
    built = [partition(path) for path in sorted((TREE / "images/mkosi.repart").glob("*.conf"))]
    grown = [partition(path) for path in sorted((TREE / "firmware/system/usr/lib/repart.d").glob("*.conf"))]
    assert [part["Type"] for part in grown[:len(built)]] == [part["Type"] for part in built]
    for first, second in zip(grown[2:4], grown[4:6]):
        assert first == second, "both slots are equal"
    for at_build, at_start in zip(built[2:4], grown[2:4]):
        assert at_build["SizeMinBytes"] == at_build["SizeMaxBytes"] == at_start["SizeMinBytes"] == at_start["SizeMaxBytes"]
    assert grown[-1]["Label"] == "posthouse-data"


def test_sources_have_no_symbolic_links():
    """Some checkouts and archives turn links into files. Links of the image are made in images/mkosi.postinst."""
    listed = subprocess.run(["git", "-c", "safe.directory=*", "ls-files", "--stage"], cwd=TREE, stdout=subprocess.PIPE, text=True)
    if listed.returncode:
        pytest.skip("no git checkout")
    assert not [line for line in listed.stdout.splitlines() if line.startswith("120000")]


@needs("nft", "unshare")
def test_firewall_until_the_first_configuration_loads():
    run = subprocess.run(["unshare", "--net", "--map-root-user", "nft", "-c", "-f",
                          TREE / "firmware/system/etc/nftables.conf"], capture_output=True, text=True, timeout=30)
    if "Operation not permitted" in run.stderr:
        pytest.skip("needs root, for a network namespace")
    assert run.returncode == 0, run.stderr


@needs("sfdisk", "mformat", "mcopy", "mdir")
def test_seed_writes_into_the_partition_for_settings(tmp_path):
    image = tmp_path / "disk.raw"
    with open(image, "wb") as disk:
        disk.truncate(96 << 20)
    table = "label: gpt\nsize=16MiB, name=esp\nsize=64MiB, name=POSTHOUSE\n"
    subprocess.run(["sfdisk", "--quiet", image], input=table, text=True, check=True)
    offset = next(first for label, first, _ in settings_partition.partitions(image) if label == "POSTHOUSE")
    assert offset == 17 << 20
    subprocess.run(["mformat", "-i", f"{image}@@{offset}", "-T", str((64 << 20) // 512), "-h", "16", "-s", "32", "::"],
                   check=True)
    settings = tmp_path / "posthouse.toml"
    for text in ("first", "second"):
        settings.write_text(text)
        settings_partition.write(image, [settings])
    assert settings_partition.names(image) == ["posthouse.toml"]
    read = subprocess.run(["mtype", "-i", f"{image}@@{offset}", "::posthouse.toml"], stdout=subprocess.PIPE, check=True)
    assert read.stdout == b"second"


@needs("sfdisk")
def test_partitions_move_behind_the_loader_of_a_board(tmp_path):
    image = tmp_path / "disk.raw"
    image.write_bytes(bytes(1 << 20) + b"a" * (1 << 20) + b"b" * (1 << 20) + bytes(20480))
    table = "label: gpt\nstart=2048, size=2048, name=esp\nstart=4096, size=2048, name=root, attrs=GUID:60\n"
    subprocess.run(["sfdisk", "--quiet", "--no-tell-kernel", image], input=table, text=True, check=True)

    def described():
        return re.findall("label-id.*| size=.*", subprocess.check_output(["sfdisk", "--dump", image], text=True))

    before = described()
    board_loader.make_room(image)
    assert described() == before and len(before) == 3
    assert list(settings_partition.partitions(image)) == [("esp", 16 << 20, 1 << 20), ("root", 17 << 20, 1 << 20)]
    assert image.read_bytes()[32 << 10:18 << 20] == bytes((16 << 20) - (32 << 10)) + b"a" * (1 << 20) + b"b" * (1 << 20)


def test_a_cached_root_is_outdated_until_a_build_has_the_latest_updates(tmp_path, monkeypatch):
    published = tmp_path / "dists/security/InRelease"
    published.parent.mkdir(parents=True)
    monkeypatch.setattr(roots, "CACHE", tmp_path)
    monkeypatch.setattr(roots, "sources", lambda: [f"deb [] copy:{tmp_path} security main"])

    def build():
        with security_updates.pending("image") as outdated:
            return outdated

    published.write_text("first")
    assert [build(), build()] == [True, False]
    published.write_text("second")
    with pytest.raises(KeyboardInterrupt), security_updates.pending("image"):
        raise KeyboardInterrupt
    assert [build(), build()] == [True, False]
    published.unlink()
    with pytest.raises(SystemExit, match="cannot check .*InRelease for security updates"):
        build()
    monkeypatch.setenv("PH_IMAGE_FROZEN", "1")
    assert not build()


def test_the_pinned_library_is_verified_and_outlives_its_mirror(tmp_path, monkeypatch):
    published = tmp_path / f"pool/main/libr/librdkafka/librdkafka1_{kafka_library.VERSION}_arm64.deb"
    published.parent.mkdir(parents=True)
    monkeypatch.setattr(roots, "CACHE", tmp_path / "cache")
    monkeypatch.setattr(roots, "sources", lambda: [f"deb [] copy:{tmp_path} trixie main"])
    monkeypatch.setitem(kafka_library.SHA256, "arm64", hashlib.sha256(b"right").hexdigest())
    with pytest.raises(SystemExit, match="(?s)cannot download .*snapshot archive"):
        kafka_library.package("arm64")
    published.write_text("right")
    kept = kafka_library.package("arm64")
    published.unlink()
    assert kafka_library.package("arm64").read_text() == "right" and list(kept.parent.iterdir()) == [kept]
    kept.unlink()
    published.write_text("wrong")
    for _ in ("downloaded", "cached"):
        with pytest.raises(SystemExit, match="not the pinned"):
            kafka_library.package("arm64")


def test_a_build_with_a_librdkafka_that_crashes_fails():
    for version in ("2.10.0-1", kafka_library.VERSION):
        kafka_library.require_repaired({"librdkafka1": version})
    for installed in ({"librdkafka1": "2.8.0-1"}, {"librdkafka1": "2.0.2-1"}, {}):
        with pytest.raises(SystemExit, match="needs 2.10 or later"):
            kafka_library.require_repaired(installed)


def test_seed_refuses_a_file_without_partitions(tmp_path):
    (tmp_path / "file").write_bytes(bytes(4096))
    with pytest.raises(SystemExit, match="no GPT"):
        settings_partition.write(tmp_path / "file", ["posthouse.toml"])


def test_software_bill_names_binary_and_source_packages():
    installed = [{"name": "libc6", "version": "2.41-12", "architecture": "amd64", "source": "glibc",
                  "source_version": "2.41-12", "installed_kib": "12000"},
                 {"name": "libc-bin", "version": "2.41-12", "architecture": "amd64", "source": "glibc",
                  "source_version": "2.41-12", "installed_kib": "1500"},
                 {"name": "libstdc++6", "version": "1:14.2.0-19+b1", "architecture": "amd64", "source": "gcc-14",
                  "source_version": "14.2.0-19", "installed_kib": "2700"}]
    headers = [("libboost1.83-dev", "1.83.0-4.2", "amd64")]
    document = release.spdx("image", "1.0.0", installed, headers, "2026-01-01T00:00:00Z")
    identifiers = [entry["SPDXID"] for entry in document["packages"]]
    assert len(identifiers) == len(set(identifiers)) == 8
    assert all(re.fullmatch("SPDXRef-[a-zA-Z0-9.-]+", identifier) for identifier in identifiers)
    purls = [reference["referenceLocator"] for entry in document["packages"] for reference in entry.get("externalRefs", [])]
    assert "pkg:deb/debian/libc6@2.41-12?arch=amd64&distro=debian-13" in purls
    assert "pkg:deb/debian/glibc@2.41-12?arch=source&distro=debian-13" in purls
    assert "pkg:deb/debian/libstdc%2B%2B6@1:14.2.0-19%2Bb1?arch=amd64&distro=debian-13" in purls
    later = release.spdx("image", "1.0.0", installed, headers, "2026-01-02T00:00:00Z")
    assert later["documentNamespace"] != document["documentNamespace"]
    known = {*identifiers, "SPDXRef-DOCUMENT"}
    assert all({relation["spdxElementId"], relation["relatedSpdxElement"]} <= known for relation in document["relationships"])


@needs("openssl")
def test_digests_are_signed(tmp_path):
    key, file = tmp_path / "key.pem", tmp_path / "image.raw"
    subprocess.run(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", key], check=True)
    (tmp_path / "key.pub").write_bytes(release.public_key(key))
    file.write_text("content")
    release.sign(tmp_path, "image", [file], key)
    verify = ["openssl", "dgst", "-sha256", "-verify", tmp_path / "key.pub", "-signature", tmp_path / "image.sha256.sig",
              tmp_path / "image.sha256"]
    assert subprocess.run(verify).returncode == 0
    assert subprocess.run(["sha256sum", "-c", "image.sha256"], cwd=tmp_path).returncode == 0


@needs("qemu-img", "tar")
def test_clouds_accept_the_converted_disks(tmp_path):
    raw = tmp_path / "posthouse.raw"
    with open(raw, "wb") as disk:
        disk.write(b"loader")
        disk.truncate((1105 << 20) + 20480)
    with tarfile.open(release.convert(raw, "gcp")) as archive:
        members = archive.getmembers()
        assert [member.name for member in members] == ["disk.raw"] and members[0].size == 4 << 30, "whole GiB"
    vhd = release.convert(raw, "vhd")
    assert vhd.stat().st_size == (4 << 30) + 512, "a fixed disk of whole MiB and its footer"
    # More zeros at the end are no difference.
    for kind, driver in (("vhd", "vpc"), ("vhdx", "vhdx"), ("vmdk", "vmdk"), ("qcow2", "qcow2")):
        subprocess.run(["qemu-img", "compare", "-q", "-f", "raw", "-F", driver, raw, release.convert(raw, kind)], check=True)
