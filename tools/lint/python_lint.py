"""Runs flake8 on new Python files, and `mypy --strict` on those outside tests/.

mypy reads the old modules that a new file imports, and reports no finding in them. Their functions have no annotations, so a new
file may call such a function. A file that imports an old module may also return its results and use its decorators.
"""
import ast
import os
import pathlib
import re
import sys

from linter import Linter, nearness, scripts
from successes import Successes

# A new function without annotations is still a finding at its definition.
MYPY_OPTIONS = ("--config-file=", "--strict", "--allow-untyped-calls", "--follow-imports=silent", "--scripts-are-modules",
                "--no-error-summary", "--no-color-output", "--cache-dir=build/lint/mypy")
CAUSED_BY_OLD_MODULE = re.compile(r"\[no-any-return\]$|: error: Untyped decorator ")


def python_files(root: pathlib.Path, names: list[str]) -> list[str]:
    return scripts(root, names, (".py",), ("python",))


def check_style(root: pathlib.Path, new: list[str]) -> list[str]:
    flake8 = Linter(root, "flake8")

    def run(batch: list[str]) -> list[str]:
        done = flake8.run("--config=.flake8", "--jobs=1", "--", *batch)
        return flake8.faults(done, done.stdout.splitlines())

    return Successes(root, flake8.version()).each(python_files(root, new), [".flake8"], run)


def imports(root: pathlib.Path, name: str, modules: list[str]) -> set[str]:
    """Returns the files among `modules` that a file imports. Scripts extend sys.path, so the nearest file of each name counts."""
    try:
        nodes = list(ast.walk(ast.parse((root / name).read_bytes())))
    except SyntaxError:
        return set()  # mypy reports the error
    imported = {alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names}
    imported |= {node.module for node in nodes if isinstance(node, ast.ImportFrom) and node.module}
    found = set()
    for module in imported - sys.stdlib_module_names:
        files = [file for file in modules if f"/{file}".endswith(f"/{module.replace('.', '/')}.py")]
        if files:
            found.add(max(files, key=lambda file: (os.path.dirname(file) == os.path.dirname(name), nearness(file, name))))
    return found


def check_types(root: pathlib.Path, names: list[str], new: list[str]) -> list[str]:
    mypy = Linter(root, "mypy")
    successes = Successes(root, mypy.version(), pathlib.Path(__file__).read_text())
    checked = [name for name in python_files(root, new) if not name.startswith("tests/")]
    modules = [name for name in names if name.endswith(".py")]

    def check_folder(folder: str) -> list[str]:
        files = [name for name in checked if os.path.dirname(name) == folder]
        graph: dict[str, set[str]] = {}
        left = set(files)
        while left:
            name = left.pop()
            graph[name] = imports(root, name, modules)
            left |= graph[name] - graph.keys()
        users_of_old = [name for name in files if graph[name].difference(new)]

        def run() -> list[str]:
            search_path = dict.fromkeys([folder, *sorted(os.path.dirname(name) for name in graph)])
            done = mypy.run(*MYPY_OPTIONS, *files, MYPYPATH=os.pathsep.join(str(root / path) for path in search_path))
            errors = mypy.faults(done, [line for line in done.stdout.splitlines() if ": error: " in line])
            return [line for line in errors if not (line.split(":")[0] in users_of_old and CAUSED_BY_OLD_MODULE.search(line))]

        return successes.once(successes.entry(graph, repr((files, users_of_old))), run)

    # Folders have modules of the same name, so each folder has its own run. The runs share the cache of mypy, one at a time.
    return [fault for folder in sorted({os.path.dirname(name) for name in checked}) for fault in check_folder(folder)]
