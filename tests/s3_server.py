"""A server of S3's interface on this machine, and what programs need in their environment to use it alone."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from urllib.request import Request, urlopen

from installed import require_package


@contextmanager
def serving() -> Iterator[dict[str, str]]:
    """Run a server with an empty bucket `backups`; yield the variables that lead there and nowhere else."""
    require_package("moto")
    from moto.server import ThreadedMotoServer  # takes long to import

    server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    server.start()
    host, port = server.get_host_and_port()
    variables = variables_for(f"http://{host}:{port}")
    try:
        # What an earlier server of this process has stored is still there.
        reset = Request(f"{variables['AWS_ENDPOINT_URL']}/moto-api/reset", method="POST")
        urlopen(reset, timeout=10).close()
        client(variables).create_bucket(Bucket="backups")
        yield variables
    finally:
        server.stop()


def variables_for(endpoint: str) -> dict[str, str]:
    """Return the variables that lead to a server and nowhere else."""
    return {
        "AWS_ENDPOINT_URL": endpoint,
        "AWS_ACCESS_KEY_ID": "key",
        "AWS_SECRET_ACCESS_KEY": "secret",
        "AWS_DEFAULT_REGION": "us-east-1",
        # No look for keys and settings anywhere else, such as at a cloud's own addresses.
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": "/dev/null",
        "AWS_SHARED_CREDENTIALS_FILE": "/dev/null",
        "AWS_MAX_ATTEMPTS": "1",
    }


def client(variables: dict[str, str]):
    """Return a client of boto3 for that server."""
    import boto3

    return boto3.client(
        "s3",
        endpoint_url=variables["AWS_ENDPOINT_URL"],
        region_name=variables["AWS_DEFAULT_REGION"],
        aws_access_key_id=variables["AWS_ACCESS_KEY_ID"],
        aws_secret_access_key=variables["AWS_SECRET_ACCESS_KEY"],
    )
