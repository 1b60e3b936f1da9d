"""Runs the container image in namespaces, as an engine would: umoci unpacks it and derives the process from its
configuration. The root is read-only, and the process has no capability. It needs root. The runtime crun is not used,
because it refuses machines that have control groups of both versions."""
import json
import os
import pathlib
import shlex
import shutil
import signal
import subprocess
import sys

from harness import namespaces
from harness.node import binary
from harness.waiting import patience, wait_until

TREE = pathlib.Path(__file__).resolve().parents[2]
SECONDS = 60
USER = 1883
# Runs as process 1 of the new namespaces. Arguments: the folder of the container, the unpacked image, and the host name.
PREPARE = """cd "$1"
mkdir -p layer root
mount -t tmpfs tmpfs layer
mkdir layer/upper layer/work
mount -t overlay overlay -o "lowerdir=$2,upperdir=layer/upper,workdir=layer/work" root
mkdir root/proc root/sys root/dev
mount -t proc proc root/proc
mount -t sysfs -o ro sysfs root/sys
mount -t tmpfs tmpfs root/tmp
mount --bind volume root/var/lib/posthouse
echo "$3" >/proc/sys/kernel/hostname
attach() {
  mkdir -p "$(dirname "root$2")"
  if [ -d "$1" ]; then mkdir "root$2"; else touch "root$2"; fi
  mount --bind -o ro "$1" "root$2"
}
for device in null zero random urandom; do attach /dev/$device /dev/$device; done
"""


def own_root():
    """Returns the Debian of this machine, with the C++ library that the program loads. That of GCC 16 is in no package."""
    sys.path.append(str(TREE / "tools/container"))
    from debian_root import DebianRoot

    name = "/libstdc++.so.6"
    listed = subprocess.check_output(["ldd", binary()], text=True).split()
    loaded = os.path.realpath(next(word for word in listed if word.endswith(name)))

    class OwnRoot(DebianRoot):
        def resolve(self, path):
            real, links = super().resolve(path)
            return (loaded, links | {path: loaded}) if path.endswith(name) else (real, links)

    root = OwnRoot(pathlib.Path("/"))
    root.owners[loaded] = next(package for package in root.stanzas if package.startswith("libstdc++6:"))
    return root


def build_image(program, folder):
    """Returns an image of this program, with the libraries and the etcd of this machine instead of those of Debian 13."""
    sys.path.append(str(TREE / "tools/container"))
    import contents
    import elf
    import oci

    stripped = folder / "posthouse"
    subprocess.run(["strip", "-o", stripped, program], check=True)
    architecture = {"x86-64": "amd64", "arm64": "arm64"}[elf.architecture(stripped)]
    layout = oci.Layout(folder, "test", 1767225600, compression=1)
    layers = [contents.system(own_root(), stripped), contents.program(stripped)]
    layout.add(architecture, layers, contents.PROCESS)
    layout.finish()
    layout.validate(architecture)
    return layout.folder


def unpack(layout, folder):
    """Returns the runtime bundle of the image for this machine."""
    subprocess.run(["skopeo", "copy", "--quiet", f"oci:{layout}", f"oci:{folder}/single:image"], check=True)
    subprocess.run(["umoci", "unpack", "--image", f"{folder}/single:image", folder / "bundle"], check=True)
    return folder / "bundle"


def project(folder, files):
    """Writes the files as Kubernetes does for a ConfigMap: to a new directory, at which the link ..data then points."""
    folder.mkdir(exist_ok=True)
    old = (folder / "..data").resolve() if (folder / "..data").exists() else None
    new = folder / f"..{int(old.name[2:]) + 1 if old else 1}"
    new.mkdir()
    for name, text in files.items():
        (new / name).write_text(text)
    (folder / "..data_tmp").symlink_to(new.name)
    (folder / "..data_tmp").rename(folder / "..data")
    for name in files:
        if not (folder / name).is_symlink():
            (folder / name).symlink_to(f"..data/{name}")
    if old:
        shutil.rmtree(old)


def children(pid):
    """Includes those that have ended and are not reaped."""
    return [int(one) for one in pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


class Container:
    def __init__(self, bundle, folder, network):
        """`network`: an open network namespace. The name of the folder is the host name."""
        self.bundle, self.folder, self.network, self.name = bundle, folder, network, folder.name
        self.volume = folder / "volume"
        self.volume.mkdir(parents=True)
        template = (bundle / "rootfs/var/lib/posthouse").stat()  # an engine gives its owner to a new volume
        os.chown(self.volume, template.st_uid, template.st_gid)
        self.mounts = {}  # read-only: path in the container, and path on this machine
        self.process = None
        self.spec = json.loads((bundle / "config.json").read_text())["process"]
        self.environment = dict(one.split("=", 1) for one in self.spec["env"])

    def launch(self):
        user = self.spec["user"]
        command = ["setpriv", "--no-new-privs", "unshare", "--root=root", f"--wd={self.spec['cwd']}", f"--setuid={user['uid']}",
                   f"--setgid={user['gid']}", *self.spec["args"]]
        script = [PREPARE, *(shlex.join(["attach", str(source), path]) for path, source in self.mounts.items()),
                  "mount -o remount,bind,ro root", "exec " + shlex.join(command)]
        with open(self.folder / "log", "wb") as log, namespaces.entered(self.network):
            self.process = subprocess.Popen(["unshare", "--mount", "--uts", "--ipc", "--pid", "--kill-child", "sh", "-ec",
                                             "\n".join(script), "sh", self.folder, self.bundle / "rootfs", self.name],
                                            env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        return self

    def start(self):
        return self.launch().wait_log("posthouse_ready")

    def log(self):
        return (self.folder / "log").read_text(errors="replace") if (self.folder / "log").exists() else ""

    def wait_log(self, text):
        def found():
            assert self.process.poll() is None, self.log()
            return text in self.log()

        wait_until(found, SECONDS, lambda: f"{text} in the log of {self.name}:\n{self.log()[-3000:]}")
        return self

    def run(self, *arguments, given=b"", user=USER):
        """Runs posthouse in the container, as `docker exec` does."""
        enter = ["nsenter", f"--target={self.process_one()}", "--mount", "--uts", "--ipc", "--pid", "--net", "--root", "--wd",
                 f"--setuid={user}", f"--setgid={user}"]
        return subprocess.run([*enter, "posthouse", *arguments], input=given, capture_output=True, env=self.environment,
                              timeout=patience(2 * SECONDS))

    def output(self, *arguments, **options):
        done = self.run(*arguments, **options)
        assert done.returncode == 0, (done, self.log()[-3000:])
        return done.stdout

    def document(self, *arguments, **options):
        return json.loads(self.output(*arguments, "--json", **options))

    def process_one(self):
        return children(self.process.pid)[0]

    def send_signal(self, number):
        os.kill(self.process_one(), number)

    def wait(self):
        """Returns the exit code."""
        code, self.process = self.process.wait(patience(SECONDS)), None
        return code

    def stop(self, number=signal.SIGTERM):
        self.send_signal(number)
        return self.wait()

    def end(self):
        if self.process and self.process.poll() is None:
            for pid in children(self.process.pid):  # the change of its user has cancelled --kill-child
                os.kill(pid, signal.SIGKILL)
            self.process.kill()
            self.wait()
