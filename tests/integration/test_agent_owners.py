"""Private log files, read with the user rights and capabilities of the packaged service."""
import os
import pathlib
import re
import tempfile

import pytest

from harness import namespaces
from harness.appending import append, wait_lines
from harness.senders import TO_FILES, reload
from harness.waiting import wait_until

pytestmark = pytest.mark.skipif(not namespaces.available(), reason="needs root, for namespaces")

UNIT = pathlib.Path(__file__).resolve().parents[2] / "firmware/systemd/posthouse.service"
ADM, WWW, SYSLOG, POSTGRES, SERVICE, APP = 4, 33, 104, 112, 990, 1000
# Owner, group and mode of each entry.
LAYOUTS = {
    "ubuntu": {"": (0, SYSLOG, 0o775), "auth.log": (SYSLOG, ADM, 0o640), "apport.log": (0, ADM, 0o640), "boot.log": (0, 0, 0o600),
               "apache2": (0, ADM, 0o750), "apache2/error.log": (0, ADM, 0o640),
               "nginx": (0, ADM, 0o755), "nginx/access.log": (WWW, ADM, 0o640),
               "postgresql": (0, POSTGRES, 0o1775), "postgresql/main.log": (POSTGRES, ADM, 0o640)},
    "postgresql": {"": (0, POSTGRES, 0o1775), "main.log": (POSTGRES, ADM, 0o640), "slow.log": (POSTGRES, POSTGRES, 0o600)},
    "pod": {"": (0, 0, 0o777), "app.log": (APP, APP, 0o640), "gc.log": (APP, 0, 0o600),
            "jobs": (APP, APP, 0o700), "jobs/1.log": (APP, APP, 0o600)},
}


@pytest.fixture
def tmp_path():
    """Unlike the folder of pytest, the service's user can enter this one."""
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o755)
        yield pathlib.Path(folder)


def lay_out(folder, entries):
    """Each file has its name as its line."""
    for name, (owner, group, mode) in entries.items():
        if name.endswith(".log"):
            append(folder / name, name + "\n")
        else:
            (folder / name).mkdir()
        os.chown(folder / name, owner, group)
        (folder / name).chmod(mode)
    return folder


def service(net, **agent):
    node = net.node("gw", agent={"dir": None, "mode": "tail", "rescan_interval": "1s", **agent}, receiver={"link": None},
                    routes=TO_FILES)
    for path in (node.folder, node.data, node.events_dir):
        os.chown(path, SERVICE, SERVICE)
    names = re.search(r"^AmbientCapabilities=(.*)", UNIT.read_text(), re.M)[1].split()
    capabilities = ",".join("+" + name.removeprefix("CAP_").lower() for name in names)
    node.program = net.folder / "as-service"
    node.program.write_text(f"""#!/usr/bin/env -S unshare --mount sh -e
        mount --bind -o ro {net.folder}/log {net.folder}/log  # as ProtectSystem=strict
        exec setpriv --reuid={SERVICE} --regid={SERVICE} --clear-groups --inh-caps={capabilities} \\
            --ambient-caps={capabilities} "{net.program}" "$@"
        """)
    node.program.chmod(0o755)
    return node.start()


def refused(node):
    return {pathlib.Path(row["path"]).name: row["reason"] for row in node.status()["kept_files"]}


@pytest.mark.parametrize("layout", LAYOUTS)
def test_a_stock_layout_is_read_without_a_setting(net, tmp_path, layout):
    node = service(net, directory=[{"dir": lay_out(tmp_path / "log", LAYOUTS[layout]), "category": "all"}])
    files = sorted(name for name in LAYOUTS[layout] if name.endswith(".log"))
    assert refused(node) == {} and sorted(wait_lines(node, "all", len(files))) == files


@pytest.mark.parametrize("layout, name", [("ubuntu", "auth"), ("pod", "app")])
def test_a_stock_layout_is_read_as_the_agents_own_directory(net, tmp_path, layout, name):
    node = service(net, dir=lay_out(tmp_path / "log", LAYOUTS[layout]))
    assert refused(node) == {} and wait_lines(node, name, 1) == [f"{name}.log"]


@pytest.mark.parametrize("owner", ["root", "0"])
def test_a_trusted_owner_permits_its_files_but_no_link(net, tmp_path, owner):
    logs = lay_out(tmp_path / "log", {"": (0, 0, 0o777), "root.log": (0, 0, 0o600)})
    private = lay_out(tmp_path / "private", {"": (0, 0, 0o755), "a.log": (0, ADM, 0o640), "b.log": (SYSLOG, ADM, 0o640)})
    for name in ("a.log", "b.log"):
        os.link(private / name, logs / name)
    (logs / "soft.log").symlink_to(private / "a.log")
    os.lchown(logs / "soft.log", APP, APP)
    tree = {"dir": logs, "category": "all", "links_into": [private]}
    node = service(net, directory=[tree])
    assert "trusted_owners" in refused(node)["root.log"]
    tree["trusted_owners"] = ["no-such-user"]
    assert 'no user "no-such-user"' in reload(node)
    tree["trusted_owners"] = [owner]
    assert reload(node) is None and wait_lines(node, "all", 1) == ["root.log"]
    wait_until(lambda: set(refused(node)) == {"a.log", "b.log"}, 20, node.status)
    node.wait_idle()
    assert node.total("in") == 1  # once
