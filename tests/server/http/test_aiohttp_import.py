"""What importing aiohttp for a server leaves behind."""

import ssl
import subprocess
import sys

import pytest

SERVING = """
import ssl
from balsadb.server.http.aiohttp_import import import_for_serving
import_for_serving()
import balsadb.server.http.server
print(ssl.create_default_context().cert_store_stats())
"""
EMBEDDING = """
import balsadb.server.http.server, balsadb.server.node
from aiohttp import connector
print(connector._SSL_CONTEXT_VERIFIED.cert_store_stats())
"""


def output(program: str) -> str:
    done = subprocess.run([sys.executable, "-c", program], check=True, capture_output=True, text=True)
    return done.stdout.strip()


@pytest.mark.slow
def test_all_others_find_the_certificates_that_the_system_trusts():
    assert output(SERVING) == str(ssl.create_default_context().cert_store_stats())


@pytest.mark.slow
def test_a_program_that_runs_a_node_may_be_a_client_by_https():
    assert output(EMBEDDING) == str(ssl.create_default_context().cert_store_stats())
