"""OpenSearch as a single node on loopback. A test can end it, and start it again on the same port with the same data."""
import json
import os
import shutil
import subprocess
import urllib.error
import urllib.parse
import urllib.request

from harness import servers
from harness.waiting import patience, wait_until

# The package starts two more JVMs to compute its options, and asks for 1 GB.
JAVA_OPTIONS = ["-Xms256m", "-Xmx768m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dfile.encoding=UTF-8",
                "-Dlog4j2.disable.jmx=true", "-Djava.locale.providers=SPI,CLDR", "--enable-native-access=ALL-UNNAMED"]
LOGGING = """appender.console.type = Console
appender.console.name = console
appender.console.layout.type = PatternLayout
appender.console.layout.pattern = %d %p %c{1} %m%n
rootLogger.level = warn
rootLogger.appenderRef.console.ref = console
"""
# An index that has no document yet lacks even these fields.
ARRIVAL = ({"_index": {"unmapped_type": "keyword"}}, {"_seq_no": {"unmapped_type": "long"}})
PAGE = 10_000  # index.max_result_window


class OpenSearch:
    """`settings`: further lines of opensearch.yml. It takes about 20 s to start, so tests should share one."""

    def __init__(self, folder, ports, settings=None):
        self.folder, self.port, self.process = folder, ports.take(), None
        self.url, self.log = f"http://127.0.0.1:{self.port}", folder / "log"
        for name in ("config", "tmp"):
            (folder / name).mkdir(parents=True)
        given = {"discovery.type": "single-node", "network.host": "127.0.0.1", "http.port": self.port,
                 "transport.port": ports.take(), "path.data": folder / "data", "path.logs": folder / "logs",
                 "cluster.routing.allocation.disk.threshold_enabled": "false", **(settings or {})}
        (folder / "config/opensearch.yml").write_text("".join(f"{key}: {value}\n" for key, value in given.items()))
        (folder / "config/log4j2.properties").write_text(LOGGING)

    def launch(self):
        """Starts the process, and does not wait for it."""
        home = servers.path("conda/libexec/opensearch")
        # OpenSearch refuses to run as root. In a user namespace it has another id, and can still open the test's files.
        user = [shutil.which("unshare"), "--map-user=65534", "--map-group=65534"] if os.geteuid() == 0 else []
        command = [*user, servers.path("conda/bin/java"), *JAVA_OPTIONS, f"-javaagent:{home}/agent/opensearch-agent.jar",
                   f"-Djava.io.tmpdir={self.folder}/tmp", f"-Dopensearch.path.home={home}",
                   f"-Dopensearch.path.conf={self.folder}/config", "-Dopensearch.distribution.type=tar",
                   "-cp", f"{home}/lib/*", "org.opensearch.bootstrap.OpenSearch"]
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(command, cwd=self.folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        return self

    def wait_ready(self):
        def answers():
            assert self.process.poll() is None, self.log.read_text()[-4000:]
            try:
                return self.request("GET", "/_cluster/health?wait_for_status=yellow&timeout=1s")[0] == 200
            except OSError:
                return False

        wait_until(answers, 180, lambda: self.log.read_text()[-4000:], step=0.5)
        return self

    def start(self):
        return self.launch().wait_ready()

    def end(self):
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None

    def request(self, method, path, body=None):
        """Returns the status and the JSON of the response."""
        data = None if body is None else json.dumps(body).encode()
        url = self.url + urllib.parse.quote(path, safe="/?&=*,%")
        request = urllib.request.Request(url, data, {"Content-Type": "application/json"}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=patience(60)) as response:
                return response.status, json.load(response)
        except urllib.error.HTTPError as error:
            with error:
                return error.code, json.load(error)

    def call(self, method, path, body=None):
        """Returns the JSON of a request that must succeed."""
        status, answer = self.request(method, path, body)
        assert status < 300, (method, path, status, answer)
        return answer

    def configure(self, settings):
        """Changes settings of the cluster. None restores a default."""
        self.call("PUT", "/_cluster/settings", {"persistent": settings})

    def indices(self):
        return sorted(row["index"] for row in self.call("GET", "/_cat/indices?format=json"))

    def count(self, index, query=None):
        """Returns 0 while the index is missing, closed or starting."""
        self.request("POST", f"/{index}/_refresh")
        status, answer = self.request("POST", f"/{index}/_count", {"query": query or {"match_all": {}}})
        return answer["count"] if status == 200 else 0

    def documents(self, index, query=None, sort=ARRIVAL):
        """Returns the documents that a search finds; none while the index is missing, closed or starting. `index` may be a
        pattern. By default, those of an index are in the order of their arrival."""
        self.request("POST", f"/{index}/_refresh")
        search, found = {"query": query or {"match_all": {}}, "sort": list(sort), "size": PAGE}, []
        while True:
            status, answer = self.request("POST", f"/{index}/_search", search)
            assert status != 400 or answer["error"]["type"] == "index_closed_exception", answer
            hits = answer["hits"]["hits"] if status == 200 else []
            found += [hit["_source"] for hit in hits]
            if len(hits) < PAGE:
                return found
            search["search_after"] = hits[-1]["sort"]
