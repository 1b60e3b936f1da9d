"""A bucket on loopback: the model, or MinIO or Ceph if PH_SERVERS is set. curl and zstd read it."""
import base64
import functools
import gzip
import hashlib
import json
import os
import secrets
import subprocess
from urllib.parse import quote, urlencode
from xml.etree import ElementTree

from harness import servers
from harness.appending import append, text_of, wait_total
from harness.radosgw import Radosgw
from harness.s3_model import Model
from harness.waiting import patience, wait_until

TOOLS = servers.path("conda/bin") if servers.REAL else None
NAME, KEY_ID = "events", "tester"


@functools.lru_cache(256)
def unpacked(key, body):
    if key.endswith(".zst"):
        return subprocess.run(["zstd", "-dc"], input=body, capture_output=True, check=True).stdout
    return gzip.decompress(body) if key.endswith(".gz") else body


def policy(statement):
    return json.dumps({"Version": "2012-10-17", "Statement": statement}, separators=(",", ":"))


def denial_without(name, value):
    return {"Effect": "Deny", "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{NAME}/*",
            "Condition": {"StringNotEquals": {f"s3:{name}": value}}}


class Minio:
    """By default it listens on all addresses, opens a console on a further port, and asks its maker for updates."""

    def __init__(self, bucket, folder, tools):
        self.bucket, self.folder, self.tools, self.process = bucket, folder, tools, None
        self.key = "test:" + base64.b64encode(secrets.token_bytes(32)).decode()  # for the encryption of objects
        folder.mkdir(parents=True)

    def start(self):
        environment = {"HOME": self.folder, "MINIO_ROOT_USER": KEY_ID, "MINIO_ROOT_PASSWORD": self.bucket.secret,
                       "MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_CALLHOME_ENABLE": "off",
                       "MINIO_KMS_SECRET_KEY": self.key}
        address = f"127.0.0.1:{self.bucket.port}"
        with open(self.folder / "log", "ab") as log:
            self.process = subprocess.Popen([f"{self.tools}/minio", "server", "--quiet", "--address", address,
                                             self.folder / "data"], env=environment, stdout=log, stderr=log)
        wait_until(self.bucket.create, 60, (self.folder / "log").read_text, step=0.2)

    def end(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    remove = end

    def login_with(self, *denials):
        """Returns the key id, secret and token of a session. The policy of a bucket does not restrict MinIO's root user."""
        allowed = {"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::*"}
        form = urlencode({"Action": "AssumeRole", "Version": "2011-06-15", "Policy": policy([allowed, *denials])})
        command = [*self.bucket.curl_for("sts", form), "-d", form, self.bucket.address]
        answer = ElementTree.fromstring(subprocess.check_output(command))
        return [answer.findtext(".//{*}" + name) for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")]

    def lock_objects(self):
        self.bucket.create_locked()

    def demand(self, name, value):
        self.bucket.keys.update(zip(("username", "password", "token"), self.login_with(denial_without(name, value))))


class Bucket:
    """`tools`: the folder with MinIO. `ceph`: the folder with Ceph's packages. Without both, the server is the model.
    end() and start() make an outage, and remove() is the last call."""
    key_id = KEY_ID

    def __init__(self, net, tools=None, ceph=None):
        self.net, self.port, self.secret = net, net.ports.take(), secrets.token_hex(12)
        self.address = f"http://127.0.0.1:{self.port}"
        if ceph:
            self.server = Radosgw(self, net.folder / "ceph", ceph)
        elif tools:
            self.server = Minio(self, net.folder / "minio", tools)
        else:
            self.server = Model(self.port, NAME, {KEY_ID: (self.secret, None)})
        self.keys = {"protocol": "s3", "addresses": [self.address], "bucket": NAME, "username": KEY_ID, "password": self.secret,
                     "batch_interval": "50ms", "layout": "classic"}
        self.curl = self.curl_for("s3", "")

    def start(self):
        self.server.start()

    def end(self):
        self.server.end()

    def remove(self):
        self.server.remove()

    def curl_for(self, service, body):
        digest = hashlib.sha256(body if isinstance(body, bytes) else body.encode()).hexdigest()
        return ["curl", "-sSf", "--noproxy", "*", "--max-time", "600", "--aws-sigv4", f"aws:amz:us-east-1:{service}", "--user",
                f"{KEY_ID}:{self.secret}", "-H", "x-amz-content-sha256: " + digest]

    def create(self, *arguments):
        done = subprocess.run([*self.curl, "-X", "PUT", "-w", "%{http_code}", *arguments, self.url()], capture_output=True)
        return done.stdout in (b"200", b"409")

    def create_locked(self):
        """Replaces the empty bucket with one that keeps each object for a day."""
        self.delete("")
        assert self.create("-H", "x-amz-bucket-object-lock-enabled: true")
        self.put(b"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>"
                 b"<DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>",
                 self.url() + "?object-lock=")

    def deny_without(self, name, value):
        self.put(policy([{**denial_without(name, value), "Principal": "*"}]).encode(), self.url() + "?policy=")

    def put(self, body, *urls):
        checksum = base64.b64encode(hashlib.md5(body).digest()).decode()
        subprocess.run([*self.curl_for("s3", body), "-X", "PUT", "-H", "Content-Type: application/octet-stream", "-H",
                        "Content-MD5: " + checksum, "--data-binary", "@-", *urls], input=body, check=True)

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

    def download(self, folder):
        """DuckDB would have to download its extension for S3."""
        for name in self.names(""):
            self.ask("--create-dirs", "-o", folder / NAME / name, self.url(name))

    def writer(self, name="dc", **keys):
        return self.net.node(name, agent={}, upstreams={"lake": {**self.keys, **keys}}, routes=[{"name": "all", "to": ["lake"]}])


def duckdb(sql, folder):
    """Returns the rows of a query, whose bucket was downloaded into the folder."""
    sql = "SET autoinstall_known_extensions = false; " + sql.replace("s3://", f"{folder}/")
    return json.loads(subprocess.check_output([f"{TOOLS}/duckdb", "-json", "-c", sql], env={"HOME": folder}))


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
