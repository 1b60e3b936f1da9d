"""tools/dev reference: writes the generated pages of the manual, and the types of the dashboard, from a program and its sources.

usage: reference [--check] PROGRAM

With --check it writes nothing, prints the differences, and fails if there are any.
"""
import argparse
import difflib
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.extend(str(pathlib.Path(__file__).resolve().parents[1] / folder) for folder in ("image", "lint"))

import context_page  # noqa: E402
import dashboard_types  # noqa: E402
import drops_table  # noqa: E402
import hardware_page  # noqa: E402
import pages  # noqa: E402
import rollback_page  # noqa: E402
import settings_page  # noqa: E402
import stored_records  # noqa: E402
from program import Program  # noqa: E402

TREE = pathlib.Path(__file__).resolve().parents[2]


def main() -> int:
    options = argparse.ArgumentParser(prog="tools/dev reference", description="Writes the generated pages of the manual.")
    options.add_argument("--check", action="store_true", help="only compare")
    options.add_argument("program", type=pathlib.Path)
    asked = options.parse_args()
    program = Program(asked.program.resolve())
    outdated = []
    settings = program.output("config", "reference")
    types = dashboard_types.text(program.openapi("/api-docs/full"), TREE)
    for name, text in {"config/posthouse.toml": settings,
                       "docs/reference/settings.md": settings_page.text(settings),
                       "docs/reference/commands.md": pages.commands(program),
                       "docs/reference/alarms.md": pages.alarms(program),
                       "docs/reference/api.md": pages.api(program),
                       "docs/reference/metrics.md": pages.metrics(TREE),
                       "docs/reference/features.md": rollback_page.text(TREE),
                       "docs/reference/context.md": context_page.page(TREE),
                       "docs/reference/drops.md": drops_table.page(TREE),
                       stored_records.GENERATED: stored_records.generated(TREE),
                       "docs/reference/hardware.md": hardware_page.text(),
                       "appliance/dashboard/src/api/documents.ts": types}.items():
        path = TREE / name
        before = path.read_text() if path.exists() else ""
        if before == text:
            continue
        outdated.append(name)
        if asked.check:
            sys.stdout.writelines(difflib.unified_diff(before.splitlines(True), text.splitlines(True), name, "generated", n=0))
        else:
            path.write_text(text)
    for name in outdated:
        print(f"{name} is out of date: run `tools/dev reference`" if asked.check else f"wrote {name}")
    return 1 if asked.check and outdated else 0


sys.exit(main())
