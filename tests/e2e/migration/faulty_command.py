"""`balsadb`, with a fault before its n-th step: `faulty_command.py N PID SIGNAL FILE_BYTES ARGUMENT...`.

The steps of an import are its pipelines. Those of an export are the download, and the keys of its file.

The signal goes to the process PID, or with 0 to the command itself. From then on no file may grow beyond
FILE_BYTES, unless that is -1.
"""

import os
import resource
import sys
from dataclasses import replace

from balsadb.cli.main import main
from balsadb.migration.files import importing, scratch
from balsadb.migration.files.rdb_writing import Writer
from balsadb.migration.target import Target
from balsadb.storage.backup.fetching import Fetcher

left, pid, number, file_bytes = map(int, sys.argv[1:5])
del sys.argv[1:5]


def with_fault(step):
    def faulty(owner, *arguments):
        global left
        left -= 1
        if left == 0:
            print("FAULT", flush=True)
            # The timeout is short only now, so that a busy machine does not end the command earlier.
            if pid and isinstance(owner, Target):
                owner.close()
                owner._clerks, owner._seconds = {}, 0.3
            elif pid and isinstance(owner, Fetcher):
                owner = replace(owner, seconds=0.3)
            os.kill(pid or os.getpid(), number)
            if file_bytes >= 0:
                resource.setrlimit(resource.RLIMIT_FSIZE, (file_bytes, file_bytes))
        return step(owner, *arguments)

    return faulty


Target.run, Fetcher.fetch, Writer.add_key = map(with_fault, (Target.run, Fetcher.fetch, Writer.add_key))
importing.BATCH_COMMANDS = scratch.CHECKPOINT_KEYS = 10
main()
