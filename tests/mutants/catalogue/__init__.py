"""The mutants: small, plausible bugs, grouped by topic. A rule has at most one scripted mutant."""

from mutants.catalogue.clerk import CLERK
from mutants.catalogue.collections import COLLECTIONS
from mutants.catalogue.commands import COMMANDS
from mutants.catalogue.confirmation import CONFIRMATION_BUGS
from mutants.catalogue.driving import DRIVING
from mutants.catalogue.election import ELECTION
from mutants.catalogue.feeds import FEED_BUGS
from mutants.catalogue.leases import LEASE_BUGS
from mutants.catalogue.machine import MACHINE
from mutants.catalogue.membership import MEMBERSHIP
from mutants.catalogue.mutant import FOCUSES, Mutant
from mutants.catalogue.outages import OUTAGE_BUGS
from mutants.catalogue.pressure import PRESSURE
from mutants.catalogue.proxy import PROXY_BUGS
from mutants.catalogue.reads import READS
from mutants.catalogue.replica import REPLICA
from mutants.catalogue.replication import REPLICATION
from mutants.catalogue.search import SEARCH_BUGS
from mutants.catalogue.sessions import SESSIONS
from mutants.catalogue.shards import SHARD_BUGS
from mutants.catalogue.snapshots import SNAPSHOTS
from mutants.catalogue.storage import STORAGE
from mutants.catalogue.transfer import TRANSFER
from mutants.catalogue.users import USERS
from mutants.catalogue.verdicts import VERDICTS

__all__ = ["FOCUSES", "MUTANTS", "Mutant"]

MUTANTS = (
    *ELECTION,
    *REPLICATION,
    *READS,
    *LEASE_BUGS,
    *CONFIRMATION_BUGS,
    *REPLICA,
    *MACHINE,
    *COLLECTIONS,
    *COMMANDS,
    *SESSIONS,
    *USERS,
    *STORAGE,
    *DRIVING,
    *SNAPSHOTS,
    *TRANSFER,
    *MEMBERSHIP,
    *PRESSURE,
    *CLERK,
    *PROXY_BUGS,
    *OUTAGE_BUGS,
    *FEED_BUGS,
    *VERDICTS,
    *SHARD_BUGS,
    *SEARCH_BUGS,
)
