"""doctor: query every server, and print each problem with its remedy."""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence

from balsadb.cli.diagnosis import Answer, Cluster, Finding, Severity, diagnose
from balsadb.cli.output import print_json
from balsadb.cli.own_certificates import own_certificates
from balsadb.cli.survey import survey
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
    findings = diagnose(answers, own_certificates(), time.time())
    worst = max((finding.severity for finding in findings), default=Severity.NOTE)
    if as_json:
        _print_json(answers, findings, worst)
    else:
        _print(Cluster(answers), findings, worst)
    return STATUS_OF[worst]


def _print(cluster: Cluster, findings: Sequence[Finding], worst: Severity) -> None:
    coloured = sys.stdout.isatty()
    for finding in findings:
        word = finding.severity.name.lower()
        if coloured:
            word = f"\x1b[{_COLOURS[finding.severity]}m{word}\x1b[0m"
        print(f"{word}: {printable(finding.problem)}\n  {printable(finding.remedy)}")
        for line in finding.trace.splitlines():
            print(f"    {printable(line)}")
    if worst is Severity.NOTE:
        count = len(cluster.nodes)
        who = "the only node" if count == 1 else f"all {count} nodes answer and keep up"
        print(f"nothing is wrong: node {cluster.leader} leads in term {cluster.facts['term']}, {who}")


def _print_json(answers: Sequence[Answer], findings: Sequence[Finding], worst: Severity) -> None:
    print_json(
        {
            "verdict": "well" if worst is Severity.NOTE else worst.name.lower(),
            "findings": [
                {"severity": f.severity.name.lower(), "problem": f.problem, "remedy": f.remedy}
                | ({"trace": f.trace} if f.trace else {})
                for f in findings
            ],
            "servers": [
                {"address": answer.address, **(answer.facts or {"error": answer.error})} for answer in answers
            ],
        }
    )
