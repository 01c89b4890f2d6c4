"""Every command of the guides for operators, run in their order on servers of this version."""

from __future__ import annotations

import pytest

from e2e.network import Network
from e2e.runbook import DESK, Operator
from installed import require
from operations_page import GUIDES, steps

pytestmark = pytest.mark.long


@pytest.fixture
def operator(tmp_path):
    require("curl")
    with Network([DESK, "db1", "db2", "db3", "db4", "db5"], tmp_path, like_debian=True) as network:
        operator = Operator(tmp_path, network)
        yield operator
        operator.close()


@pytest.mark.timeout(900)
def test_every_command_of_the_page_does_what_it_says(operator):
    for name, text in GUIDES.items():
        print(f"docs/{name}.md")  # the page of a failure's line number
        for step in steps(text):
            operator.do(step)
