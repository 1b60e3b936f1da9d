"""A file share whose calls a test can delay: a FUSE server that passes each call to a local directory, without caches.

The messages are those of <linux/fuse.h>, version 7.23. It needs root.
"""
import contextlib
import ctypes
import errno
import os
import select
import struct
import threading

LIBC = ctypes.CDLL(None, use_errno=True)
OPERATIONS = {1: "lookup", 3: "getattr", 4: "setattr", 5: "readlink", 6: "symlink", 9: "mkdir", 10: "unlink",
              11: "rmdir", 12: "rename", 14: "open", 15: "read", 16: "write", 17: "statfs", 18: "release", 20: "fsync",
              25: "flush", 26: "init", 27: "opendir", 28: "readdir", 29: "releasedir", 30: "fsyncdir",
              35: "create", 45: "rename2"}
WITHOUT_ANSWER = {2, 36, 42}  # forget, interrupt, batch_forget
CALLS = {"open": {"open", "opendir"}, "read": {"read"}, "write": {"write"}, "stat": {"lookup", "getattr"}, "list": {"readdir"},
         "create": {"create", "mkdir", "symlink"}, "rename": {"rename", "rename2"}, "delete": {"unlink", "rmdir"},
         "sync": {"fsync", "fsyncdir"}, "close": {"flush"}, "space": {"statfs"}, "all": set(OPERATIONS.values())}
WRITE_MAX = 128 * 1024
DIRECT_IO, SET_MODE, SET_SIZE, DETACH = 1, 1, 8, 2


def attributes(of):
    times = [divmod(ns, 10**9) for ns in (of.st_atime_ns, of.st_mtime_ns, of.st_ctime_ns)]
    return struct.pack("<6Q10I", of.st_ino, of.st_size, of.st_blocks, *(time[0] for time in times), *(time[1] for time in times),
                       of.st_mode, of.st_nlink, of.st_uid, of.st_gid, 0, 4096, 0)


def names(body):
    return body.split(b"\0")[:-1]


