"""The container image in namespaces, and the examples for Compose and Kubernetes. PH_CONTAINER names the OCI layout of
`tools/dev container`; without it, the tests make an image of the program under test."""
import contextlib
import http.client
import json
import os
import pathlib
import re
import shutil
import signal
import ssl
import subprocess
import types

from harness import containers, mqtt, namespaces
from harness.appending import append, wait_lines
from harness.containers import SECONDS, TREE, USER, Container
from harness.dashboard_client import Browser
from harness.node import binary
from harness.waiting import patience, wait_until
import pytest
import yaml

pytestmark = pytest.mark.skipif(not namespaces.available(), reason="needs root, for namespaces")


@pytest.fixture(scope="module")
def bundle(tmp_path_factory):
    folder = tmp_path_factory.mktemp("image")
    yield containers.unpack(os.environ.get("PH_CONTAINER") or containers.build_image(binary(), folder), folder)
    shutil.rmtree(folder)


@pytest.fixture
def make(bundle, tmp_path):
    """Returns a function that makes a container, by default in a network of its own with loopback only."""
    made = []

    def make(name="box", network=None):
        if not network:
            with namespaces.entered(None):
                network = namespaces.open_current()
        made.append(Container(bundle, tmp_path / name, network))
        return made[-1]

    yield make
    for one in made:
        one.end()
        one.network.close()
        print(f"--- last of the log of {one.name}\n{one.log()[-3000:]}")


def connect(box, user=None, port=8883, authority=None):
    client = mqtt.Client(port, connect=False)
    if user:
        client.paho.username_pw_set(user, "secret")
    if authority:
        client.paho.tls_set(str(authority))
        client.paho.tls_insecure_set(True)  # the address is not in the certificate
    elif port >= 8883:
        client.paho.tls_set_context(ssl.create_default_context(cadata=box.output("config", "ca").decode()))
    with namespaces.entered(box.network):
        return client.connect()


def admits(box, user, **options):
    with contextlib.closing(connect(box, user, **options)) as client:
        return client.connack[1] == 0


def configuration(box):
    return (box.volume / "config/posthouse.toml").read_bytes()


def states(box):
    return [row["state"] for row in box.document("config", "history")["data"]]


def test_the_image_has_two_programs_and_the_licences_of_its_packages(bundle):
    root = bundle / "rootfs"
    assert sorted(str(path.relative_to(root)) for path in root.glob("**/*bin/*")) == ["usr/bin/etcd", "usr/bin/posthouse"]
    assert not [path for path in root.rglob("*") if path.lstat().st_mode & 0o6000]
    packages = re.findall(r"^Package: (\S+)", (root / "var/lib/dpkg/status").read_text(), re.M)
    assert {"etcd-server", "libc6", "libleveldb1d", "librdkafka1", "ca-certificates"} <= set(packages)
    assert all((root / f"usr/share/doc/{name}/copyright").stat().st_size for name in packages)
    assert (root / "usr/share/common-licenses/Apache-2.0").exists()
    spec = json.loads((bundle / "config.json").read_text())
    assert spec["process"]["user"]["uid"] == spec["process"]["user"]["gid"] == USER
    assert [one["destination"] for one in spec["mounts"] if not re.match("/(proc|dev|sys)", one["destination"])] == [
        "/var/lib/posthouse"]


def test_without_a_configuration_it_serves_mqtt_and_prints_the_setup_code(make):
    box = make().start().wait_log("dashboard setup code")
    tables = {"api": {"bind": "127.0.0.1:18083"}, "tls": {"ca": box.volume / "config/tls/ca.crt"}}
    with namespaces.entered(box.network):
        browser = Browser(types.SimpleNamespace(tables=tables)).log_in(code=re.search(r"setup code: (\S+)", box.log())[1])
        assert browser.logged_in()
    assert not admits(box, None)
    with pytest.raises(ConnectionRefusedError):
        connect(box, port=1883)
    box.output("users", "add", "ann", "--stdin", given=b"secret\n")
    with contextlib.closing(connect(box, "ann")) as client:
        client.publish("kept", b"over the stop", qos=1, retain=True)
    box.output(*yaml.safe_load((TREE / "config/compose.yaml").read_text())["services"]["posthouse"]["healthcheck"]["test"][2:])
    assert box.stop() == 0 and "posthouse_stopped clean=true" in box.log()

    box.name = "successor"  # a new container has another host name
    assert box.start().document("status")["node"] == "box"
    with contextlib.closing(connect(box, "ann")) as client:
        client.subscribe("kept", 1)
        assert wait_until(client.payloads, SECONDS) == [b"over the stop"]
    assert box.stop() == 0 and "setup code" not in box.log()


