"""`balsadb`, with a fault before its n-th pipeline: `faulty_command.py N PID SIGNAL FILE_BYTES ARGUMENT...`.

The signal goes to the process PID, or with 0 to the command itself. From then on no file may grow beyond
FILE_BYTES, unless that is -1.
"""

import os
import resource
import sys

from balsadb.cli.main import main
from balsadb.migration.files import exporting, importing, scratch
from balsadb.migration.target import Target

left, pid, number, file_bytes = map(int, sys.argv[1:5])
del sys.argv[1:5]
run = Target.run


def faulty(target, database, commands):
    global left
    left -= 1
    if left == 0:
        print("FAULT", flush=True)
        if pid:  # only now, so that a busy machine does not end the command earlier
            target.close()
            target._clerks, target._seconds = {}, 0.3
        os.kill(pid or os.getpid(), number)
        if file_bytes >= 0:
            resource.setrlimit(resource.RLIMIT_FSIZE, (file_bytes, file_bytes))
    return run(target, database, commands)


Target.run = faulty
importing.BATCH_COMMANDS = exporting.SCAN_KEYS_MAX = scratch.CHECKPOINT_KEYS = 10
main()
