"""A headless Chromium that runs the steps of appliance/dashboard/tests. It saves screenshots in $PH_SCREENSHOTS, if that is set."""
import json
import os
import pathlib
import select
import shutil
import subprocess

from harness.dashboard_client import PASSWORD
from harness.waiting import patience

DASHBOARD = pathlib.Path(__file__).resolve().parents[2] / "appliance/dashboard"
WAIT_SECONDS = 60  # for each condition of a step


def installed():
    return bool(shutil.which("chromium") and shutil.which("node") and (DASHBOARD / "node_modules/playwright-core").is_dir())


def url_of(node):
    return f"{'https' if 'tls' in node.tables else 'http'}://{node.tables['api']['bind']}/"


class Chromium:
    def __init__(self):
        command = ["node", DASHBOARD / "tests/driver.js", shutil.which("chromium"), os.environ.get("PH_SCREENSHOTS", "")]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.account = None

    def run(self, step, *arguments):
        """Returns the result of a step. Each step also fails if the page sends a request to another host."""
        seconds = patience(WAIT_SECONDS)
        print(json.dumps({"step": step, "arguments": arguments, "timeout_ms": 1000 * seconds}), file=self.process.stdin, flush=True)
        if not select.select([self.process.stdout], [], [], 10 * seconds)[0]:
            self.close()
        line = self.process.stdout.readline()
        assert line, f"the browser has ended during {step}"
        response = json.loads(line)
        if "error" in response:
            self.account = None
            raise AssertionError(response["error"])
        return response.get("result")

    def sign_in(self, node, name="admin", password=PASSWORD):
        self.run("signsIn", url_of(node), name, password)
        self.account = (node, name)

    def close(self):
        self.process.stdin.close()
        try:
            self.process.wait(patience(20))
        except subprocess.TimeoutExpired:
            self.process.kill()  # Chromium ends with its pipe
            self.process.wait()
