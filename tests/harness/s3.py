"""A bucket on loopback: the model, or MinIO if PH_S3_TOOLS names the folder of `tools/dev install s3`. curl and zstd read it."""
import functools
import gzip
import hashlib
import json
import os
import secrets
import subprocess
from urllib.parse import quote
from xml.etree import ElementTree

from harness.appending import append, text_of, wait_total
from harness.s3_model import Model
from harness.waiting import patience, wait_for_step

TOOLS = os.environ.get("PH_S3_TOOLS")
NAME, KEY_ID = "events", "tester"


@functools.lru_cache(256)
def unpacked(key, body):
    if key.endswith(".zst"):
        return subprocess.run(["zstd", "-dc"], input=body, capture_output=True, check=True).stdout
    return gzip.decompress(body) if key.endswith(".gz") else body


class Minio:
    """By default it listens on all addresses, opens a console on a further port, and asks its maker for updates."""

    def __init__(self, bucket, folder, tools):
        self.bucket, self.folder, self.tools, self.process = bucket, folder, tools, None
        folder.mkdir(parents=True)

    def start(self):
        environment = {"HOME": self.folder, "MINIO_ROOT_USER": KEY_ID, "MINIO_ROOT_PASSWORD": self.bucket.secret,
                       "MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_CALLHOME_ENABLE": "off"}
        address = f"127.0.0.1:{self.bucket.port}"
        with open(self.folder / "log", "ab") as log:
            self.process = subprocess.Popen([f"{self.tools}/minio", "server", "--quiet", "--address", address,
                                             self.folder / "data"], env=environment, stdout=log, stderr=log)
        create = [*self.bucket.curl, "-X", "PUT", "-w", "%{http_code}", self.bucket.url()]
        wait_for_step(lambda: subprocess.run(create, capture_output=True).stdout in (b"200", b"409"), 60,
                      (self.folder / "log").read_text, step=0.2)

    def end(self):
        if self.process:
            self.process.kill()
            self.process.wait()


class Bucket:
    def __init__(self, net, tools=None):
        self.net, self.port, self.secret = net, net.ports.take(), secrets.token_hex(12)
        self.address = f"http://127.0.0.1:{self.port}"
        self.server = Minio(self, net.folder / "minio", tools) if tools else Model(self.port, NAME, {KEY_ID: (self.secret, None)})
        self.start, self.end = self.server.start, self.server.end
        self.keys = {"protocol": "s3", "addresses": [self.address], "bucket": NAME, "username": KEY_ID, "password": self.secret,
                     "batch_interval": "50ms"}
        self.curl = ["curl", "-sSf", "--noproxy", "*", "--max-time", "600", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user",
                     f"{KEY_ID}:{self.secret}", "-H", "x-amz-content-sha256: " + hashlib.sha256().hexdigest()]

    def url(self, key=""):
        return f"{self.address}/{NAME}/{quote(key)}"

    def ask(self, *arguments):
        return subprocess.run([*self.curl, *arguments], stdout=subprocess.PIPE, check=True).stdout

    def names(self, prefix="category="):
        found = []
        for _ in range(1000):
            after = "&start-after=" + quote(found[-1], safe="") if found else ""
            page = ElementTree.fromstring(self.ask(f"{self.url()}?list-type=2&prefix={quote(prefix, safe='')}{after}"))
            found += [key.text for key in page.iterfind("{*}Contents/{*}Key")]
            if page.findtext("{*}IsTruncated") != "true":
                return found
        raise AssertionError("the listing does not end")

    def delete(self, *names):
        self.ask("-X", "DELETE", *map(self.url, names))

    def text(self, prefix="category="):
        return b"".join(unpacked(name, self.ask(self.url(name))) for name in self.names(prefix)).decode()

    def writer(self, name="dc", **keys):
        return self.net.node(name, agent={}, upstreams={"lake": {**self.keys, **keys}}, routes=[{"name": "all", "to": ["lake"]}])


def payloads(text):
    return [json.loads(line)["payload"] for line in text.splitlines() if line.startswith("{")]


def upload(node, *lines, category="clicks"):
    """Lets a node write one object."""
    before = node.total("delivered")
    append(node.source_dir / category / "1.log", text_of(lines))
    wait_total(node, "delivered", before + len(lines))


def events_command(node, *arguments):
    return [str(node.program), "events", *arguments, "--bucket", "lake", "-c", str(node.config_path)]


def events(node, *arguments, code=0, **environment):
    done = subprocess.run(events_command(node, *arguments), capture_output=True, text=True, timeout=patience(60),
                          env={**os.environ, **environment})
    assert done.returncode == code, done
    return done
