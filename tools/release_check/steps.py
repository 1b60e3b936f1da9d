"""The steps of `tools/dev release-check`: their commands, and the files on which their results depend.

Each file of the tree is an input of each step, unless the step ignores it. A new file or folder therefore repeats all steps.
Add a pattern to `ignores` only if no command of the step can read such a file: otherwise a release could skip a failing step.
The commands of a step install and build all that they need, so each step can run first in a new clone.
"""
import dataclasses
import fnmatch

# Patterns of fnmatch, in which * also matches a slash.
MANUAL = ("docs/*", "appliance/*/docs/*.md", "ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md", "README.md", "SECURITY.md",
          "DESIGN.md", "TESTING.md", "images/README.md", "tests/*/README.md")
UNIT_TESTS = ("appliance/*_test.cc",)
# No file imports one of them.
PROCESS_TESTS = tuple(f"tests/{kind}/test_*.py" for kind in ("integration", "interop", "jobs", "spec", "tools"))
# The files that tools/servers/test.sh runs.
REAL_SERVER_TESTS = ("kafka", "syslog_", "s3_", "output_contract", "http_upstream", "input_refusals")
MACHINE_TESTS = ("tests/machine/*",)
MACHINE_TEST_FILES = ("tests/machine/test_*.py",)
BOOT_TEST = "tests/machine/test_boot.py"
IMAGES = ("images/*", "tools/image/*", "tools/container/*")
ALL_TESTS = UNIT_TESTS + PROCESS_TESTS + MACHINE_TESTS
WITHOUT_PROCESSES = MANUAL + PROCESS_TESTS + MACHINE_TESTS + IMAGES  # for the steps that run only tests in C++

DEBIAN_12, DEBIAN_13 = "bookworm", "trixie"


def matches(path: str, patterns: tuple[str, ...]) -> bool:
    return any(fnmatch.fnmatchcase(path, pattern) for pattern in patterns)


@dataclasses.dataclass(frozen=True)
class Step:
    name: str
    summary: str
    commands: tuple[str, ...]  # for bash, in the tree; the first one that fails ends the step
    ignores: tuple[str, ...] = ()
    reads: tuple[str, ...] = ()  # exceptions to `ignores`
    suites: tuple[str, ...] = ()  # the releases of Debian whose current packages it downloads
    reads_history: bool = False
    # If true, the test files of tests/machine that it depends on run after the commands, each with a record of its own.
    has_machine_tests: bool = False

    def depends_on(self, path: str) -> bool:
        return matches(path, self.reads) or not matches(path, self.ignores)


def readme(release: int, suite: str, summary: str) -> Step:
    return Step(f"debian-{release}", summary, (f"tools/debian.sh {release} readme",), suites=(suite,), reads_history=True)


def image(architecture: str, summary: str, tests: str) -> Step:
    return Step(f"image-{architecture}", summary,
                (f"tools/dev image build --arch {architecture}", f"tools/dev image test 'test_boot.py and {tests}'"),
                ignores=MANUAL + UNIT_TESTS + PROCESS_TESTS + MACHINE_TEST_FILES, reads=(BOOT_TEST,), suites=(DEBIAN_13,))


