"""A ClickHouse server of the Debian package, which a test can kill and start again."""
import shutil
import subprocess
import urllib.error
import urllib.parse
import urllib.request

import pytest
from harness.waiting import wait_until

CONFIG = """<yandex>
  <logger><level>warning</level><console>1</console></logger>
  <listen_host>127.0.0.1</listen_host>
  <http_port>{port}</http_port>
  <path>{folder}/data/</path>
  <tmp_path>{folder}/tmp/</tmp_path>
  <users_config>{folder}/users.xml</users_config>
  <default_profile>default</default_profile>
  <default_database>default</default_database>
  <mark_cache_size>5368709</mark_cache_size>
</yandex>
"""
USERS = """<yandex>
  <profiles><default/></profiles>
  <users><default>
    <password></password><networks><ip>::/0</ip></networks><profile>default</profile><quota>default</quota>
  </default></users>
  <quotas><default/></quotas>
</yandex>
"""


class ClickHouse:
    def __init__(self, folder, port):
        self.program = shutil.which("clickhouse-server")
        if self.program is None:
            pytest.skip("clickhouse-server is not installed")
        self.folder, self.port, self.process = folder, port, None
        for name in ("data", "tmp"):
            (folder / name).mkdir(parents=True)
        (folder / "config.xml").write_text(CONFIG.format(folder=folder, port=port))
        (folder / "users.xml").write_text(USERS)

    def start(self):
        with open(self.folder / "log", "ab") as log:
            self.process = subprocess.Popen([self.program, f"--config-file={self.folder}/config.xml"], cwd=self.folder,
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log)

        def answers():
            assert self.process.poll() is None, (self.folder / "log").read_text()[-2000:]
            try:
                return self.query("SELECT 1") == "1\n"
            except OSError:
                return False

        wait_until(answers, 30, "ClickHouse does not answer")

    def kill(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    def query(self, text):
        """POST, because GET is only for reading."""
        url = f"http://127.0.0.1:{self.port}/?query=" + urllib.parse.quote(text)
        with urllib.request.urlopen(urllib.request.Request(url, data=b""), timeout=30) as response:
            return response.read().decode()
