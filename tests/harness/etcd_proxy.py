"""An existing etcd that each core reaches through its own proxy, also while the cores are cut off from each other."""
import base64
import contextlib
import http.client
import http.server
import json
import re
import subprocess
import tempfile
import threading

from harness.waiting import wait_until


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def handle(self):
        with contextlib.suppress(OSError, http.client.HTTPException):
            super().handle()

    def do_POST(self):
        proxy, body = self.server, self.rfile.read(int(self.headers["Content-Length"]))
        keys, holds = map(base64.b64decode, re.findall(rb'"key":"([^"]*)"', body)), proxy.holds
        if holds and self.path == "/v3/kv/txn" and any(holds.encode() in key for key in keys):
            proxy.held.append(body)
            return
        silent = False
        with proxy.forward(self.path, body) as response:
            self.wfile.write(b"HTTP/1.1 %d etcd\r\nTransfer-Encoding: chunked\r\n\r\n" % response.status)
            for line in response:
                silent = silent or (proxy.silences and b'"events"' in line)
                if not silent:
                    self.wfile.write(b"%x\r\n%s\r\n" % (len(line), line))
            self.wfile.write(b"0\r\n\r\n")


class EtcdProxy(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, etcd_port):
        super().__init__(("127.0.0.1", 0), Handler)
        self.etcd_port = etcd_port
        self.holds, self.held = None, []  # transactions with this text in a key are kept, and never answered
        self.silences = False  # a watch becomes silent for ever at its next change, and stays open

    @contextlib.contextmanager
    def forward(self, path, body):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.etcd_port)) as etcd:
            etcd.request("POST", path, body)
            yield etcd.getresponse()

    def commit(self, body):
        """Returns true if the conditions of the transaction were met."""
        def answer():
            with self.forward("/v3/kv/txn", body) as response:
                return response.status == 200 and json.load(response)
        return wait_until(answer, 60).get("succeeded", False)

    def release(self):
        """Sends all held transactions, also those of earlier calls. Returns the number that etcd has committed."""
        committed = sum(map(self.commit, list(self.held)))
        self.holds = None
        return committed


@contextlib.contextmanager
def proxied_etcd(cluster):
    """Gives each node an EtcdProxy as `node.etcd`. The nodes must not run yet."""
    port = cluster.net.ports.take()
    url = f"http://127.0.0.1:{port}"
    with contextlib.ExitStack() as stack:
        etcd = stack.enter_context(subprocess.Popen(
            ["etcd", "--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", "unix://peer:0"],
            cwd=stack.enter_context(tempfile.TemporaryDirectory(dir=cluster.net.folder)), stderr=subprocess.DEVNULL))
        stack.callback(etcd.kill)
        for node in cluster:
            with cluster.namespaces.inside(node.name) if cluster.namespaces else contextlib.nullcontext():
                node.etcd = stack.enter_context(EtcdProxy(port))
            threading.Thread(target=node.etcd.serve_forever, args=[0.1], daemon=True).start()
            stack.callback(node.etcd.shutdown)
            node.tables["cluster"]["store"] = {"endpoints": [f"http://127.0.0.1:{node.etcd.server_port}"]}
            node.write_config()
        yield cluster