STEPS = (
    Step("seeds", "the simulators with 300 new seeds; PH_SIM_FIRST=N repeats the run that has printed N",
         ('export PH_SIM_FIRST=${PH_SIM_FIRST:-$((1000000 + SRANDOM % 1000000000))}\n'
          'echo "To repeat these seeds: PH_SIM_FIRST=$PH_SIM_FIRST tools/dev release-check seeds"\n'
          "tools/dev sim 300",),
         ignores=WITHOUT_PROCESSES + UNIT_TESTS),
    Step("deployments", "5,000 generated deployments in the simulator, and new ones with real processes for 30 minutes",
         ("tools/dev sim --deployments 5000", "tools/dev install test", "tools/dev build dev posthouse",
          "PH_FULL=1 PH_DEPLOYMENT_SECONDS=1800 pytest -q tests/integration/test_deployments.py"),
         ignores=MANUAL + ALL_TESTS + IMAGES, reads=("tests/integration/test_deployments.py",)),
    Step("mutants", "the simulators find each removed rule, dropped block and uncounted drop",
         ("tools/dev sim --mutants",), ignores=WITHOUT_PROCESSES + UNIT_TESTS),
    Step("analyzer", "the lint, with the static analyzer on each new C++ file", ("tools/dev lint --analyze",),
         reads_history=True),
    Step("releases", "upgrades, rollbacks and mixed clusters with the program of the previous release",
         ("tools/dev install build test",
          # The tests would build this program within their own time limit, which an empty compiler cache can use up.
          '[ -n "${PH_RELEASES:-}" ] || '
          "PYTHONPATH=tests python3 -B -c 'from harness import previous; previous.LAST.build()'",
          "tools/dev test --release-only --target posthouse --target fixed_identity"),
         ignores=UNIT_TESTS + MACHINE_TESTS + IMAGES),
    Step("gcc", "unit tests, simulators and the fuzz corpus, built by GCC 16",
         ("tools/dev test --preset dev --label 'unit|sim|fuzz'",), ignores=WITHOUT_PROCESSES),
    Step("sanitizers", "the same with clang, and its address and undefined-behaviour sanitizers",
         ("tools/dev test --preset asan --label 'unit|sim|fuzz'",), ignores=WITHOUT_PROCESSES),
    Step("release", "the preset release with its benchmarks; its program runs the tests of MQTT and of the manual",
         ("tools/dev install test", "tools/dev build release", "POSTHOUSE=$PWD/build/release/posthouse pytest -q tests/spec",
          "POSTHOUSE=$PWD/build/release/posthouse pytest -q tests/integration/test_{pages,interface,kill}.py"),
         ignores=ALL_TESTS + IMAGES,
         reads=("tests/spec/*", *(f"tests/integration/test_{name}.py" for name in ("pages", "interface", "kill")))),
    Step("package", "both Debian packages are installed, used and purged in a clean chroot, and upgrade the previous release",
         ("tools/dev package --debian 12 --debian 13 --try",), ignores=ALL_TESTS, suites=(DEBIAN_12, DEBIAN_13)),
    readme(12, DEBIAN_12, "`tools/dev run` and `tools/dev test`, as in the README, in a clean chroot"),
    readme(13, DEBIAN_13, "the same with the libraries of the appliance, which have TLS 1.3"),
    Step("races", "the cluster, and reloads under load, with ThreadSanitizer",
         (r"tools/dev test --preset tsan --target posthouse --target delay_proxy '^integration\.(cluster_|reload)'",),
         ignores=ALL_TESTS + IMAGES, reads=("tests/integration/test_cluster_*", "tests/integration/test_reload*")),
    Step("fuzz", "each target with libFuzzer, for 10 s", ("tools/dev fuzz 10",), ignores=WITHOUT_PROCESSES + UNIT_TESTS),
    Step("long", "the long forms of the tests", ("tools/dev test --full --label 'integration|jobs|spec|interop'",),
         ignores=UNIT_TESTS + MACHINE_TESTS),
    Step("soak", "the tests with processes five times, under load and with new seeds; counts the failures of each test",
         ("tools/dev test --soak 5",), ignores=UNIT_TESTS + MACHINE_TESTS),
    Step("servers", "the jobs and the outputs with real servers and the program of the portable archive",
         ("tools/dev servers test",), ignores=ALL_TESTS, suites=(DEBIAN_13,),
         reads=("tests/jobs/*", *(f"tests/integration/test_{name}*" for name in REAL_SERVER_TESTS))),
    Step("s3", "the recipe of object storage with a million events, MinIO and DuckDB",
         ("tools/dev servers install", "tools/dev build dev posthouse",
          "PH_FULL=1 PH_SERVERS=${PH_SERVERS:-build/servers} pytest -q tests/integration/test_s3_recipe.py"),
         ignores=ALL_TESTS + IMAGES, reads=("tests/integration/test_s3_recipe.py",)),
    Step("trickle", "flash wear and data volume stay within tests/bench/trickle_limits.toml",
         ("tools/dev bench trickle --check",), ignores=MANUAL + ALL_TESTS + IMAGES),
    image("x86-64", "the image is built and booted", "not [arm64"),
    image("arm64", "the same for ARM64", "[arm64"),
    Step("appliance", "the other tests of both images: updates, rollbacks, encryption and Secure Boot; resumes by test file",
         ("tools/dev image build --arch x86-64", "tools/dev image build --arch arm64"),
         ignores=(*MANUAL, *UNIT_TESTS, *PROCESS_TESTS, BOOT_TEST), suites=(DEBIAN_13,), has_machine_tests=True),
    Step("container", "the container image is built for both architectures; that of this machine runs its tests",
         ("tools/dev container build", "tools/dev container test"),
         ignores=MANUAL + ALL_TESTS, reads=("tests/integration/test_container.py",), suites=(DEBIAN_13,)),
    Step("portable", "the portable archives are built and used; that for x86-64 is installed, upgraded and removed",
         ("tools/dev package --portable --try",),
         ignores=MANUAL + ALL_TESTS, reads=("tests/integration/test_portable.py",), suites=(DEBIAN_13,)),
)
