"""Checks the dashboard: tsc and Prettier on all files, ESLint on new ones. A change of any of its files repeats the checks."""
import json
import os
import pathlib
from collections.abc import Callable

from linter import Linter
from successes import Successes

FOLDER = "appliance/dashboard"
SCRIPTS = (".ts", ".tsx", ".mts", ".cts", ".js", ".jsx", ".mjs", ".cjs")


def installed(root: pathlib.Path, program: str) -> Linter:
    Linter(root, "node")
    return Linter(root, str(root / FOLDER / "node_modules/.bin" / program))


def run(root: pathlib.Path, names: list[str], program: str, arguments: list[str], parse: Callable[[str], list[str]]) -> list[str]:
    """Runs a program of node_modules in FOLDER, if it has arguments. `parse` returns the findings in its output."""
    linter = installed(root, program)

    def faults() -> list[str]:
        done = linter.run(*arguments, folder=FOLDER)
        return linter.faults(done, [f"{FOLDER}/{finding}" for finding in parse(done.stdout)])

    successes = Successes(root, program, pathlib.Path(__file__).read_text())
    versions = f"{FOLDER}/node_modules/.package-lock.json"
    entry = successes.entry([versions, *(name for name in names if name.startswith(FOLDER + "/"))], *arguments)
    return successes.once(entry, faults) if arguments else []


def check_types(root: pathlib.Path, names: list[str]) -> list[str]:
    return run(root, names, "tsc", ["--pretty", "false"],
               lambda output: [line for line in output.splitlines() if line[:1].strip()])


def fix_format(root: pathlib.Path) -> list[str]:
    prettier = installed(root, "prettier")
    return prettier.faults(prettier.run("--write", ".", folder=FOLDER), [])


def check_format(root: pathlib.Path, names: list[str]) -> list[str]:
    return run(root, names, "prettier", ["--list-different", "."],
               lambda output: [f"{name}:1: not formatted (tools/dev lint --fix)" for name in output.splitlines()])


def check_rules(root: pathlib.Path, names: list[str], new: list[str]) -> list[str]:
    def parse(output: str) -> list[str]:
        return [f"{os.path.relpath(file['filePath'], root / FOLDER)}:{found.get('line', 1)}: "
                f"{found['message']} [{found['ruleId']}]"
                for file in (json.loads(output) if output.startswith("[") else []) for found in file["messages"]]

    files = [os.path.relpath(name, FOLDER) for name in new if name.startswith(FOLDER + "/") and name.endswith(SCRIPTS)]
    return run(root, names, "eslint", ["--format=json", *files] if files else [], parse)
