"""Dockerfile and compose.yaml. No image is built here: what can be read from the files is."""

from __future__ import annotations

import ast
import fnmatch
import json
import re
import socket
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
import yaml
from msgspec.structs import replace

import balsadb.redis
from balsadb import BlockingClerk
from balsadb.errors import UsageError
from balsadb.server.auth import protection
from balsadb.server.http import server as http
from balsadb.testing import free_ports
from balsadb.util.address import parse_address
from deploy.settings import parse_serve
from installed import require
from kit.waiting import wait_until

ROOT = Path(__file__).parents[2]


def instructions(text: str) -> list[tuple[str, str]]:
    """Return (instruction, rest) of a Dockerfile, with continued lines joined and comments gone."""
    lines = [line for line in text.splitlines() if not line.lstrip().startswith("#")]
    joined = "\n".join(lines).replace("\\\n", " ")
    return [(line.split(None, 1)[0], line.split(None, 1)[1]) for line in joined.splitlines() if line.strip()]


STEPS = instructions((ROOT / "Dockerfile").read_text())
FINAL = STEPS[max(number for number, (name, _) in enumerate(STEPS) if name == "FROM") :]
COMPOSE = yaml.safe_load((ROOT / "deploy/compose.yaml").read_text())
SERVICES = COMPOSE["services"]
ENVIRONMENT = dict(
    word.split("=", 1) for name, rest in FINAL if name == "ENV" for word in rest.split() if "=" in word
)
PROBED = re.compile(r"urlopen\('http://(?:127\.0\.0\.1|localhost):(\d+)(/\w+)'")


def only(name: str) -> str:
    (found,) = [rest for step, rest in FINAL if step == name]
    return found


def served_paths() -> set[str]:
    app = http.create_app(lambda: None)
    return {resource.canonical for resource in app.router.resources()}


def test_every_instruction_is_one_of_dockers():
    known = {"FROM", "WORKDIR", "COPY", "RUN", "ENV", "USER", "VOLUME", "EXPOSE", "STOPSIGNAL"}
    assert {name for name, _ in STEPS} <= known | {"ARG", "HEALTHCHECK", "ENTRYPOINT", "CMD"}


def test_it_has_two_stages_of_one_pinned_image_and_only_the_environment_is_taken_over():
    bases = [rest.split()[0] for name, rest in STEPS if name == "FROM"]
    assert bases == ["python:3.14-slim-bookworm"] * 2
    assert [rest for name, rest in FINAL if name == "COPY"] == ["--from=build /opt/balsadb /opt/balsadb"]


def test_it_installs_the_versions_that_ci_has_tested():
    [install] = [rest for name, rest in STEPS if name == "RUN" and "pip install" in rest]
    assert ("COPY", ".ci/constraints.txt ./") in STEPS
    assert "--constraint constraints.txt '.[s3]'" in install
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    needed = {
        re.match(r"[\w.-]+", one)[0]
        for one in project["dependencies"] + project["optional-dependencies"]["s3"]
    }
    pinned = re.findall(r"(?m)^([\w-]+)==", (ROOT / ".ci/constraints.txt").read_text())
    assert {name.replace(".", "-") for name in needed} <= set(pinned)


def test_it_runs_as_a_user_who_owns_nothing_but_the_volume():
    uid, gid = only("USER").split(":")
    assert int(uid) > 0
    assert int(gid) > 0
    made = next(rest for name, rest in FINAL if name == "RUN")
    assert f"--uid {uid}" in made
    assert f"--gid {gid}" in made
    assert json.loads(only("VOLUME")) == [ENVIRONMENT["BALSADB_DATA_DIR"]]


def test_the_server_is_the_first_process_so_that_it_gets_the_signal():
    assert json.loads(only("ENTRYPOINT")) == ["balsadb"]
    assert json.loads(only("CMD")) == ["serve"]
    assert only("STOPSIGNAL") == "SIGTERM"


