"""Refuses a read of a node's live state in an assertion that directly follows a wait.

A test waits until the far end has 100 events, and then asserts that the edge has counted them. The edge counts them a
moment later, so the test fails on a busy machine. Such an assertion belongs in eventually() (tests/harness/waiting.py).
One about what must never happen, such as a duplicate or an alarm, ends with the comment `# once`.
"""
import ast
import itertools
import pathlib
import re
from collections.abc import Iterator

READING_METHODS = {"status", "status_or_none", "metrics"}
# A request or a command only reads if it has one of these arguments. Others change the node, and must not be repeated.
READING_WORDS = {"GET", "/metrics", "status", "list", "show", "audit"}
WAIT = re.compile(r"wait(_\w+)?|eventually")
ONCE = re.compile(r"  # once\b")
HARNESS = "tests/harness/"


def name_of(node: ast.AST) -> str:
    """Returns the last name of a function, or of the function of a call."""
    node = node.func if isinstance(node, ast.Call) else node
    return node.attr if isinstance(node, ast.Attribute) else node.id if isinstance(node, ast.Name) else ""


def calls(node: ast.AST) -> list[ast.Call]:
    return [one for one in ast.walk(node) if isinstance(one, ast.Call)]


def is_wait(statement: ast.stmt) -> bool:
    if isinstance(statement, ast.FunctionDef):
        return "eventually" in map(name_of, statement.decorator_list)
    return (isinstance(statement, (ast.Expr, ast.Assign)) and isinstance(statement.value, ast.Call)
            and WAIT.fullmatch(name_of(statement.value)) is not None)


def checks_after_waits(module: ast.Module) -> Iterator[tuple[ast.stmt, ast.expr]]:
    """Yields the assertions that directly follow a wait, and the assignments that stand between the two, with their values."""
    for node in ast.walk(module):
        for block in (value for _, value in ast.iter_fields(node) if isinstance(value, list)):
            statements, waited = [one for one in block if isinstance(one, ast.stmt)], False
            for statement, following in itertools.zip_longest(statements, statements[1:]):
                if isinstance(statement, ast.Assert):
                    if waited:
                        yield statement, statement.test
                    continue
                if waited and isinstance(statement, ast.Assign) and isinstance(following, ast.Assert) and not is_wait(statement):
                    yield statement, statement.value
                waited = is_wait(statement)


class Reads:
    """Follows calls into the helpers of a file and of the harness. The type of an object is unknown, so a method counts if
    all methods of its name read, and paths have none of that name."""

    def __init__(self, modules: dict[str, ast.Module]) -> None:
        self.functions: dict[tuple[str, str], list[ast.FunctionDef]] = {}  # by file and name
        self.methods: dict[str, list[tuple[str, ast.FunctionDef]]] = {}  # by name
        self.imports: dict[tuple[str, str], tuple[str, str]] = {}
        for path, module in modules.items():
            nodes = list(ast.walk(module))
            members = {member for node in nodes if isinstance(node, ast.ClassDef) for member in node.body}
            for node in nodes:
                if isinstance(node, ast.FunctionDef) and node in members:
                    self.methods.setdefault(node.name, []).append((path, node))
                elif isinstance(node, ast.FunctionDef):
                    self.functions.setdefault((path, node.name), []).append(node)
                elif isinstance(node, ast.ImportFrom) and node.module:
                    source = f"tests/{node.module.replace('.', '/')}.py"
                    self.imports |= {(path, one.asname or one.name): (source, one.name) for one in node.names}
        self.readers: set[ast.FunctionDef] = set()
        self.find_readers()

    def find_readers(self) -> None:
        """Adds callers of readers until none is new. Following each chain of calls instead can take exponential time."""
        defined = [(path, function) for (path, _), functions in self.functions.items() for function in functions]
        bodies = [(path, function, calls(function)) for path, function in itertools.chain(defined, *self.methods.values())]
        others = [body for body in bodies if not any(WAIT.fullmatch(name_of(one)) for one in body[2])]
        while found := {function for path, function, made in others if any(self.is_read(path, one) for one in made)}:
            self.readers |= found
            others = [body for body in others if body[1] not in found]

    def callees(self, path: str, call: ast.Call) -> list[tuple[str, ast.FunctionDef]]:
        if isinstance(call.func, ast.Attribute):
            if hasattr(pathlib.Path, name_of(call)):
                return []
            return [one for one in self.methods.get(name_of(call), []) if one[0] == path or one[0].startswith(HARNESS)]
        source, name = self.imports.get((path, name_of(call)), (path, name_of(call)))
        return [(source, function) for function in self.functions.get((source, name), [])]

    def is_read(self, path: str, call: ast.Call) -> bool:
        if WAIT.fullmatch(name_of(call)):
            return False
        if isinstance(call.func, ast.Attribute) and name_of(call) in READING_METHODS:
            return True
        if any(isinstance(one, ast.Constant) and one.value in READING_WORDS for one in call.args):
            return True
        callees = self.callees(path, call)
        return bool(callees) and all(function in self.readers for _, function in callees)


def check(root: pathlib.Path, names: list[str]) -> list[str]:
    texts = {name: (root / name).read_text() for name in names if name.startswith("tests/") and name.endswith(".py")}
    modules = {}
    for name, text in texts.items():
        try:
            modules[name] = ast.parse(text)
        except SyntaxError:
            continue  # scripts.py reports it
    reads, faults = Reads(modules), []
    for name, module in modules.items():
        lines = texts[name].split("\n")
        for statement, value in sorted(checks_after_waits(module), key=lambda one: one[0].lineno):
            found = [name_of(call) for call in calls(value) if reads.is_read(name, call)]
            if found and not any(map(ONCE.search, lines[statement.lineno - 1:statement.end_lineno])):
                faults.append(f"{name}:{statement.lineno}: {found[0]}() reads live state directly after a wait; "
                              "use eventually(), or add `# once` if it must never be false")
    return faults
