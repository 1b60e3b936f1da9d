"""A model of one S3 bucket, after the Amazon S3 API Reference: Signature Version 4, PutObject with conditions, GetObject,
DeleteObject and ListObjectsV2. curl's signatures check the model, and with PH_SERVERS its tests run against MinIO and Ceph."""
import base64
import calendar
import collections
import contextlib
import datetime
import email.utils
import hashlib
import hmac
import http.server
import re
import threading
import time
from urllib.parse import parse_qsl, quote, unquote
from xml.sax.saxutils import escape

Object = collections.namedtuple("Object", "body metadata modified etag")
PAGE = 4  # a server may return fewer keys than 1,000


def error(status, code):
    return status, {}, f"<Error><Code>{code}</Code><Message>The model says so.</Message></Error>".encode()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def serve(self):
        model = self.server.model
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        answer = model.answer(self) if model.server is self.server else None
        if answer is None:
            self.close_connection = True
            return
        status, fields, body = answer
        self.send_response_only(status)
        for name, value in {"Content-Length": len(body), **fields, "Date": self.date_time_string(model.now())}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def handle(self):
        with contextlib.suppress(ConnectionError):  # a client need not read a long response
            super().handle()

    do_GET = do_HEAD = do_PUT = do_DELETE = serve


class Model:
    endpoint = "127."  # the start of its own name; any other Host names a bucket

    def __init__(self, port, name, logins):
        """`logins`: key id -> (secret, session token or None)."""
        self.port, self.name, self.logins = port, name, logins
        self.server, self.tls, self.lock = None, None, threading.Lock()
        self.objects, self.requests, self.overwritten, self.denied = {}, [], [], set()
        self.offset = 0  # of the clock, in seconds
        self.checks_clock = True
        self.conditions = "obeyed"  # or "ignored", "refused", "refused with 400"
        self.archived = set()  # keys whose storage class permits no download
        self.etags = "quoted"  # the form that If-Match must have; "bare" as at Ceph
        self.ranges = "obeyed"  # or "ignored"
        self.locked = False  # Object Lock with a default retention
        self.demanded = {}  # header fields without which the policy denies an upload
        self.listable = ""  # the policy permits only listings of prefixes that begin so
        self.before = lambda method, key: None  # may return the response
        self.responds = lambda method, key: True  # after the effect

    def now(self):
        return time.time() + self.offset

    def start(self):
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", self.port), Handler)
        self.server.model = self
        self.server.socket.listen(128)
        if self.tls:
            self.server.socket = self.tls.wrap_socket(self.server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.server.serve_forever, args=[0.1], daemon=True).start()

    def end(self):
        server, self.server = self.server, None
        if server:
            server.shutdown()
            server.server_close()

    remove = end

    def lock_objects(self):
        self.locked = True

    def demand(self, name, value):
        self.demanded[name] = value

    def refusal(self, request, path, query):
        form = r"AWS4-HMAC-SHA256 Credential=([^/]+)/(\S+), ?SignedHeaders=(\S+), ?Signature=(\w+)"
        key_id, scope, names, signature = re.fullmatch(form, request.headers["Authorization"]).groups()
        stamp, digest = request.headers["x-amz-date"], request.headers["x-amz-content-sha256"]
        if key_id not in self.logins:
            return error(403, "InvalidAccessKeyId")
        secret, token = self.logins[key_id]
        if token != request.headers["x-amz-security-token"]:
            return error(400, "InvalidToken")
        if scope != stamp[:8] + "/us-east-1/s3/aws4_request":
            return error(400, "AuthorizationHeaderMalformed")
        if self.checks_clock and abs(calendar.timegm(time.strptime(stamp, "%Y%m%dT%H%M%SZ")) - self.now()) > 900:
            return error(403, "RequestTimeTooSkewed")
        if digest != hashlib.sha256(request.body).hexdigest():
            return error(400, "XAmzContentSHA256Mismatch")
        signed = sorted({"host", *names.split(";"), *(n.lower() for n in request.headers if n.lower().startswith("x-amz-"))})
        canonical = [request.command, quote(path), "&".join(f"{n}={quote(v, safe='')}" for n, v in sorted(query.items())),
                     *(f"{n}:{' '.join(','.join(request.headers.get_all(n)).split())}" for n in signed), "",
                     ";".join(signed), digest]
        message = "\n".join(["AWS4-HMAC-SHA256", stamp, scope, hashlib.sha256("\n".join(canonical).encode()).hexdigest()])
        mac = b"AWS4" + secret.encode()
        for part in (*scope.split("/"), message):
            mac = hmac.digest(mac, part.encode(), "sha256")
        return None if mac.hex() == signature else error(403, "SignatureDoesNotMatch")

    def answer(self, request):
        path, _, query = request.path.partition("?")
        path, query, host = unquote(path), dict(parse_qsl(query, True)), request.headers["Host"]
        name, _, key = (path[1:] if host.startswith(self.endpoint) else host.split(".")[0] + path).partition("/")
        self.requests.append((request.command, key))
        if early := self.refusal(request, path, query) or self.before(request.command, key):
            return early
        if name != self.name:
            return error(404, "NoSuchBucket")
        if key.split("/")[0].partition("category=")[2] in self.denied:
            return error(403, "AccessDenied")
        if not key and not query.get("prefix", "").startswith(self.listable):
            return error(403, "AccessDenied")
        if request.command != "PUT" and request.headers["x-amz-server-side-encryption"]:
            return error(400, "InvalidArgument")
        with self.lock:
            answer = getattr(self, request.command.lower())(key, request) if key else self.listing(query)
        return answer if self.responds(request.command, key) else None

    def store(self, key, body, metadata=()):
        self.objects[key] = Object(body, dict(metadata), self.now(), f'"{hashlib.md5(body).hexdigest()}"')

    def put(self, key, request):
        old, absent, match = self.objects.get(key), request.headers["If-None-Match"], request.headers["If-Match"]
        if any(request.headers[name] != value for name, value in self.demanded.items()):
            return error(403, "AccessDenied")
        if self.locked and not request.headers["Content-MD5"]:
            return error(400, "InvalidRequest")
        if request.headers["Content-MD5"] not in (None, base64.b64encode(hashlib.md5(request.body).digest()).decode()):
            return error(400, "BadDigest")
        etag = old and (old.etag.strip('"') if self.etags == "bare" else old.etag)
        if self.conditions.startswith("refused") and (absent or match):
            return error(501 if self.conditions == "refused" else 400, "NotImplemented")
        if self.conditions == "obeyed" and match and not old:
            return error(404, "NoSuchKey")
        if self.conditions == "obeyed" and old and (absent or match not in (None, etag)):
            return error(412, "PreconditionFailed")
        if old and old.body != request.body and "_consumers/" not in key:
            self.overwritten.append(key)
        self.store(key, request.body, (field for field in request.headers.items() if field[0].startswith("x-amz-meta-")))
        if request.headers["x-amz-storage-class"] in ("GLACIER", "DEEP_ARCHIVE"):
            self.archived.add(key)
        return 200, {"ETag": self.objects[key].etag}, b""

    def get(self, key, request):
        if not (one := self.objects.get(key)):
            return error(404, "NoSuchKey")
        if key in self.archived and request.command == "GET":
            return error(403, "InvalidObjectState")
        fields = {**one.metadata, "ETag": one.etag, "Last-Modified": email.utils.formatdate(one.modified, usegmt=True)}
        if not request.headers["Range"] or self.ranges == "ignored":
            return 200, fields, one.body
        first, last = map(int, request.headers["Range"].removeprefix("bytes=").split("-"))
        if not (part := one.body[first:last + 1]):
            return error(416, "InvalidRange")
        return 206, {**fields, "Content-Range": f"bytes {first}-{first + len(part) - 1}/{len(one.body)}"}, part

    head = get

    def delete(self, key, _):
        self.objects.pop(key, None)
        return 204, {}, b""

    def listing(self, query):
        prefix, rows = query.get("prefix", ""), {}
        for key, one in self.objects.items():
            if not key.startswith(prefix) or key <= query.get("start-after", ""):
                continue
            if "delimiter" in query and (end := key.find("/", len(prefix)) + 1):
                rows[key[:end]] = f"<CommonPrefixes><Prefix>{escape(key[:end])}</Prefix></CommonPrefixes>"
            else:
                at = datetime.datetime.fromtimestamp(int(one.modified), datetime.timezone.utc)
                rows[key] = f"<Contents><Key>{escape(key)}</Key><LastModified>{at:%FT%T}.000Z</LastModified></Contents>"
        names = sorted(name for name in rows if name > query.get("continuation-token", ""))
        more = f"<NextContinuationToken>{escape(names[PAGE - 1])}</NextContinuationToken>" if names[PAGE:] else ""
        return 200, {}, (f"<ListBucketResult><Prefix>{escape(prefix)}</Prefix>"
                         f"<IsTruncated>{str(bool(more)).lower()}</IsTruncated>"
                         f"{more}{''.join(rows[name] for name in names[:PAGE])}</ListBucketResult>").encode()
