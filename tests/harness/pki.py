"""Certificates for tests."""
import subprocess


class Pki:
    """Certificates made by the product itself: `pki init`, `pki issue`."""

    def __init__(self, net, name):
        self.node = net
        self.folder = net.folder / name
        self.program = net.program
        self.run("init", str(self.folder))

    def run(self, *arguments):
        done = subprocess.run([str(self.program), "pki", *arguments], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        assert done.returncode == 0, done.stderr
        return done

    def issue(self, name, *more):
        self.run("issue", str(self.folder), name, "--ip", "127.0.0.1", "--dns", "localhost", *more)

        def one(*patterns):
            found = [path for pattern in patterns for path in self.folder.rglob(pattern)]
            assert found, (patterns, sorted(self.folder.rglob("*")))
            return found[0]

        key = one(f"{name}.key", f"{name}/key.pem", f"{name}-key.pem", f"{name}/*.key")
        assert key.stat().st_mode & 0o077 == 0, f"the key {key} can be read by others"
        return {"ca": one("ca.crt", "ca.pem"), "cert": one(f"{name}.crt", f"{name}.pem", f"{name}/cert.pem", f"{name}/*.crt"),
                "key": key}
