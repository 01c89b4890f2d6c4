"""Makes Linux look like macOS to every Python that has this directory on its PYTHONPATH.

`make test-without-linux` finds with it the tests and the code that use something of Linux without asking.

* /proc, /sys, /dev/full, /dev/shm and Linux's own names in the standard library are missing.
* Of the loopback addresses only 127.0.0.1 can be bound. Unix sockets have short paths and no abstract names.
* The temporary directory has a long path, and the soft limit on open files starts at 256.
* `sys.platform` is "darwin" for this project's code. Libraries get the truth, or would load modules of macOS.

The kernel, the file system, C libraries and other programs remain those of Linux.
"""

import atexit
import ctypes
import errno
import fcntl
import os
import resource
import select
import signal
import socket
import sys
import time
from types import ModuleType

CHECKOUT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
OURS = tuple(os.path.join(CHECKOUT, folder, "") for folder in ("src", "tests", "benchmarks"))
STARTED = "BALSADB_TEST_WITHOUT_LINUX"
"""Set by the first process. Its descendants inherit the limit and the temporary directory."""
OPEN_FILES = 256
TEMPORARY_LENGTH = len("/private/var/folders/zz/zyxvpxvq6csfxvn_n0000000000000/T")
SOCKET_PATH_BYTES = 104
F_FULLFSYNC = 51
FOOTPRINT_WORD = 9
PATHS = ("/proc/", "/sys/", "/dev/full/", "/dev/shm/")
NAMES = {
    os: "copy_file_range eventfd fdatasync getrandom getresgid getresuid getxattr listxattr memfd_create "
    "pidfd_open pipe2 posix_fadvise posix_fallocate removexattr sched_getaffinity sched_getparam "
    "sched_getscheduler sched_setaffinity sched_setparam sched_setscheduler setns setresgid setresuid "
    "setxattr splice timerfd_create unshare O_DIRECT O_NOATIME O_PATH O_TMPFILE SCHED_BATCH SCHED_IDLE",
    socket: "AF_NETLINK AF_PACKET MSG_MORE SOCK_CLOEXEC SOCK_NONBLOCK SO_PASSCRED SO_PEERCRED TCP_CONGESTION "
    "TCP_CORK TCP_DEFER_ACCEPT TCP_INFO TCP_KEEPIDLE TCP_QUICKACK TCP_SYNCNT TCP_USER_TIMEOUT",
    select: "epoll POLLRDHUP",
    signal: "pidfd_send_signal sigtimedwait sigwaitinfo SIGPWR SIGRTMAX SIGRTMIN",
    time: "pthread_getcpuclockid CLOCK_BOOTTIME CLOCK_TAI",
    resource: "prlimit RLIMIT_MSGQUEUE RLIMIT_NICE RLIMIT_RTPRIO RLIMIT_SIGPENDING RUSAGE_THREAD",
    fcntl: "F_GETPIPE_SZ F_OFD_GETLK F_OFD_SETLK F_OFD_SETLKW F_SETPIPE_SZ",
}


class System(ModuleType):
    """The class of the module `sys`."""

    def __getattribute__(self, name, get=ModuleType.__getattribute__, frame=sys._getframe, ours=OURS):
        value = get(self, name)
        if name == "platform" and value == "linux":
            path = frame(1).f_code.co_filename
            if path.startswith(ours) or "/src/balsadb/" in path:  # or an earlier release
                return "darwin"
        return value


def refusal(number, *path):
    return OSError(number, os.strerror(number), *path)


def check_path(path):
    if isinstance(path, str | bytes | os.PathLike) and f"{os.fsdecode(path)}/".startswith(PATHS):
        raise refusal(errno.ENOENT, path)


def check_address(event, connection, address):
    if connection.family == socket.AF_UNIX:
        path = os.fsencode(address)
        if len(path) >= SOCKET_PATH_BYTES:
            raise OSError("AF_UNIX path too long")
        if path.startswith(b"\0"):
            raise refusal(errno.ENOENT)
    elif event == "socket.bind" and str(address[0]).startswith("127.") and address[0] != "127.0.0.1":
        raise refusal(errno.EADDRNOTAVAIL)


def audit(event, arguments):
    if event in {"open", "os.listdir", "os.scandir"}:
        check_path(arguments[0])
    elif event in {"socket.bind", "socket.connect", "socket.sendto"}:
        check_address(event, *arguments)


def hide_paths_from(name):
    """Wrap a function of `os` that raises no audit event."""
    real = getattr(os, name)

    def checked(path, *arguments, **options):
        check_path(path)
        return real(path, *arguments, **options)

    setattr(os, name, checked)
    for functions in os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks:
        if real in functions:
            functions.add(checked)


def footprint(library, pid, flavor, words):
    """Stand in for `proc_pid_rusage`."""
    try:
        with open(f"//proc/{pid}/status") as file:  # `check_path` does not hide this spelling
            kib = [int(line.split()[1]) for line in file if line.startswith(("RssAnon", "RssShmem"))]
    except OSError:
        return -1
    words[FOOTPRINT_WORD] = sum(kib) * 1024
    return 0


def add_what_macos_has():
    def control(file, command, *argument, real=fcntl.fcntl, sync=os.fsync):
        return sync(file) if command == F_FULLFSYNC else real(file, command, *argument)

    def usage_in_bytes(who, real=resource.getrusage):
        user, system, peak, *rest = real(who)
        return resource.struct_rusage((user, system, peak * 1024, *rest))

    ctypes.CDLL.proc_pid_rusage = footprint
    fcntl.F_FULLFSYNC = F_FULLFSYNC
    fcntl.fcntl = control
    os.process_cpu_count = os.cpu_count
    resource.getrusage = usage_in_bytes
    select.POLLHUP |= select.POLLRDHUP
    socket.TCP_KEEPALIVE = socket.TCP_KEEPIDLE


def start():
    import shutil  # only now, since these two note at their import what the system has
    import tempfile

    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, hard))
    top = tempfile.mkdtemp(prefix="without-linux-")
    first = os.getpid()
    atexit.register(lambda: os.getpid() == first and shutil.rmtree(top, ignore_errors=True))
    tempfile.tempdir = os.path.join(top, "T").ljust(TEMPORARY_LENGTH, "T")
    os.mkdir(tempfile.tempdir)
    os.environ.update({"TMPDIR": tempfile.tempdir, STARTED: "1"})


def hide_linux():
    add_what_macos_has()
    for module, names in NAMES.items():
        for name in names.split():
            vars(module).pop(name, None)
            if name in getattr(module, "__all__", ()):
                module.__all__.remove(name)
    for name in "access", "lstat", "readlink", "stat":
        hide_paths_from(name)
    sys.modules.pop("selectors", None)  # if `socket` has imported it, it has chosen epoll
    sys.modules["psutil"] = None  # its Linux build needs the hidden names; Celery works without it
    sys.addaudithook(audit)
    sys.__class__ = System


if sys.platform == "linux":
    hide_linux()
    if STARTED not in os.environ:
        start()
