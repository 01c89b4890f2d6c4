"""What all course scenarios share."""

import pytest


@pytest.fixture(params=(1, pytest.param(2, marks=pytest.mark.long), pytest.param(3, marks=pytest.mark.long)))
def seed(request) -> int:
    """Every scenario runs with several seeds: other delays, other election time-outs, other victims."""
    return request.param
