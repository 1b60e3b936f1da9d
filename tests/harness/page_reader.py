"""A reader who follows a page of the manual from top to bottom, on the machines of machines.py.

| step | the reader |
| --- | --- |
| a block of TOML | adds it to the machine's configuration, and applies that |
| a command of `sh` | types it. It must succeed |
| a command of `console` | types it. It must print the lines below it, in which `...` stands for any text |
| a block of `text` after commands | finds it in their output |

The prose of a page also tells its reader things: the machine to begin with, a file to write, a server to stop. A *stage* does
these between the steps. It names a step by a *cue*, a part of its text, and all steps before that one are taken as above.
"""
import dataclasses
import os
import re
import select
import signal
import subprocess
import tomllib

from harness.job_pages import combined
from harness.recipes import shows
from harness.toml_text import document
from harness.waiting import patience, wait_until

# Commands that are only parsed. They need a disk, an image, Docker or a cloud, install packages, or erase data.
ONLY_PARSED = re.compile(r"(?<![\w./-])(docker|kubectl|skopeo|gcloud|az|azcopy|aws|openstack|qm|virt-install|dd|apt|tools/dev|"
                         r"posthouse (image|reset|system (unlock-)?data-disk)) |/install\.sh")
# A configuration with the address of a cloud is checked, and not applied.
CLOUD = re.compile(r"amazonaws\.com|azure-devices\.net")
# These commands change nothing, so they are repeated where a reader would wait a moment.
QUERY = re.compile(r"posthouse (selftest|audit|events (read|search|consumers)(?!.*--(exec|lease))|(\w+ )?status|[\w-]+ list)\b|"
                   r"fleet (status|certificates)|^cat [^>]*$|^curl (?!.*(-d|--data-binary) )")
# Times, versions, hashes, keys, setup codes, durations and sizes.
VARYING = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z|(?<= )\d\.\d+\.\d+(?= )|\b[0-9a-f]{8,}\b|\b\w{4}(-\w{4}){2}\b|"
                     r"(\d+ min )?\b[\d.]+ (ms|s|min|[KMG]iB|B)\b")
SECONDS = 60
STAGES = {}


@dataclasses.dataclass
class Stage:
    prepare: object
    is_long: bool


def stage(page, heading=None, long=False):
    """Declares the stage of a page. With a heading, the page has a further part, which begins there on new machines."""
    def declare(prepare):
        assert (page, heading) not in STAGES
        STAGES[page, heading] = Stage(prepare, long)
        return prepare
    return declare


def configuration(machine, *examples):
    """Returns the text of the machine's configuration with the examples added."""
    tables = tomllib.loads(machine.run("cat /etc/posthouse/posthouse.toml"))
    for example in examples:
        tables = combined(tables, tomllib.loads(example) if isinstance(example, str) else example)
    return document(tables)


def extend(machine, *examples):
    machine.write("extended.toml", configuration(machine, *examples))
    machine.run("posthouse config apply extended.toml")
    return machine


class Terminal:
    """A Bash that keeps its variables and its directory between commands. It cannot set the clock or reboot."""

    def __init__(self, machine, prefix=""):
        command = machine.command(f"HOME=$PWD exec setpriv --bounding-set -sys_time,-sys_boot {prefix} bash")
        self.shell = subprocess.Popen(command, env=machine.site.environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                      stderr=subprocess.STDOUT, start_new_session=True)
        self.type("set -E; trap 'has_failed=1' ERR; sudo() { \"$@\"; }")

    def type(self, command):
        """Returns whether each part of the command has succeeded, and its output with the errors."""
        option = "+o" if "| head" in command else "-o"
        script = f"has_failed=0; set {option} pipefail; {{ {command}\n}} </dev/null; printf '\\0%s' $has_failed\n"
        self.shell.stdin.write(script.encode())
        self.shell.stdin.flush()
        output = b""
        while output[-2:-1] != b"\0":
            assert select.select([self.shell.stdout], [], [], patience(3 * SECONDS))[0], f"no end of {command}\n{output}"
            more = os.read(self.shell.stdout.fileno(), 65536)
            assert more, f"the shell has ended during {command}\n{output}"
            output += more
        return output.endswith(b"0"), output[:-2].decode(errors="replace")

    def close(self):
        os.killpg(self.shell.pid, signal.SIGKILL)
        self.shell.wait()


