"""doctor: query every server, and print each problem with its remedy."""

from __future__ import annotations

import sys
import time
from collections import Counter
from collections.abc import Iterator, Sequence

from balsadb.cli.answers import Cluster
from balsadb.cli.diagnosis.findings import Finding, Severity
from balsadb.cli.diagnosis.rules import diagnose
from balsadb.cli.output import print_json
from balsadb.cli.own_certificates import own_certificates
from balsadb.cli.shard.limit import describe_uneven_limit
from balsadb.cli.survey import survey, survey_shards
from balsadb.client.tools.contact import Contact, MissingFlags
from balsadb.errors import AuthenticationError
from balsadb.util.printable import printable

STATUS_OF = {Severity.NOTE: 0, Severity.WARNING: 1, Severity.BROKEN: 3}
"""Exit status for the most severe finding. 2 is skipped, because it means wrong usage in all commands."""
_COLOURS = {Severity.NOTE: "2", Severity.WARNING: "33", Severity.BROKEN: "31"}


def doctor(contact: Contact, seconds: float, as_json: bool) -> int:
    """Print the findings, and return the exit status."""
    answers = survey(contact, seconds)
    for answer in () if any(answer.facts for answer in answers) else answers:
        if isinstance(answer.failure, AuthenticationError | MissingFlags):
            raise answer.failure  # the problem is with this command's flags, not with the cluster
    groups = survey_shards(contact, seconds, answers)
    own, now_s = own_certificates(), time.time()
    findings = [
        (group.name, finding)
        for group in groups
        for finding in diagnose(group, own if group is groups[0] else (), now_s)
    ]
    findings += [("", finding) for finding in _check_limits(contact, groups, seconds)]
    findings.sort(key=lambda found: -found[1].severity)
    worst = findings[0][1].severity if findings else Severity.NOTE
    if as_json:
        _print_json(groups, findings, worst)
    else:
        _print(groups, findings, worst)
    return STATUS_OF[worst]


def _check_limits(contact: Contact, groups: Sequence[Cluster], seconds: float) -> Iterator[Finding]:
    """Compare the shards of each spread database, unless a silent node would delay that."""
    if not all(answer.facts for group in groups for answer in group.answers):
        return
    for number, shards in Counter(number for group in groups for number in group.databases).items():
        if shards > 1 and (problem := describe_uneven_limit(contact, number, seconds)):
            command = f"balsadb shard limit --database {number} --maxmemory BYTES"
            yield Finding(Severity.NOTE, problem, f"CONFIG SET changes one shard. Set the total: {command}")


def _print(groups: Sequence[Cluster], findings: Sequence[tuple[str, Finding]], worst: Severity) -> None:
    coloured = sys.stdout.isatty()
    for shard, finding in findings:
        word = finding.severity.name.lower()
        if coloured:
            word = f"\x1b[{_COLOURS[finding.severity]}m{word}\x1b[0m"
        print(f"{word}: {_within(shard)}{printable(finding.problem)}\n  {printable(finding.remedy)}")
        for line in finding.trace.splitlines():
            print(f"    {printable(line)}")
    for cluster in groups if worst is Severity.NOTE else ():
        count = len(cluster.nodes)
        term = cluster.facts["term"]
        who = "the only node" if count == 1 else f"all {count} nodes answer and keep up"
        print(f"nothing is wrong: {_within(cluster.name)}node {cluster.leader} leads in term {term}, {who}")


def _within(shard: str) -> str:
    return f"shard {printable(shard)}: " if shard else ""


def _print_json(groups: Sequence[Cluster], findings: Sequence[tuple[str, Finding]], worst: Severity) -> None:
    print_json(
        {
            "verdict": "well" if worst is Severity.NOTE else worst.name.lower(),
            "findings": [
                {"severity": f.severity.name.lower(), "problem": f.problem, "remedy": f.remedy}
                | ({"trace": f.trace} if f.trace else {})
                | ({"shard": shard} if shard else {})
                for shard, f in findings
            ],
            "servers": [
                {"address": answer.address, **(answer.facts or {"error": answer.error})}
                | ({"shard": group.name} if group.name else {})
                for group in groups
                for answer in (*group.answers, *(answer for _, answer in group.newcomers))
            ],
        }
    )
