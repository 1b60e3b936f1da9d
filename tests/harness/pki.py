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


class Authority:
    """A CA of ours, its certificates, and its revocation list made with openssl."""

    def __init__(self, program, folder):
        self.program, self.folder = program, folder
        self.run("pki", "init", str(folder))
        self.index = folder / "index.txt"
        self.index.write_text("")
        (folder / "ca.cnf").write_text(
            f"[ca]\ndefault_ca = x\n[x]\ndatabase = {self.index}\ncertificate = {folder}/ca.crt\n"
            f"private_key = {folder}/ca.key\ndefault_md = sha256\n")

    def run(self, *arguments):
        subprocess.run([str(self.program), *arguments], check=True, stdout=subprocess.DEVNULL)

    def issue(self, name):
        self.run("pki", "issue", str(self.folder), name, "--ip", "127.0.0.1")
        return self.folder / f"{name}.crt", self.folder / f"{name}.key"

    @property
    def ca(self):
        return self.folder / "ca.crt"

    @property
    def crl(self):
        return self.folder / "ca.crl"

    def openssl(self, *arguments):
        subprocess.run(["openssl", "ca", "-config", str(self.folder / "ca.cnf"), *arguments], check=True,
                       stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def revoke(self, name):
        self.openssl("-revoke", str(self.folder / f"{name}.crt"))

    def write_crl(self, *life):
        self.openssl("-gencrl", "-out", str(self.crl), *(life or ("-crldays", "30")))