def test_a_restart_keeps_the_container_and_process_one_reaps_the_timer(make):
    box = make().start()
    first = configuration(box)
    assert b"has no revision yet" in box.output("config", "history")
    done = box.document("config", "apply", "--confirm", "1h", given=first + b"[broker]\nworkers = 3\n")
    assert done["restart"] == ["broker.workers"] and "broker_sized workers=3" in box.log()
    assert len(containers.children(box.process_one())) == 2
    box.output("config", "confirm")
    wait_until(lambda: len(containers.children(box.process_one())) == 1, SECONDS)
    box.output("config", "rollback")
    assert configuration(box) == first
    box.send_signal(signal.SIGHUP)
    box.wait_log("configuration_reloaded")
    assert box.stop() == 0


@pytest.mark.parametrize("user", [USER, 0])
def test_the_start_after_a_kill_takes_back_an_unconfirmed_change(make, user):
    box = make()
    first = configuration(box.start())
    box.output("config", "apply", "--confirm", "1h", given=first.replace(b":8883", b":8884"), user=user)
    assert not admits(box, None, port=8884)
    assert box.stop(signal.SIGKILL) != 0
    assert configuration(box.start()) == first and states(box) == ["applied", "reverted"]
    assert not admits(box, None)


@pytest.mark.parametrize("options", [["--private-keys"], []])
def test_a_backup_is_restored_in_another_container(make, options):
    old = make("old").start()
    old.output("users", "add", "ann", "--stdin", given=b"secret\n")
    new = make("new").start()
    new.output("restore", "--no-confirm", given=old.output("backup", *options))
    assert new.document("status")["node"] == "old" and admits(new, "ann")


def test_a_mounted_configuration_replaces_that_of_the_volume(make, tmp_path):
    box = make()
    box.mounts["/etc/posthouse"] = tmp_path / "etc"
    containers.project(tmp_path / "etc", {"other.toml": ""})
    assert box.launch().wait() == 2 and "/etc/posthouse/posthouse.toml" in box.log()
    text = '[[listener]]\nbind = "127.0.0.1:1885"\n'
    containers.project(tmp_path / "etc", {"posthouse.toml": text})
    assert admits(box.start(), None, port=1885)
    refused = box.run("config", "apply", given=text.replace("1885", "1886").encode())
    assert refused.returncode == 1 and b"/etc/posthouse/revisions" in refused.stderr and b"at its source" in refused.stderr
    assert box.stop() == 0 and not (box.volume / "config").exists()

    box.mounts.clear()
    assert box.launch().wait() == 1 and "has the data of a node, but no configuration" in box.log()


@pytest.mark.parametrize("key, text", [
    ("node.data_dir", '[node]\ndata_dir = "/tmp/data"\n'),
    ("node.data_dir", '[node]\ndata_dir = "/srv/data"\n'),
    ("receiver.dir", '[agent]\ndir = "/tmp/in"\n[receiver]\ndir = "/tmp/events"\n[[route]]\nname = "all"\nto = ["files"]\n')],
    ids=["tmpfs", "root", "events"])
def test_a_node_does_not_start_with_its_events_outside_of_a_volume(make, tmp_path, key, text):
    box = make()
    box.mounts["/etc/posthouse"] = tmp_path / "etc"
    containers.project(tmp_path / "etc", {"posthouse.toml": text + '[[listener]]\nbind = "127.0.0.1:1885"\n'})
    assert box.launch().wait() == 2 and re.search(f"`{key}`: .* is in no volume", box.log())


