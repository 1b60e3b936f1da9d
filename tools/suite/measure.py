"""usage: measure.py FILE COMMAND...

Runs an entry of ctest, and writes the CPU seconds of all its processes to the file. The kernel adds the time of a process
to the parent that waits for it. So this process adopts the orphans, such as the etcd of a killed node.
"""
import ctypes
import os
import resource
import signal
import sys

PR_SET_CHILD_SUBREAPER = 36


def main(path: str, *command: str) -> int:
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    # Python ignores these signals, and the command would inherit that.
    entry = os.posix_spawnp(command[0], command, os.environ, setsigdef=(signal.SIGPIPE, signal.SIGXFSZ))
    ended, status = os.wait()
    while ended != entry:
        ended, status = os.wait()
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w") as file:
        print(used.ru_utime + used.ru_stime, file=file)
    if os.WIFSIGNALED(status):
        print(f"{command[0]}: {signal.strsignal(os.WTERMSIG(status))}", file=sys.stderr)
        return 128 + os.WTERMSIG(status)
    return os.WEXITSTATUS(status)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
