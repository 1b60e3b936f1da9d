"""A folder with an installed Debian: its files, and the packages to which they belong."""
import os
import pathlib
import re

LINKS_MAX = 40


def fields(stanza: str) -> dict[str, str]:
    """Returns the first line of each field of a package."""
    return dict(re.findall(r"^([\w-]+): (.*)$", stanza, re.M))


class DebianRoot:
    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder
        self.stanzas: dict[str, str] = {}  # by NAME:ARCHITECTURE
        self.owners: dict[str, str] = {}
        database = folder / "var/lib/dpkg"
        for stanza in (database / "status").read_text().strip().split("\n\n"):
            found = fields(stanza)
            package = f"{found['Package']}:{found['Architecture']}"
            files = database / f"info/{package if found.get('Multi-Arch') == 'same' else found['Package']}.list"
            if found["Status"].endswith(" installed"):
                self.stanzas[package] = stanza
                self.owners.update(dict.fromkeys(files.read_text().splitlines(), package))

    def outside(self, path: str) -> pathlib.Path:
        """Returns the place of a file on this machine. The path must have no link, which could lead out of the folder."""
        return self.folder / path.lstrip("/")

    def resolve(self, path: str) -> tuple[str, dict[str, str]]:
        """Returns the path without links, and the target of each link on the way."""
        links: dict[str, str] = {}
        at, rest, followed = "/", path.split("/"), 0
        while rest and followed <= LINKS_MAX:
            step = os.path.normpath(os.path.join(at, rest.pop(0)))
            if self.outside(step).is_symlink():
                links[step] = os.readlink(self.outside(step))
                at, rest, followed = "/" if links[step].startswith("/") else at, links[step].split("/") + rest, followed + 1
            else:
                at = step
        if rest or not self.outside(at).exists():
            raise SystemExit(f"tools/dev container: {self.folder} has no {path}; the program must be one for Debian 13, "
                             "and LIBRARIES in tools/container/packages.py must have the packages of its libraries")
        return at, links

    def owner(self, path: str) -> str:
        """Debian 12 lists some files of /usr/lib below /lib."""
        return self.owners.get(path) or self.owners[path.removeprefix("/usr")]

    def copyright(self, name: str) -> pathlib.Path:
        return self.outside(self.resolve(f"/usr/share/doc/{name}/copyright")[0])
