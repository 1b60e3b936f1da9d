"""Compiles the program for Debian 13, once for all images of the same sources."""
import hashlib
import os
import shutil
import subprocess

import roots
import security_updates

# Sources that the binary depends on, besides the packages in the compiler's folder.
SOURCES = ["appliance", "config", "CMakeLists.txt", "CMakePresets.json", "tools/dashboard.cmake", "tools/precompiled.cmake",
           "tools/image/arm64.cmake"]


def digest(architecture, version):
    """Digest of the sources as they lie in the work tree."""
    listed = subprocess.run(["git", "-c", "safe.directory=*", "ls-files", "-z", "--cached", "--others", "--exclude-standard",
                             *SOURCES], cwd=roots.TREE, stdout=subprocess.PIPE, check=True).stdout.decode()
    total = hashlib.sha256(f"{architecture} {version}".encode())
    for name in sorted(filter(None, listed.split("\0"))):
        path = roots.TREE / name
        if path.is_file() and not name.endswith(("_test.cc", ".md")):
            total.update(name.encode() + b"\0" + hashlib.sha256(path.read_bytes()).digest())
    return total.hexdigest()


def build(architecture, version):
    """Returns the path of the stripped program; compiles it if the cache has none of these sources."""
    root = roots.compiler(architecture)
    packages = security_updates.upgrade(root)[:8]  # the program contains the libraries that are only headers
    kept = roots.CACHE / "programs" / f"posthouse-{architecture}-{digest(architecture, version)[:24]}-{packages}"
    if kept.exists():
        return kept
    folder, compiled = roots.CACHE / f"build-{architecture}", roots.CACHE / "ccache"
    stamp = folder / f"packages-{packages}"
    if not stamp.exists():  # an updated header has the date of its package, so ninja can miss it
        shutil.rmtree(folder, ignore_errors=True)
    for path in (folder, compiled, kept.parent):
        path.mkdir(parents=True, exist_ok=True)
    stamp.touch()
    print(f"posthouse is compiled for Debian 13, {architecture} (some minutes, once for each state of the sources).",
          flush=True)
    # The dashboard is the same for each system, so the compiler's folder needs neither Node.js nor a network.
    subprocess.run(["cmake", f"-DFOLDER={folder}/dashboard", "-P", roots.TREE / "tools/dashboard.cmake"], check=True)
    configure = ["/cmake/bin/cmake", "--preset", "release", "-B", "/build", "-DPH_BENCH=OFF", f"-DPH_VERSION={version}",
                 "-DPH_DASHBOARD_FILES=/build/dashboard/files.cc"]
    if architecture != roots.NATIVE:
        configure.append("-DCMAKE_TOOLCHAIN_FILE=/src/tools/image/arm64.cmake")
    jobs = os.environ.get("PH_JOBS") or str(os.cpu_count())
    script = 'cd /src; "$@" >/build/configure.log 2>&1 || { cat /build/configure.log; exit 1; }; ' \
             f"/cmake/bin/cmake --build /build -j {jobs} --target posthouse"
    mounts = [(roots.TREE, "/src", False), (folder, "/build", True), (compiled, "/ccache", True),
              (roots.cmake(), "/cmake", False)]
    roots.run_in(root, ["sh", "-ec", script, "sh", *configure], mounts, {"CCACHE_DIR": "/ccache", "CCACHE_BASEDIR": "/src"})
    strip = "aarch64-linux-gnu-strip" if architecture != roots.NATIVE else "strip"
    roots.run_in(root, [strip, "--strip-all", "-o", "/build/posthouse.stripped", "/build/posthouse"], mounts)
    fresh = kept.with_suffix(".new")
    shutil.copyfile(folder / "posthouse.stripped", fresh)
    fresh.chmod(0o755)
    fresh.rename(kept)
    return kept
