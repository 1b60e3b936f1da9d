"""The commands of a recipe in the manual."""
import pathlib
import re

DOCS = pathlib.Path(__file__).resolve().parents[2] / "docs"


def shows(shown, output, varying):
    """Compares the output of a command with that on a page, in which `...` stands for any text."""
    shown, output = (" ".join(varying.sub("N", text).split()) for text in (shown, output))
    return re.fullmatch(".*".join(re.escape(part.strip()) for part in shown.split("...")), output)


class Recipe:
    """The fenced blocks of one section of a page, or of the whole page."""

    def __init__(self, title, page="recipes.md"):
        text = (DOCS / page).read_text()
        section = text.split(f"\n## {title}\n")[1].split("\n## ")[0] if title else text
        self.title, self.blocks = title, {}
        for language, block in re.findall(r"^```(\w*)\n(.*?)^```$", section, re.M | re.S):
            self.blocks.setdefault(language, []).append(block)
        self.scripts = list(self.blocks.get("sh", []))  # that have not run
        self.toml = self.blocks.get("toml", [])

    def run_next(self, machine):
        return machine.run(self.scripts.pop(0))
