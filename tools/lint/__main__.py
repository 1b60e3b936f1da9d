"""tools/dev lint: checks of the rules that a compiler does not check. Prints one line per fault; exit code 1 if there is one.

  floors and headers   includes follow appliance/floors.toml
  clocks, names, text  conventions that have a pattern
  documents            every named Markdown file exists; ARCHITECTURE.md names each room, and functions that exist
  manual               the README reaches each page; each link, verb, flag and key in a page exists; no task names a release
  figures              a figure that a page quotes, and each result in the README, agrees with docs/performance.md
  classes              a class above the limits has its size in appliance/large_classes.toml, and does not grow
  disk formats         code takes prefixes and versions from the table of stored records, whose released rows stay
  language             comments and documents name their subject: at most 3 vague words per 1,000 in a changed file
  live reads           a test does not assert the live state of a node directly after a wait
  format               clang-format-22 on every C++ file; Prettier and strict tsc on the whole dashboard
  linters              on new files (new_files.py): clang-tidy-22 (--all: on all), flake8, mypy, shellcheck and ESLint
  static analyzer      on the edited ones among the files of clang-tidy (edits.py; --analyze: on all of them)
Files and functions over the aim are reported and do not fail. A missing program is a fault. successes.py caches the
checks that passed.
"""
import argparse
import concurrent.futures
import multiprocessing
import os
import pathlib
import subprocess
import sys
import time

import classes
import cpp_format
import dashboard_lint
import documents
import edits
import figures
import floors
import formats
import language
import linter
import live_reads
import manual
import new_files
import python_lint
import scripts
import shell_lint
import successes
import text
import tidy

ROOT = pathlib.Path(__file__).resolve().parents[2]


def tracked_files():
    listed = subprocess.run(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=ROOT,
                            stdout=subprocess.PIPE, check=True).stdout.decode()
    return [name for name in listed.split("\0") if name and (ROOT / name).is_file()]


def changed_files(base):
    """Returns the files that differ from the base, including uncommitted ones, newest commits first."""
    def git(*args):
        done = subprocess.run(["git", *args], cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        return done.stdout.decode().split("\n") if done.returncode == 0 else []

    names = git("diff", "--name-only", "HEAD") + git("ls-files", "--others", "--exclude-standard")
    if not base:
        for candidate in ("origin/main", "main"):
            found = git("merge-base", "HEAD", candidate)
            if found and found[0] and found[0] != (git("rev-parse", "HEAD") or [""])[0]:
                base = found[0]
                break
        else:
            # On the main branch itself, as in CI: the last 200 commits.
            base = (git("rev-list", "--max-count=1", "--skip=200", "HEAD") or [""])[0]
    names += git("log", "--format=", "--name-only", f"{base}..HEAD" if base else "HEAD")
    return [name for name in dict.fromkeys(names) if name]


def faults_of(check, *arguments):
    try:
        return check(ROOT, *arguments)
    except linter.CannotCheck as error:
        return [str(error)]


def check_structure(files, cpp, all_lengths):
    """Returns (notes, faults) of the checks that need the classes and functions."""
    try:
        linter.Linter(ROOT, "ctags")
    except linter.CannotCheck as error:
        return [], [str(error)]
    tags = classes.Tags(ROOT, cpp)
    lengths = text.lengths(ROOT, cpp)
    notes = lengths if all_lengths else lengths[:5]
    if len(lengths) > len(notes):
        notes.append(f"{len(lengths) - len(notes)} further lengths over the aim (--lengths)")
    return notes, documents.check(ROOT, files, tags) + classes.check(ROOT, tags)


def run_tidy(root, files, selected, asked):
    return tidy.check(root, files, selected, selected if asked.analyze else edits.select(root, selected, asked.base))


def run_linters(files, cpp, asked):
    """Returns the faults of the checks that other programs make, side by side."""
    checks = [(dashboard_lint.check_types, files), (dashboard_lint.check_format, files), (cpp_format.check, cpp)]
    faults = []
    try:
        new = new_files.select(ROOT, files)
    except linter.CannotCheck as error:
        faults.append(str(error))
    else:
        checks += [(python_lint.check_style, new), (python_lint.check_types, files, new), (shell_lint.check, files, new),
                   (dashboard_lint.check_rules, files, new)]
        if not asked.no_tidy:
            checks.insert(0, (run_tidy, files, files if asked.all else new, asked))
    return faults + linter.in_parallel(lambda check: faults_of(*check), checks)


def main():
    options = argparse.ArgumentParser(prog="tools/dev lint", description=__doc__.split("\n", maxsplit=1)[0])
    options.add_argument("--all", action="store_true", help="clang-tidy on every file, not only on new ones")
    options.add_argument("--analyze", action="store_true", help="the static analyzer also on files without an edit")
    options.add_argument("--no-tidy", action="store_true", help="all checks but clang-tidy")
    options.add_argument("--base", default=os.environ.get("PH_LINT_BASE", ""),
                         help="commit that changes count from, for the static analyzer and the check of the language")
    options.add_argument("--lengths", action="store_true", help="list each file and function over the aim")
    options.add_argument("--fix", action="store_true", help="format every file first")
    asked = options.parse_args()

    begun = time.monotonic()
    files = tracked_files()
    cpp = [name for name in files if name.endswith((".h", ".cc"))]
    faults = faults_of(cpp_format.fix, cpp) + faults_of(dashboard_lint.fix_format) if asked.fix else []
    # These checks compute in Python, so they need processes to use several cores. Only a fork has the functions of this file.
    with concurrent.futures.ProcessPoolExecutor(min(linter.JOBS, 4), multiprocessing.get_context("fork")) as pool:
        reports = [pool.submit(language.check, ROOT, files, set(changed_files(asked.base))),
                   pool.submit(check_structure, files, cpp, asked.lengths)]
        rules = [pool.submit(floors.check, ROOT, cpp),
                 *(pool.submit(rule.check, ROOT, files) for rule in (text, scripts, formats, manual, figures, live_reads))]
        faults += run_linters(files, cpp, asked)
    for rule in rules:
        faults += rule.result()
    for report in reports:
        notes, found = report.result()
        faults += found
        for line in notes:
            print(f"note: {line}")
    successes.prune()
    for fault in faults:
        print(fault)
    print(f"lint: {len(cpp)} files in {time.monotonic() - begun:.0f} s, {len(faults)} faults")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