def test_ports_exposed_and_probed_are_those_it_listens_at():
    listening = [ENVIRONMENT[f"BALSADB_{name}"] for name in ("LISTEN", "PEER_LISTEN", "HTTP_LISTEN")]
    assert [parse_address(address)[1] for address in listening] == [int(p) for p in only("EXPOSE").split()]
    port, path = PROBED.search(only("HEALTHCHECK")).groups()
    assert int(port) == parse_address(ENVIRONMENT["BALSADB_HTTP_LISTEN"])[1]
    assert path in served_paths()
    words = json.loads(re.search(r"CMD (\[.*\])", only("HEALTHCHECK"))[1])
    ast.parse(words[2])


def test_the_builder_gets_only_what_it_copies():
    """A pattern with ! lets a name in again; the last one that fits counts."""
    lines = [line for line in (ROOT / ".dockerignore").read_text().splitlines() if line and line[0] != "#"]

    def let_in(name: str) -> bool:
        there = True
        for line in lines:
            pattern = line.removeprefix("!")
            if fnmatch.fnmatch(name, pattern) or fnmatch.fnmatch(name, pattern.removeprefix("**/")):
                there = line.startswith("!")
        return there

    copies = [rest for name, rest in STEPS if name == "COPY" and "--from" not in rest]
    copied = {word for rest in copies for word in rest.split()}
    wanted = copied - {"./", "./src"}
    assert wanted == {"pyproject.toml", "hatch_build.py", "README.md", "src", ".ci/constraints.txt"}
    names = subprocess.run(
        [require("git"), "ls-files"], cwd=ROOT, capture_output=True, text=True
    ).stdout.splitlines()
    if not names:
        pytest.skip("this is no checkout")
    assert {part for name in names for part in (name, name.split("/")[0]) if let_in(part)} == wanted
    assert not let_in("deploy")
    assert not let_in(".git")


def test_without_the_settings_of_a_cluster_it_is_one_node_whose_peer_port_is_closed_to_others(tmp_path):
    more = {"BALSADB_DATA_DIR": str(tmp_path), "BALSADB_PASSWORD_FILE": "password"}
    config = parse_serve(["serve"], ENVIRONMENT | more)
    protection.check(config)
    assert (config.cluster, config.peer_listen) == ({1: "127.0.0.1:8001"}, "127.0.0.1:8001")
    assert (config.listen, config.advertise) == ("0.0.0.0:7001", f"{socket.gethostname()}:7001")
    with pytest.raises(UsageError, match=r"--password-file.*--insecure"):
        protection.check(parse_serve(["serve"], ENVIRONMENT | {"BALSADB_DATA_DIR": str(tmp_path)}))


def test_the_services_of_the_manual_are_single_nodes_at_the_port_of_redis(tmp_path):
    blocks = re.findall(r"(?s)```diff\n(.*?)```", (ROOT / "docs/containers.md").read_text())
    assert len(blocks) == 2
    for block in blocks:
        after = "\n".join(line[1:] for line in block.splitlines() if not line.startswith("-"))
        service = yaml.safe_load(after)["services"]["redis"]
        variables = {
            name: str(value) for name, value in service.get("environment", service.get("env")).items()
        }
        has_password = bool(variables.pop("BALSADB_PASSWORD", None))
        config = parse_serve(["serve"], ENVIRONMENT | variables | {"BALSADB_DATA_DIR": str(tmp_path)})
        protection.check(replace(config, is_password_in_environment=has_password), warn=False)
        port = parse_address(config.listen)[1]
        assert service.get("ports", [f"{port}:{port}"]) == [f"6379:{port}"]


@pytest.mark.slow
@pytest.mark.extra
def test_one_node_gets_healthy_keeps_its_data_and_serves_clients_that_can_not_reach_its_name(tmp_path):
    ports = dict(zip(("7001", "8001", "9001"), map(str, free_ports(3)), strict=True))

    def moved(text: str) -> str:
        return re.sub("|".join(ports), lambda found: ports[found[0]], text).replace("0.0.0.0", "127.0.0.1")

    variables = {name: moved(value) for name, value in ENVIRONMENT.items() if name != "PATH"}
    variables |= {"BALSADB_DATA_DIR": str(tmp_path), "BALSADB_INSECURE": "1"}
    check = [sys.executable, *json.loads(moved(re.search(r"CMD (\[.*\])", only("HEALTHCHECK"))[1]))[1:]]

    def is_healthy() -> bool:
        return subprocess.run(check, env={}, capture_output=True).returncode == 0

    assert not is_healthy()
    for count in 1, 2:
        # Each container has another host name, and behind a published port no client reaches it.
        variables["BALSADB_ADVERTISE"] = f"127.0.0.1:{free_ports(1)[0]}"
        with subprocess.Popen([sys.executable, "-m", "balsadb", "serve"], env=variables) as node:
            try:
                wait_until(is_healthy, 60, "the node is healthy")
                with BlockingClerk(variables["BALSADB_LISTEN"]) as clerk:
                    assert clerk.increment("starts") == count
                with balsadb.redis.Redis.from_url(f"redis://{variables['BALSADB_LISTEN']}") as client:
                    assert client.incr("calls") == count
            finally:
                node.terminate()