def test_verbs_reach_the_node_while_its_mounted_configuration_is_invalid(make, tmp_path):
    box = make()
    box.mounts["/etc/posthouse"] = tmp_path / "etc"
    containers.project(tmp_path / "etc", {"posthouse.toml": '[node]\nname = "mq-7"\n[[listener]]\nbind = "127.0.0.1:1885"\n'})
    box.start()
    containers.project(tmp_path / "etc", {"posthouse.toml": "[[listener]\n"})
    done = box.run("status")
    assert done.returncode == 0 and b"mq-7" in done.stdout, done.stderr


class StatefulSet:
    """The pods of config/kubernetes.yaml, with its mounts and probes. A file of hosts stands for the headless Service."""

    def __init__(self, make, folder, network):
        found = {one["kind"]: one for one in yaml.safe_load_all((TREE / "config/kubernetes.yaml").read_text())}
        spec, self.files = found["StatefulSet"]["spec"], found["ConfigMap"]["data"]
        self.container, = spec["template"]["spec"]["containers"]
        self.folder, self.network, self.domain = folder, network, spec["serviceName"]
        self.pods = [make(f"{found['StatefulSet']['metadata']['name']}-{n}", network.hosts[n]) for n in range(spec["replicas"])]
        self.write_hosts()
        containers.project(folder / "config", self.files)
        self.issue_certificates(spec["template"]["spec"]["securityContext"]["fsGroup"])
        for pod in self.pods:
            pod.mounts["/etc/hosts"] = folder / "hosts"
            for mount in self.container["volumeMounts"]:
                inner = mount.get("subPath") or mount.get("subPathExpr", "").replace("$(POD_NAME)", pod.name)
                if mount["name"] not in ("data", "tmp"):  # each container has its own
                    pod.mounts[mount["mountPath"]] = folder / mount["name"] / inner

    def write_hosts(self):
        (self.folder / "hosts").write_text("".join(f"{self.network.addresses[n]} {pod.name}.{self.domain}\n"
                                                   for n, pod in enumerate(self.pods)))

    def issue_certificates(self, group):
        """Runs the commands of the manual, with the program of the image."""
        root = self.pods[0].bundle / "rootfs"
        commands = [["init", "/tmp/tls"]] + [["issue", "/tmp/tls", pod.name, "--dns", f"{pod.name}.{self.domain}"]
                                             for pod in self.pods]
        for command in commands:
            subprocess.run(["chroot", root, "/usr/bin/posthouse", "pki", *command], check=True, stdout=subprocess.DEVNULL)
        for path in pathlib.Path(shutil.move(root / "tmp/tls", self.folder / "tls")).iterdir():
            os.chown(path, 0, group)
            path.chmod(0o440)

    def move(self, number):
        """Gives a pod another address, as its successor has."""
        old = self.network.addresses[number]
        new = self.network.addresses[number] = f"{old.rpartition('.')[0]}.{100 + number}"
        with self.network.inside(number):
            namespaces.ip(f"address delete {old}/24 dev eth0", f"address add {new}/24 dev eth0")
        self.write_hosts()

    def probe(self, number, kind):
        request = self.container[kind]["httpGet"]
        port, = (one["containerPort"] for one in self.container["ports"] if one["name"] == request["port"])
        assert request["scheme"] == "HTTPS"
        unchecked = ssl._create_unverified_context()  # as the kubelet's
        with contextlib.closing(http.client.HTTPSConnection(self.network.addresses[number], port, timeout=patience(SECONDS),
                                                            context=unchecked)) as connection:
            connection.request("GET", request["path"])
            return connection.getresponse().status

    def wait_ready(self):
        wait_until(lambda: all(self.probe(n, "readinessProbe") == 200 for n in range(len(self.pods))), 2 * SECONDS, step=0.5)


