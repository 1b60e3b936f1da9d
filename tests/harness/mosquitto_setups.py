"""Generates configurations of Mosquitto 2.0 from the options that bear on access, with the files that they name."""
import base64
import glob
import hashlib
import json
import subprocess

PASSWORDS = {"ann": "a", "bob": "b", "eve": "e"}
PSK = "00112233445566778899aabbccddeeff"
FILTERS = ["#", "a/#", "a/+", "a/1", "a/secret", "b/#", "b/1", "+/1", "m/#", "m/a/#", "50%c/#", "eq a", "$SYS/#", "$x/#"]
PATTERNS = ["u/%u/#", "c/%c", "m/u/%u/#", "a/1", "u/%u/key", "+/%u/#"]
DYNAMIC_SECURITY = next(iter(glob.glob("/usr/lib/*/mosquitto_dynamic_security.so")), None)


class Authorities:
    """Two authorities. `a` has signed the server, ann, and eve, whom it has revoked; `b` has signed bob."""

    def __init__(self, program, folder):
        self.a, self.b = folder / "a", folder / "b"
        for words in (["init", self.a], ["init", self.b], ["issue", self.a, "server", "--ip", "127.0.0.1"],
                      ["issue", self.a, "ann"],
                      ["issue", self.a, "eve"], ["issue", self.b, "bob"], ["revoke", self.a, "eve"]):
            subprocess.run([str(program), "pki", *map(str, words)], check=True, stdout=subprocess.DEVNULL)

    def files_of(self, name):
        folder = self.b if name == "bob" else self.a
        return folder / f"{name}.crt", folder / f"{name}.key"


def hash_parts(rng, password):
    salt = rng.randbytes(12)
    return base64.b64encode(salt).decode(), base64.b64encode(hashlib.pbkdf2_hmac("sha512", password.encode(), salt, 101)).decode()


def is_on(lines, option):
    return any(line.startswith((f"{option} true", f"{option} 1")) for line in lines)