class Reader:
    def __init__(self, site, page, steps):
        self.site, self.page, self.steps = site, page, list(steps)
        self.machine, self.terminals = None, {}
        self.seconds = SECONDS  # for which a query is repeated
        self.shows_errors = True  # a command may fail if the page shows its output
        self.typed = []  # machine, command and output, since the last step of another kind
        self.differences = []

    def on(self, machine):
        """Selects the machine of the next steps. Without that, it is gw-17 with the package's configuration."""
        self.machine = machine
        return machine

    def replace(self, old, new):
        """Fills in a placeholder, in all remaining steps."""
        before = self.steps
        self.steps = [dataclasses.replace(step, text=step.text.replace(old, new),
                                          shown=step.shown and step.shown.replace(old, new)) for step in before]
        assert self.steps != before, f"the rest of {self.page} has no {old}"

    def until(self, cue):
        """Takes the steps before the cue."""
        assert any(cue in step.text for step in self.steps), f"the rest of {self.page} has no {cue}"
        while cue not in self.steps[0].text:
            self.take(self.steps.pop(0))

    def text(self, cue):
        """Returns the text of a step, which the stage then takes itself."""
        self.until(cue)
        return self.steps.pop(0).text

    def do(self, cue, on=None):
        """Takes the steps up to and including the cue, and returns the output of that one."""
        self.until(cue)
        return self.take(self.steps.pop(0), on)

    def save(self, cue, path):
        text = self.text(cue)
        self.here().write(path, text)
        return text

    def append(self, cue, *paths):
        text = self.text(cue)
        for path in paths:
            self.here().write(path, self.here().run(f"cat {path}") + text)

    def illustrate(self, cue, lines=0):
        """Types a command whose output on the page is from another situation. Only its first lines are compared."""
        self.until(cue)
        step = self.steps.pop(0)
        output = self.terminal().type(f"{step.text}\necho exit code $?")[1]
        assert re.search(r"exit code [013]\n$", output), f"{self.place(step)}: {step.text}\n{output}"
        self.compare(step, "".join(step.shown.splitlines(keepends=True)[:lines]) + "...", output)

    def watch(self, cue, action, shown=None):
        """Starts a command that does not end, and repeats an action until the command has printed its output."""
        self.until(cue)
        step, terminal = self.steps.pop(0), self.terminal()
        terminal.type(f"{{ {step.text}\n}} >watched 2>&1 &")

        def has_printed():
            action()
            return shows(f"... {shown or step.shown} ...", terminal.type("cat watched")[1], VARYING)
        wait_until(has_printed, self.seconds, lambda: f"{self.place(step)}: {terminal.type('cat watched')[1]}", step=0.5)

    def finish(self):
        while self.steps:
            self.take(self.steps.pop(0))

    def close(self):
        for terminal in self.terminals.values():
            terminal.close()

    def here(self):
        return self.machine or self.on(self.site["gw-17"])

    def terminal(self, machine=None):
        machine = machine or self.here()
        if machine not in self.terminals:
            self.terminals[machine] = Terminal(machine)
        return self.terminals[machine]

    def place(self, step):
        return f"docs/{self.page}:{step.line}"

    def take(self, step, machine=None):
        if step.kind == "command":
            return "" if ONLY_PARSED.search(step.text) else self.type(step, machine or self.here())
        if step.kind == "output":
            self.find(step)
        elif step.kind == "toml":
            self.apply(step, machine or self.here())
        self.typed.clear()
        return ""

    def apply(self, step, machine):
        machine.write("extended.toml", configuration(machine, step.text))
        done = machine.attempt(f"posthouse config {'check' if CLOUD.search(step.text) else 'apply'} extended.toml")
        assert done.returncode == 0, f"{self.place(step)}:\n{step.text}\n{done.stdout}{done.stderr}"

    def type(self, step, machine):
        succeeded, output = False, ""
        may_fail = self.shows_errors and step.shown

        def agrees():
            nonlocal succeeded, output
            succeeded, output = self.terminal(machine).type(step.text)
            return (succeeded or may_fail) and (step.shown is None or shows(step.shown, output, VARYING))
        self.repeat(agrees, QUERY.search(step.text))
        assert succeeded or may_fail, f"{self.place(step)}: {step.text}\n{output}"
        if step.shown is not None:
            self.compare(step, step.shown, output)
        self.typed.append((machine, step.text, output))
        return output

    def find(self, step):
        shown, outputs = f"... {step.text} ...", [output for _, _, output in self.typed]

        def agrees():
            if shows(shown, "".join(outputs), VARYING):
                return True
            outputs[:] = [self.terminal(machine).type(command)[1] if QUERY.search(command) else output
                          for machine, command, output in self.typed]
            return False
        self.repeat(agrees, self.typed and QUERY.search(self.typed[-1][1]))
        self.compare(step, shown, "".join(outputs))

    def repeat(self, agrees, may_repeat):
        if not agrees() and may_repeat:
            try:
                wait_until(agrees, self.seconds, step=0.5, failure=TimeoutError)
            except TimeoutError:
                pass  # the caller reports the last output

    def compare(self, step, shown, output):
        """A difference fails the test only at its end, so that one run shows all of them."""
        if not shows(shown, output, VARYING):
            self.differences.append(f"{self.place(step)}: {step.text}\n--- the page shows\n{shown}\n--- the output is\n{output}")
