"""The manual page and the completion that the program writes about itself."""
import re
import shutil
import subprocess

import pytest


def output(program, *arguments, given=None):
    done = subprocess.run([str(program), *arguments], input=given, capture_output=True, text=True, timeout=30)
    assert done.returncode == 0, done.stderr
    return done.stdout


def verbs(program, *path):
    """The commands that --help lists."""
    text = output(program, *path, "--help")
    lists = re.findall(r"^(?!Options|Positionals)[A-Z][\w ]+:\n((?: .*\n)+)", text, re.M)
    return re.findall(r"^  ([a-z][a-z-]*)[ ,]", "".join(lists), re.M)


def test_the_manual_has_every_verb_and_no_fault(program):
    if not shutil.which("groff"):
        pytest.skip("groff is not installed")
    page = output(program, "manual")
    faults = subprocess.run(["groff", "-man", "-ww", "-z"], input=page, capture_output=True, text=True, timeout=30).stderr
    assert faults == ""
    sections = re.findall(r'^\.SS "(.*)"$', page, re.M)
    assert len(verbs(program)) > 10
    for verb in verbs(program):
        for command in [f"{verb} {sub}" for sub in verbs(program, verb)] or [verb]:
            assert any(section.replace("\\-", "-").startswith(command) for section in sections), command
    assert "helper" not in page


def test_bash_completes_verbs_options_and_values(program, tmp_path):
    script = tmp_path / "posthouse"
    script.write_text(output(program, "completion", "bash"))

    def complete(*words):
        test = 'source "$1"; shift; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _posthouse; echo "${COMPREPLY[@]}"'
        return output("bash", "-uc", test, "-", str(script), "posthouse", *words).split()

    assert sorted(complete("")) == sorted(verbs(program))
    assert complete("pki", "is") == ["issue"]
    assert complete("pki", "issue", "--role", "") == ["node", "client"]
    assert complete("pki", "issue", "--role", "node", "--r") == ["--role", "--replace"]
    assert complete("dead-letter", "l") == ["list"]
    assert complete("users", "rm", "--j") == ["--json"], "aliases have the options of their command"
    assert complete("run", "-c", "") == [], "bash then completes names of files"
