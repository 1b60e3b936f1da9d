"""A model of one S3 bucket, after the Amazon S3 API Reference: Signature Version 4, PutObject with conditions, GetObject,
DeleteObject and ListObjectsV2. curl's signatures check the model, and `release-check s3` runs its tests against MinIO."""
import calendar
import collections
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
        for name, value in {**fields, "Content-Length": len(body), "Date": self.date_time_string(model.now())}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_DELETE = serve


class Model:
    def __init__(self, port, name, logins):
        """`logins`: key id -> (secret, session token or None)."""
        self.port, self.name, self.logins = port, name, logins
        self.server, self.tls, self.lock = None, None, threading.Lock()
        self.objects, self.requests, self.overwritten, self.denied = {}, [], [], set()
        self.offset = 0  # of the clock, in seconds
        self.checks_clock = True
        self.conditions = "obeyed"  # or "ignored", "refused"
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
                     *(f"{n}:{','.join(request.headers.get_all(n))}" for n in signed), "", ";".join(signed), digest]
        message = "\n".join(["AWS4-HMAC-SHA256", stamp, scope, hashlib.sha256("\n".join(canonical).encode()).hexdigest()])
        mac = b"AWS4" + secret.encode()
        for part in (*scope.split("/"), message):
            mac = hmac.digest(mac, part.encode(), "sha256")
        return None if mac.hex() == signature else error(403, "SignatureDoesNotMatch")

    def answer(self, request):
        path, _, query = request.path.partition("?")
        path, query, host = unquote(path), dict(parse_qsl(query, True)), request.headers["Host"]
        name, _, key = (path[1:] if host.startswith("127.") else host.split(".")[0] + path).partition("/")
        self.requests.append((request.command, key))
        if early := self.refusal(request, path, query) or self.before(request.command, key):
            return early
        if name != self.name:
            return error(404, "NoSuchBucket")
        if key.split("/")[0].removeprefix("category=") in self.denied:
            return error(403, "AccessDenied")
        with self.lock:
            answer = getattr(self, request.command.lower())(key, request) if key else self.listing(query)
        return answer if self.responds(request.command, key) else None

    def store(self, key, body, metadata=()):
        self.objects[key] = Object(body, dict(metadata), self.now(), f'"{hashlib.md5(body).hexdigest()}"')

    def put(self, key, request):
        old, absent, match = self.objects.get(key), request.headers["If-None-Match"], request.headers["If-Match"]
        if self.conditions == "refused" and (absent or match):
            return error(501, "NotImplemented")
        if self.conditions == "obeyed" and match and not old:
            return error(404, "NoSuchKey")
        if self.conditions == "obeyed" and old and (absent or match not in (None, old.etag)):
            return error(412, "PreconditionFailed")
        if old and old.body != request.body and "_consumers/" not in key:
            self.overwritten.append(key)
        self.store(key, request.body, (field for field in request.headers.items() if field[0].startswith("x-amz-meta-")))
        return 200, {"ETag": self.objects[key].etag}, b""

    def get(self, key, request):
        if not (one := self.objects.get(key)):
            return error(404, "NoSuchKey")
        fields = {**one.metadata, "ETag": one.etag, "Last-Modified": email.utils.formatdate(one.modified, usegmt=True)}
        return (206, fields, one.body[:1]) if request.headers["Range"] == "bytes=0-0" else (200, fields, one.body)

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