class Share:
    """`path` is the mount point. `served` has the same files, as another machine sees them: no delay applies there."""

    def __init__(self, served, path):
        self.served, self.path = served, path
        for folder in (served, path):
            folder.mkdir(parents=True, exist_ok=True)
        self.delayed = 0  # calls since delay()
        self._delay = (set(), None, threading.Event())
        self._nodes = {1: os.open(served, os.O_PATH)}
        self._listings = {}
        self._threads = []
        self._device = None

    def mount(self):
        self._device = os.open("/dev/fuse", os.O_RDWR | os.O_NONBLOCK)
        options = f"fd={self._device},rootmode=40000,user_id=0,group_id=0"
        assert LIBC.mount(b"share", bytes(self.path), b"fuse.share", 0, options.encode()) == 0, os.strerror(ctypes.get_errno())
        self._ending = threading.Event()
        self._start(self._serve)
        return self

    def delay(self, call, seconds=None):
        """Delays each call of this kind; without `seconds`, until answer()."""
        self.delayed = 0
        self._delay = (CALLS[call], seconds, threading.Event())

    def answer(self):
        released, self._delay = self._delay[2], (set(), None, threading.Event())
        released.set()

    def end(self):
        self.answer()
        if self._device is not None:
            LIBC.umount2(bytes(self.path), DETACH)
            self._ending.set()
            for thread in self._threads:
                thread.join()
            os.close(self._device)
        for node in self._nodes.values():
            os.close(node)

    def _start(self, work, *arguments):
        thread = threading.Thread(target=work, args=arguments, daemon=True)
        thread.start()
        self._threads.append(thread)

    def _serve(self):
        ready = select.poll()
        ready.register(self._device, select.POLLIN)
        while not self._ending.is_set():
            try:
                request = ready.poll(100) and os.read(self._device, WRITE_MAX + 4096)
            except OSError as error:
                if error.errno == errno.ENODEV:
                    return
                continue
            if not request:
                continue
            code, unique, node = struct.unpack_from("<IQQ", request, 4)
            operation, (delayed, seconds, released) = OPERATIONS.get(code), self._delay
            if operation in delayed:
                self.delayed += 1
                self._start(self._respond, operation, unique, node, request[40:], lambda s=seconds, r=released: r.wait(s))
            elif code not in WITHOUT_ANSWER:
                self._respond(operation, unique, node, request[40:])

    def _respond(self, operation, unique, node, body, wait=lambda: None):
        wait()
        error, answer = errno.ENOSYS, b""
        if operation:
            try:
                error, answer = 0, getattr(self, "_" + operation)(self._nodes.get(node), body) or b""
            except OSError as failure:
                error = failure.errno
        with contextlib.suppress(OSError):  # its caller has been killed
            os.write(self._device, struct.pack("<IiQ", 16 + len(answer), -error, unique) + answer)

    def _entry(self, parent, name):
        opened = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=parent)
        found = os.fstat(opened)
        if self._nodes.setdefault(found.st_ino, opened) != opened:
            os.close(opened)
        return struct.pack("<4Q2I", found.st_ino, 0, 0, 0, 0, 0) + attributes(found)

    @staticmethod
    def _handle(body):
        return struct.unpack_from("<Q", body)[0]

    def _init(self, _node, _body):
        parallel_directories, big_writes = 1 << 18, 1 << 5
        return struct.pack("<4I2H2I", 7, 23, 0, parallel_directories | big_writes, 64, 48, WRITE_MAX, 1).ljust(64, b"\0")

    def _lookup(self, node, body):
        return self._entry(node, names(body)[0])

    def _getattr(self, node, _body):
        return struct.pack("<Q2I", 0, 0, 0) + attributes(os.fstat(node))

    def _setattr(self, node, body):
        valid, size, mode = struct.unpack_from("<I12xQ44xI", body)
        if valid & SET_SIZE:
            os.truncate(f"/proc/self/fd/{node}", size)
        if valid & SET_MODE:
            os.chmod(f"/proc/self/fd/{node}", mode & 0o7777)
        return self._getattr(node, body)

    def _readlink(self, node, _body):
        return os.readlink(b"", dir_fd=node)

    def _symlink(self, node, body):
        name, target = names(body)
        os.symlink(target, name, dir_fd=node)
        return self._entry(node, name)

    def _mkdir(self, node, body):
        os.mkdir(names(body[8:])[0], struct.unpack_from("<I", body)[0], dir_fd=node)
        return self._entry(node, names(body[8:])[0])

    def _unlink(self, node, body):
        os.unlink(names(body)[0], dir_fd=node)

    def _rmdir(self, node, body):
        os.rmdir(names(body)[0], dir_fd=node)

    def _rename(self, node, body):
        self._rename2(node, body[:8] + bytes(8) + body[8:])

    def _rename2(self, node, body):
        (other, flags), (old, new) = struct.unpack_from("<QI", body), names(body[16:])
        if LIBC.renameat2(node, old, self._nodes[other], new, flags) != 0:
            raise OSError(ctypes.get_errno(), "rename")

    def _open(self, node, body):
        access = struct.unpack_from("<I", body)[0] & os.O_ACCMODE
        return struct.pack("<Q2I", os.open(f"/proc/self/fd/{node}", access), DIRECT_IO, 0)

    def _create(self, node, body):
        (flags, mode), name = struct.unpack_from("<2I", body), names(body[16:])[0]
        opened = os.open(name, flags & (os.O_ACCMODE | os.O_EXCL) | os.O_CREAT, mode, dir_fd=node)
        return self._entry(node, name) + struct.pack("<Q2I", opened, DIRECT_IO, 0)

    def _read(self, _node, body):
        handle, offset, size = struct.unpack_from("<QQI", body)
        return os.pread(handle, size, offset)

    def _write(self, _node, body):
        handle, offset = struct.unpack_from("<QQ", body)
        return struct.pack("<2I", os.pwrite(handle, body[40:], offset), 0)

    def _statfs(self, _node, _body):
        of = os.statvfs(self.served)
        return struct.pack("<5Q3I28x", of.f_blocks, of.f_bfree, of.f_bavail, of.f_files, of.f_ffree, of.f_bsize, 255, of.f_frsize)

    def _release(self, _node, body):
        self._listings.pop(self._handle(body), None)
        os.close(self._handle(body))

    _releasedir = _release

    def _flush(self, _node, _body):
        """No test cuts the power of this server."""

    _fsync = _fsyncdir = _flush

    def _opendir(self, node, _body):
        return struct.pack("<Q2I", os.open(f"/proc/self/fd/{node}", os.O_RDONLY), 0, 0)

    def _readdir(self, _node, body):
        handle, offset, size = struct.unpack_from("<QQI", body)
        if offset == 0:
            with os.scandir(handle) as entries:
                self._listings[handle] = [
                    (one.inode(), os.fsencode(one.name), 10 if one.is_symlink() else 4 if one.is_dir() else 8) for one in entries]
        answer = b""
        for index, (inode, name, kind) in enumerate(self._listings[handle][offset:], offset + 1):
            entry = struct.pack("<2Q2I", inode, index, len(name), kind) + name + bytes(-len(name) % 8)
            if len(answer) + len(entry) > size:
                break
            answer += entry
        return answer