# ------------------------------------------------------------------------------- compose


@pytest.fixture(params=sorted(SERVICES))
def service(request):
    return SERVICES[request.param] | {"name": request.param}


def test_a_service_starts_a_node_that_the_others_know_by_its_name(service):
    config = parse_serve(service["command"], ENVIRONMENT)
    assert len(SERVICES) == 3
    assert {f"balsadb-{node}:8001" for node in config.cluster} == {f"{name}:8001" for name in SERVICES}
    assert config.cluster[config.id] == f"{service['name']}:8001"
    assert parse_address(config.peer_listen)[1] == 8001


def test_all_services_have_the_same_members_and_nothing_else_in_common(service):
    others = [other for other in SERVICES if other != service["name"]]
    mine = parse_serve(service["command"], ENVIRONMENT)
    for other in others:
        theirs = parse_serve(SERVICES[other]["command"], ENVIRONMENT)
        assert theirs.cluster_text == mine.cluster_text
        assert theirs.id != mine.id
        assert theirs.advertise != mine.advertise
        assert not set(SERVICES[other]["ports"]) & set(service["ports"])
        assert not set(SERVICES[other]["volumes"]) & set(service["volumes"])


def test_clients_are_told_a_port_that_is_published_and_nothing_is_published_to_the_world(service):
    config = parse_serve(service["command"], ENVIRONMENT)
    inside = str(parse_address(config.listen)[1])
    host, port = parse_address(config.advertise)
    assert f"{host}:{port}:{inside}" in service["ports"]
    assert all(published.startswith("127.0.0.1:") for published in service["ports"])
    assert not any(published.endswith(":8001") for published in service["ports"])


def test_a_service_keeps_its_data_in_a_volume_of_its_own(service):
    (volume,) = service["volumes"]
    name, _, path = volume.partition(":")
    assert name in COMPOSE["volumes"]
    assert path == parse_serve(service["command"], ENVIRONMENT).data_dir


def test_a_service_takes_its_secrets_from_files_that_are_declared(service):
    for word in service["command"]:
        if word.startswith(("--peer-secret-file=", "--password-file=")):
            secret = word.partition("=/run/secrets/")[2]
            assert secret in service["secrets"]
            assert COMPOSE["secrets"][secret]["file"] == f"./{secret}"
    assert sum("-file=" in word for word in service["command"]) == len(service["secrets"]) == 2
    assert "deploy/peer-secret\ndeploy/password\n" in (ROOT / ".gitignore").read_text()


def test_a_service_is_probed_where_it_answers_and_has_time_to_stop(service):
    test = service["healthcheck"]["test"]
    assert test[0] == "CMD"
    port, path = PROBED.search(test[-1]).groups()
    assert int(port) == parse_address(ENVIRONMENT["BALSADB_HTTP_LISTEN"])[1]
    assert path in served_paths()
    assert service["stop_grace_period"] == "30s"
    assert not service["init"], "the server must be the first process"


def test_addresses_of_the_comment_are_those_of_the_file():
    text = (ROOT / "deploy/compose.yaml").read_text()
    assert "docker compose -f deploy/compose.yaml up --build" in text
    assert parse_serve(SERVICES["balsadb-1"]["command"], ENVIRONMENT).advertise == "127.0.0.1:7001"


def test_the_image_is_built_once():
    assert sum("build" in service for service in SERVICES.values()) == 1
    assert {(one["image"], one["pull_policy"]) for one in SERVICES.values()} == {("balsadb", "never")}