def test_the_stateful_set_forms_a_cluster_and_survives_new_addresses(make, tmp_path):
    network = namespaces.Namespaces(range(3))
    try:
        cores = StatefulSet(make, tmp_path, network)
        first, second, third = cores.pods
        secure = {"port": 8883, "authority": tmp_path / "tls/ca.crt"}
        first.start()
        assert [cores.probe(0, kind) for kind in ("startupProbe", "livenessProbe", "readinessProbe")] == [200, 200, 503]
        for pod in (second, third):
            pod.start()
        cores.wait_ready()

        def complete(pod):
            membership = pod.document("cluster", "status")["membership"]
            return membership["quorum"] and [row["state"] for row in membership["members"]] == ["active"] * 3

        def carries(user):
            wait_until(lambda: all(map(complete, cores.pods)), SECONDS, step=0.5)
            first.output("users", "add", user, "--stdin", given=b"secret\n")
            wait_until(lambda: admits(second, user, **secure) and admits(third, user, **secure), SECONDS, step=0.5)
            with contextlib.closing(connect(second, user, **secure)) as reader, \
                    contextlib.closing(connect(third, user, **secure)) as writer:
                reader.subscribe(user, 1)
                writer.publish(user, b"across", qos=1)
                return wait_until(reader.payloads, SECONDS) == [b"across"]

        assert carries("ann")
        added = '[[listener]]\nname = "local"\nbind = "127.0.0.1:1883"\n'
        containers.project(tmp_path / "config", {"posthouse.toml": cores.files["posthouse.toml"] + added})
        assert all(admits(pod.wait_log("configuration_reloaded"), None, port=1883) for pod in cores.pods)
        first.output("config", "apply", "--no-confirm", given=first.output("config", "export") + b"[broker]\ninflight_max = 7\n")

        assert [pod.stop() for pod in cores.pods] == [0, 0, 0]
        for number in range(3):
            cores.move(number)
        for pod in cores.pods:
            pod.start()
        cores.wait_ready()
        assert carries("bob") and b"inflight_max = 7" in third.output("config", "export")
    finally:
        network.end()


def test_the_daemon_set_delivers_the_logs_of_two_hosts_over_a_restart(make, net, tmp_path):
    found = {one["kind"]: one for one in yaml.safe_load_all((TREE / "config/kubernetes-logs.yaml").read_text())}
    spec, tls = found["DaemonSet"]["spec"]["template"]["spec"], tmp_path / "tls"
    mounts = {one["name"]: one["mountPath"] for one in spec["containers"][0]["volumeMounts"]}
    assert set(mounts) == {one["name"] for one in spec["volumes"]} and mounts["data"] == "/var/lib/posthouse"
    for command in (["init", tls], ["issue", tls, "pod-logs"], ["issue", tls, "far", "--ip", "127.0.0.1"]):
        subprocess.run([binary(), "pki", *command], check=True, stdout=subprocess.DEVNULL)
    far = net.node("far", receiver={}, routes=[{"name": "all", "to": ["files"]}],
                   tls={"ca": tls / "ca.crt", "cert": tls / "far.crt", "key": tls / "far.key"}).start()
    text, replaced = re.subn(r"logs\.example:3706", far.link, found["ConfigMap"]["data"]["posthouse.toml"])
    assert replaced == 1
    containers.project(tmp_path / "config", {"posthouse.toml": text})

    def write(pod, container, line):
        append(pod.folder / f"pods/shop_cart-{line}_1f/{container}/0.log", f"2026-12-27T07:36:59.123456789Z stdout F {line}\n")

    pods = [make(name, namespaces.open_current()) for name in ("a", "b")]
    for pod in pods:
        user = pod.spec["user"] = {"uid": spec["securityContext"]["runAsUser"], "gid": spec["securityContext"]["runAsGroup"]}
        os.chown(pod.volume, user["uid"], user["gid"])
        pod.mounts = {mounts["config"]: tmp_path / "config", mounts["tls"]: tls, mounts["pods"]: pod.folder / "pods"}
        write(pod, "app", pod.name)
        write(pod, spec["containers"][0]["name"], "own")
        pod.start()
    wait_lines(far, "k8s_shop_app", 2)
    pods[0].send_signal(signal.SIGTERM)
    assert pods[0].wait() == 0
    write(pods[0], "app", "later")
    pods[0].start()
    assert sorted(wait_lines(far, "k8s_shop_app", 3)) == ["a", "b", "later"]
    assert os.listdir(far.events_dir) == ["k8s_shop_app"] and far.status()["alarms"] == []
