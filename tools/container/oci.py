"""Writes an image in the layout of the OCI image specification, and as archives for `docker load`.

Equal files give equal digests: entries are sorted, and all times are that of the commit.
"""
import datetime
import gzip
import hashlib
import io
import json
import pathlib
import shutil
import subprocess
import tarfile
import tempfile
from typing import NamedTuple

NAME = "posthouse"
MEDIA = "application/vnd.oci.image"


class Entry(NamedTuple):
    """A file, a link, or with neither content nor link a folder."""
    content: bytes | pathlib.Path | None = None
    mode: int = 0o644
    user: int = 0
    link: str = ""


Layer = dict[str, Entry]  # by absolute path


class Blob(NamedTuple):
    kind: str
    digest: str
    size: int

    @property
    def path(self) -> str:
        return "blobs/" + self.digest.replace(":", "/")

    def descriptor(self, **more: object) -> dict[str, object]:
        return {"mediaType": f"{MEDIA}.{self.kind}", "digest": self.digest, "size": self.size, **more}


def digest(data: bytes) -> str:
    return "sha256:" + hashlib.sha256(data).hexdigest()


def encoded(document: object) -> bytes:
    return json.dumps(document, sort_keys=True, separators=(",", ":")).encode()


def tar(layer: Layer, epoch: int) -> bytes:
    folders = {str(parent): Entry(mode=0o755) for path in layer for parent in pathlib.PurePosixPath(path).parents[:-1]}
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for path, entry in sorted((folders | layer).items()):
            data = entry.content.read_bytes() if isinstance(entry.content, pathlib.Path) else entry.content
            info = tarfile.TarInfo(path.lstrip("/"))
            info.type = tarfile.SYMTYPE if entry.link else tarfile.DIRTYPE if data is None else tarfile.REGTYPE
            info.mode, info.uid, info.gid, info.mtime = entry.mode, entry.user, entry.user, epoch
            info.linkname, info.size = entry.link, len(data or b"")
            archive.addfile(info, io.BytesIO(data or b""))
    return out.getvalue()


class Layout:
    """The folder `oci` below `output`. finish() replaces that of an earlier build."""

    def __init__(self, output: pathlib.Path, version: str, epoch: int, compression: int = 9) -> None:
        self.output, self.version, self.epoch, self.compression = output.resolve(), version, epoch, compression
        self.folder, self.fresh = self.output / "oci", self.output / "oci.new"
        self.manifests: dict[str, Blob] = {}  # by Debian's name of the architecture, which OCI has as well
        shutil.rmtree(self.fresh, ignore_errors=True)
        (self.fresh / "blobs/sha256").mkdir(parents=True)

    def store(self, kind: str, data: bytes) -> Blob:
        blob = Blob(kind, digest(data), len(data))
        (self.fresh / blob.path).write_bytes(data)
        return blob

    def archive(self, architecture: str) -> pathlib.Path:
        return self.output / f"{NAME}_{self.version}_{architecture}.tar"

    def add(self, architecture: str, layers: list[Layer], process: dict[str, object]) -> int:
        """Adds the image of an architecture, and writes its archive. Returns the compressed size."""
        plain = [tar(layer, self.epoch) for layer in layers]
        packed = [self.store("layer.v1.tar+gzip", gzip.compress(data, self.compression, mtime=0)) for data in plain]
        created = f"{datetime.datetime.fromtimestamp(self.epoch, datetime.timezone.utc):%Y-%m-%dT%H:%M:%SZ}"
        labels = {"org.opencontainers.image.title": NAME, "org.opencontainers.image.version": self.version}
        config = self.store("config.v1+json", encoded({
            "architecture": architecture, "os": "linux", "created": created, "config": dict(process, Labels=labels),
            "rootfs": {"type": "layers", "diff_ids": [digest(data) for data in plain]},
            "history": [{"created": created} for _ in layers]}))
        self.manifests[architecture] = self.store("manifest.v1+json", encoded({
            "schemaVersion": 2, "mediaType": f"{MEDIA}.manifest.v1+json", "config": config.descriptor(),
            "layers": [blob.descriptor() for blob in packed]}))
        listing = [{"Config": config.path, "Layers": [blob.path for blob in packed],
                    "RepoTags": [f"{NAME}:{self.version}", f"{NAME}:latest"]}]
        files = {f"/{blob.path}": Entry(self.fresh / blob.path) for blob in (config, *packed)}
        self.archive(architecture).write_bytes(tar({"/manifest.json": Entry(encoded(listing)), **files}, self.epoch))
        return sum(blob.size for blob in (config, *packed))

    def finish(self) -> None:
        def index(manifests: list[dict[str, object]]) -> bytes:
            return encoded({"schemaVersion": 2, "mediaType": f"{MEDIA}.index.v1+json", "manifests": manifests})

        image = self.store("index.v1+json", index([blob.descriptor(platform={"architecture": architecture, "os": "linux"})
                                                   for architecture, blob in sorted(self.manifests.items())]))
        (self.fresh / "index.json").write_bytes(
            index([image.descriptor(annotations={"org.opencontainers.image.ref.name": self.version})]))
        (self.fresh / "oci-layout").write_bytes(encoded({"imageLayoutVersion": "1.0.0"}))
        shutil.rmtree(self.folder, ignore_errors=True)
        self.fresh.rename(self.folder)

    def validate(self, architecture: str) -> None:
        """Copies both forms of the image with skopeo, which checks their structure and digests."""
        for source in (f"oci:{self.folder}", f"docker-archive:{self.archive(architecture)}"):
            with tempfile.TemporaryDirectory(dir=self.output) as copy:
                command = ["skopeo", f"--override-arch={architecture}", "copy", "--quiet", source, f"dir:{copy}"]
                if subprocess.run(command).returncode:
                    raise SystemExit(f"tools/dev container: skopeo cannot read {source}")