class Setup:
    """`exact` is false if the configuration has an option that the converter may answer with less access."""

    def __init__(self, rng, folder, authorities, ports):
        self.rng, self.folder, self.authorities, self.ports = rng, folder, authorities, ports
        self.exact, self.files, self.has_psk, self.mounted = True, 0, False, set()
        self.clients, self.by_identity = [], {}
        self.per_listener = self.chance(0.5)
        main = [self.flag("per_listener_settings", self.per_listener), "user root"]
        included = []
        if self.chance(0.2):
            main.append("clientid_prefixes dev-")
        shared = [] if self.per_listener else self.access()
        for number, port in enumerate(ports):
            default = number == 0 and self.chance(0.3)
            lines = [f"port {port}", "bind_address 127.0.0.1"] if default else [f"listener {port} 127.0.0.1{self.comment()}"]
            lines += self.transport(default) + (self.access() if self.per_listener else [])
            self.mounted |= {port} if "mount_point m/" in lines else set()
            if is_on(lines, "use_identity_as_username"):
                self.by_identity[port] = self.clients, is_on(lines, "use_username_as_clientid")
            self.exact &= not (default and self.per_listener) or any(line.startswith("allow_anonymous") for line in lines)
            (included if number > 0 and self.chance(0.4) else main).extend(lines)
        for line in shared:  # a plugin and its option are one item
            rng.choice([main, included]).append(line)
        if not self.per_listener and self.chance(0.3):
            included.append(self.flag("allow_anonymous", self.chance(0.5)))
        self.exact &= sum(line.startswith("plugin ") for line in main + included) < 2  # Mosquitto mixes their files
        (folder / "d").mkdir()
        (folder / "d/more.conf").write_text("\n".join(included) + "\n")
        main.append(f"include_dir {folder}/d")
        if not self.per_listener and self.chance(0.15):
            main.append(self.flag("allow_anonymous", self.chance(0.5)))
        self.path = folder / "mosquitto.conf"
        self.path.write_text("\n".join(main) + "\n")

    def bars(self, port, identity, client_id):
        """Returns whether posthouse must refuse this certificate or key because of its user's `disabled` or `clientid`.
        Mosquitto checks these only together with a password."""
        clients, renamed = self.by_identity.get(port, ([], False))
        client_id = identity if renamed else client_id
        return self.exact and any(client.get("disabled") or client.get("clientid", client_id) != client_id
                                  for client in clients if client["username"] == identity)

    def chance(self, share):
        return self.rng.random() < share

    def comment(self):
        return self.rng.choice(["", "", " # a comment", " #false"])

    def flag(self, name, on):
        return f"{name} {self.rng.choice(['true', '1'] if on else ['false', '0'])}{self.comment()}"

    def file(self, text):
        self.files += 1
        path = self.folder / f"file-{self.files}"
        path.write_text(text)
        return path

    def transport(self, default):
        kind, lines = self.rng.choice(["plain", "plain", "tls", "tls", "psk"]), []
        identity = self.chance(0.4)
        if kind == "tls":
            certificate, key = self.authorities.files_of("server")
            required = self.chance(0.7)
            lines += [f"certfile {certificate}", f"keyfile {key}", self.flag("require_certificate", required),
                      f"cafile {self.rng.choice([self.authorities.a, self.authorities.a, self.authorities.b])}/ca.crt"]
            lines += [f"crlfile {self.authorities.a}/ca.crl"] * self.chance(0.5)
            lines += [self.flag("use_identity_as_username", identity and required)]
        if kind == "psk":
            self.has_psk = True
            lines += ["psk_hint site", self.flag("use_identity_as_username", identity)]
        if self.chance(0.1):
            self.exact = False
            lines.append(self.rng.choice(["tls_version tlsv1.3", "ciphers AES256-SHA", "use_subject_as_username true",
                                          "require_certificate true",
                                          "use_identity_as_username true", "bind_interface lo"]))
        lines += ["mount_point m/"] * (self.chance(0.2) and not default) + [self.flag("use_username_as_clientid",
                                                                                      True)] * self.chance(0.15)
        self.rng.shuffle(lines)
        return lines

    def access(self):
        self.clients = []
        lines = [self.flag("allow_anonymous", self.chance(0.7))] * self.chance(0.8)
        lines += [self.flag("allow_zero_length_clientid", False)] * self.chance(0.15)
        lines.append(f"psk_file {self.file(f'{self.rng.choice(list(PASSWORDS))}:{PSK}')}")
        if DYNAMIC_SECURITY and self.chance(0.25):
            return lines + [f"plugin {DYNAMIC_SECURITY}\nplugin_opt_config_file {self.file(self.dynamic_security())}"]
        if self.chance(0.6):
            users = self.rng.sample(list(PASSWORDS), self.rng.randint(0, 3))
            lines.append("password_file " + str(self.file("".join(
                "{}:$7$101${}${}\n".format(name, *hash_parts(self.rng, PASSWORDS[name])) for name in users))))
        return lines + [f"acl_file {self.file(self.acl())}"] * self.chance(0.7)

    def acl(self):
        def topics(kind, filters):
            return [f"{kind} {self.rng.choice(['read', 'write', 'readwrite', 'readwrite', 'deny'])} {self.rng.choice(filters)}"
                    for _ in range(self.rng.randint(0, 4))]
        lines = topics("topic", FILTERS)
        for name in self.rng.choices([*PASSWORDS, "stranger"], k=4):
            lines += [f"user {name}", *topics("topic", FILTERS)]
        return "\n".join(lines + topics("pattern", PATTERNS)) + "\n"

    def dynamic_security(self):
        rng = self.rng

        def some(key, names):
            return [{key: name, **({"priority": rng.randint(0, 2)} if self.chance(0.6) else {})}
                    for name in rng.sample(names, rng.randint(0, 2))]

        def entry():
            kind = rng.choice(["publishClientSend", "publishClientReceive", "subscribeLiteral", "subscribePattern"])
            allow = self.chance(0.7) or (kind == "subscribePattern" and self.chance(0.8))
            topic = rng.choice([one for one in FILTERS if allow or "%" not in one])
            self.exact &= kind != "subscribePattern" or (allow and topic[0] != "+")
            return {"acltype": kind, "topic": topic, "allow": allow, "priority": rng.randint(0, 2)}

        def entries():
            """Versions differ in whether a repeated entry can overrule a denial."""
            made = [entry() for _ in range(rng.randint(1, 6))]
            for place, one in enumerate(made):
                repeats = any((old["acltype"], old["topic"]) == (one["acltype"], one["topic"]) for old in made[:place])
                if repeats and one["allow"]:
                    self.exact &= all(other["allow"] for other in made if other["acltype"] == one["acltype"])
            return made

        def client(name):
            salt, digest = hash_parts(rng, PASSWORDS[name])
            return {"username": name, "salt": salt, "password": digest, "iterations": 101, "roles": some("rolename", roles),
                    **({"disabled": True} if self.chance(0.15) else {}),
                    **({"clientid": f"dev-{name}"} if self.chance(0.2) else {})}
        roles = ["r1", "r2", "r3"]
        self.clients = [client(name) for name in rng.sample(list(PASSWORDS), rng.randint(1, 3))]
        return json.dumps({
            "clients": self.clients,
            "groups": [{"groupname": name, "roles": some("rolename", roles), "clients": some("username", list(PASSWORDS))}
                       for name in ("g1", "g2")],
            "roles": [{"rolename": name, "acls": entries()} for name in roles],
            "defaultACLAccess": {key: self.chance(0.6) for key in ("publishClientSend", "publishClientReceive", "subscribe")},
            **({"anonymousGroup": "g1"} if self.chance(0.6) else {})})
