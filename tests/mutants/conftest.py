"""Tells how each planted bug was found."""


def pytest_terminal_summary(terminalreporter):
    reports = terminalreporter.stats.get("passed", [])
    lines = [line for report in reports for name, line in report.user_properties if name == "found"]
    if lines:
        terminalreporter.section("planted bugs, and the runs that it took to find them")
        terminalreporter.write_line("\n".join(lines))
