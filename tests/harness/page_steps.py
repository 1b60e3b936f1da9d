"""Splits a page of the manual into the steps that its reader takes."""
import dataclasses
import re
import subprocess
import textwrap

from harness.recipes import DOCS

PAGES = sorted(path.name for path in DOCS.glob("*.md"))
# A heading, a fenced block, or an indented block of commands.
PIECE = re.compile(r"^#+ (?P<heading>[^\n]*)|^ *```(?P<language>\w*)\n(?P<fenced>.*?)^ *```$|"
                   r"\n(?P<indented>(?:\n {4}[^\n]*)+)", re.M | re.S)
COMMAND = re.compile(r"(\$ |sudo )?(posthouse|ssh|tools/dev) ")


@dataclasses.dataclass
class Step:
    """`kind` is "heading", "command", "output" for the text after a block of commands, or the language of another block."""
    kind: str
    text: str
    line: int
    shown: str | None = None  # the output of a command in a session


def parses(script):
    """Bash only warns of a here-document without its end."""
    done = subprocess.run(["bash", "-n"], input=script, capture_output=True, text=True)
    return done.returncode == 0 and not done.stderr


def commands_of(script, line):
    command = ""
    for number, text in enumerate(script.splitlines(keepends=True), line):
        command += text
        if not text.endswith("\\\n") and parses(command):
            if command.strip() and not command.lstrip().startswith("#"):
                yield Step("command", command.strip(), number)
            command = ""
    assert not command, f"line {line}: Bash cannot parse {command}"


def session_of(text, line):
    assert text.startswith("$ "), f"line {line}: a session begins with a command"
    for typed in re.finditer(r"^\$ (.*)\n((?:(?!\$ ).*\n)*)", text, re.M):
        assert parses(typed[1]), f"line {line}: Bash cannot parse {typed[1]}"
        yield Step("command", typed[1], line + text.count("\n", 0, typed.start()), typed[2])


def steps_of(text):
    steps = []
    for piece in PIECE.finditer(text):
        line = text.count("\n", 0, piece.start()) + 2
        language, block = piece["language"], textwrap.dedent(piece["fenced"] or piece["indented"] or "")
        if piece["heading"]:
            steps.append(Step("heading", piece["heading"], line - 1))
        elif language == "console":
            steps += session_of(block, line)
        elif language == "sh" or not language and COMMAND.match(block.lstrip()):
            steps += commands_of(block + "\n", line)
        elif language == "text" and steps[-1].kind == "command" and steps[-1].shown is None:
            steps.append(Step("output", block, line))
        else:
            steps.append(Step(language or "text", block, line))
    return steps


def part_of(page, heading, others):
    """Returns the steps from a heading, or from the top for None, until one of the other headings."""
    steps = steps_of((DOCS / page).read_text())
    headings = [step.text if step.kind == "heading" else "" for step in steps]
    first = headings.index(heading) if heading else 0
    end = next((number for number in range(first + 1, len(steps)) if headings[number] in others), None)
    return [step for step in steps[first:end] if step.kind != "heading"]
