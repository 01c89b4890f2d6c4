"""What `pip install` brings: wheel and sdist are built, installed into a fresh environment, and used."""

from __future__ import annotations

import email
import json
import os
import subprocess
import sys
import tomllib
import urllib.request
import venv
import zipfile
from importlib.util import find_spec
from pathlib import Path

import pytest

from balsadb import BlockingClerk
from balsadb.testing import LocalCluster
from balsadb.version import __version__
from installed import require, require_package, unpack
from tiers import few

ROOT = Path(__file__).parents[2]
SOURCE = ROOT / "src/balsadb"
pytestmark = [pytest.mark.slow, pytest.mark.extra]


def alone() -> dict[str, str]:
    """Return an environment in which no other copy of the package is found."""
    return {k: v for k, v in os.environ.items() if not k.startswith(("PYTHON", "BALSADB_"))}


def run(*words: object, native: bool = False, **options) -> str:
    line = [str(word) for word in words]
    environment = alone() | ({"BALSADB_NATIVE": "1"} if native else {})
    done = subprocess.run(line, capture_output=True, text=True, env=environment, **options)
    assert done.returncode == 0, f"{line}: {done.stderr}"
    return done.stdout


def build(source: Path, target: Path, kind: str) -> Path:
    run(sys.executable, "-m", "hatchling", "build", "-t", kind, "-d", target, cwd=source)
    (built,) = target.glob("*.whl" if kind == "wheel" else "*.tar.gz")
    return built


def repository() -> str:
    """Return the URL of this checkout, from which pip takes the last commit."""
    if not (ROOT / ".git").exists():
        pytest.skip("this is no checkout")
    require("git")
    return f"git+{ROOT.as_uri()}"


def install(what: object, home: Path, native: bool = False) -> Path:
    """Install into a new environment, and return the folder of its programs.

    Without the network: what builds and what is needed comes from the environment of this test.
    """
    venv.create(home, with_pip=False, symlinks=True)
    # Behind the environment's own packages, and without the .pth files there: so not this checkout.
    ours = [path for path in sys.path if path.endswith(("site-packages", "dist-packages"))]
    (site_of(home) / "dependencies.pth").write_text("".join(f"{path}\n" for path in ours))
    options = "-q --no-deps --no-index --no-build-isolation --no-cache-dir --no-compile --ignore-installed"
    run(home / "bin/python", "-m", "pip", "install", *options.split(), what, cwd=home, native=native)
    where = run(home / "bin/python", "-c", "import balsadb; print(balsadb.__file__)", cwd=home)
    assert Path(where).is_relative_to(home)
    return home / "bin"


def site_of(home: Path) -> Path:
    (site,) = (home / "lib").glob("python3*/site-packages")
    return site


def lend(name: str, folder: Path) -> None:
    """Put one package of this test's environment into a folder."""
    (folder / name).symlink_to(Path(find_spec(name).origin).parent)


@pytest.fixture(scope="module")
def wheel(tmp_path_factory) -> Path:
    return build(ROOT, tmp_path_factory.mktemp("wheel"), "wheel")


@pytest.fixture(scope="module")
def sdist(tmp_path_factory) -> Path:
    return build(ROOT, tmp_path_factory.mktemp("sdist"), "sdist")


@pytest.fixture(scope="module")
def programs(wheel, tmp_path_factory) -> Path:
    return install(wheel, tmp_path_factory.mktemp("environment"))


@pytest.fixture(scope="module")
def client_wheel(tmp_path_factory) -> Path:
    return build(ROOT / "client", tmp_path_factory.mktemp("client-wheel"), "wheel")


@pytest.fixture(scope="module")
def client_sdist(tmp_path_factory) -> Path:
    return build(ROOT / "client", tmp_path_factory.mktemp("client-sdist"), "sdist")


@pytest.fixture(scope="module")
def client_only(client_wheel, tmp_path_factory) -> Path:
    """Return the Python of an environment that has the client by itself and the packages that it names."""
    home = tmp_path_factory.mktemp("client")
    install(client_wheel, home)
    (site_of(home) / "dependencies.pth").unlink()
    needs = tomllib.loads((ROOT / "client/pyproject.toml").read_text())["project"]["dependencies"]
    assert set(needs) < set(tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"])
    for name in needs:
        lend(name.partition(">")[0], site_of(home))
    return home / "bin/python"


USE = """
import balsadb, importlib, pkgutil, sys
for module in pkgutil.walk_packages(balsadb.__path__, "balsadb."):
    try:
        importlib.import_module(module.name)
    except ModuleNotFoundError as error:
        assert error.name in ("django", "asgiref") or str(error).startswith("balsadb.redis needs redis-py: ")
try:
    balsadb.testing.LocalCluster()
except balsadb.UsageError as error:
    assert "only the client is installed" in str(error)
with balsadb.BlockingClerk(sys.argv[1]) as clerk:
    clerk.put("greeting", "hello")
    print(clerk.get("greeting"))
"""


def test_the_client_by_itself_needs_no_part_of_a_server(client_only, tmp_path):
    with LocalCluster(nodes=1) as cluster:
        assert run(client_only, "-c", USE, *cluster.servers, cwd=tmp_path) == "b'hello'\n"
        use = "import sys; from balsadb.redis import Redis; print(Redis(sys.argv[1]).get('greeting'))"
        lend("redis", tmp_path)
        assert run(client_only, "-c", use, *cluster.servers, cwd=tmp_path) == "b'hello'\n"


def test_the_sdist_of_the_client_builds_the_same_wheel(client_sdist, client_wheel, tmp_path):
    unpack(client_sdist, tmp_path)
    again = build(tmp_path / f"balsadb_client-{__version__}", tmp_path / "again", "wheel")
    assert again.name == client_wheel.name
    assert content_of(again) == content_of(client_wheel)


@pytest.mark.long
@pytest.mark.parametrize("source", ["folder", "sdist", "git"])
def test_pip_installs_the_client_without_the_server(source, request, tmp_path):
    if source == "git":
        what = f"{repository()}#subdirectory=client"
    else:
        what = ROOT / "client" if source == "folder" else request.getfixturevalue("client_sdist")
    run(install(what, tmp_path) / "python", "-c", "from balsadb import BlockingClerk", cwd=tmp_path)
    assert not (site_of(tmp_path) / "balsadb/server").exists()


def content_of(wheel: Path) -> dict[str, bytes]:
    with zipfile.ZipFile(wheel) as archive:
        return {name: archive.read(name) for name in archive.namelist()}


def source_files() -> set[str]:
    return {
        f"balsadb/{path.relative_to(SOURCE)}"
        for path in SOURCE.rglob("*")
        if path.is_file() and path.suffix != ".pyc"
    }


def test_the_wheel_has_every_file_of_the_package_and_nothing_else(wheel):
    names = set(content_of(wheel))
    described = {name for name in names if name.startswith(f"balsadb-{__version__}.dist-info/")}
    assert names - described == source_files()
    assert {"balsadb/server/http/dashboard/index.html", "balsadb/py.typed"} <= names
    assert not any("test" in name.split("/")[0] for name in names)


def test_the_wheel_says_what_it_is_and_what_it_needs(wheel):
    with zipfile.ZipFile(wheel) as archive:
        path = f"balsadb-{__version__}.dist-info"
        facts = email.message_from_bytes(archive.read(f"{path}/METADATA"))
        assert b"balsadb = balsadb.cli.main:main" in archive.read(f"{path}/entry_points.txt")
    assert facts["Name"] == "balsadb"
    assert facts["Version"] == __version__
    assert set(facts["Requires-Python"].split(",")) == {">=3.14", "<3.15"}
    assert facts["Summary"].startswith("A fault-tolerant")
    assert facts["Description-Content-Type"] == "text/markdown"
    assert facts.get_payload().startswith("# BalsaDB")
    assert "Typing :: Typed" in facts.get_all("Classifier")
    assert all("github" not in str(value) for name, value in facts.items() if name == "Project-URL")


def test_the_sdist_builds_the_same_wheel(sdist, wheel, tmp_path):
    unpack(sdist, tmp_path)
    (folder,) = tmp_path.iterdir()
    assert folder.name == f"balsadb-{__version__}"
    assert {"docs", "deploy", "src", "README.md", "pyproject.toml", "PKG-INFO"} <= {
        path.name for path in folder.iterdir()
    }
    again = build(folder, tmp_path / "again", "wheel")
    assert content_of(again) == content_of(wheel)


DATA = {
    "GET greeting": ("SET greeting hello EX 3600", b"hello"),
    "HGET hash field": ("HSET hash field value", b"value"),
    "LRANGE list 0 -1": ("RPUSH list a 1", [b"a", b"1"]),
    "SCARD set": ("SADD set a b", 2),
    "ZRANGE sorted 0 -1": ("ZADD sorted 1.5 a -1 b", [b"b", b"a"]),
    "XLEN stream": ("XADD stream 1-1 field value", 1),
}
"""A question about a key of each type, with what makes the key, and the answer."""
COMPILED = pytest.param("sdist", True, marks=[pytest.mark.long, pytest.mark.timeout(1800)])
"""Compiling takes minutes. The sdist has the fewest files to build from, and `make native` builds a wheel."""


@pytest.mark.parametrize(
    ("source", "native"), [*few([("wheel", False), ("sdist", False), ("git", False)]), COMPILED]
)
def test_an_installed_package_serves_imports_a_file_and_makes_a_backup(source, native, request, tmp_path):
    if native:
        require("gcc")
        require_package("mypyc")
    if source != "wheel":
        what = repository() if source == "git" else request.getfixturevalue("sdist")
        programs = install(what, tmp_path / "venv", native)
    else:
        programs = request.getfixturevalue("programs")

    def balsadb(*words: str) -> str:
        return run(programs / "balsadb", *words, cwd=tmp_path)

    version = balsadb("--version")
    assert version.split()[:2] == ["balsadb", __version__]
    assert ("compiled" in version) == native
    with LocalCluster(nodes=1, command=[str(programs / "balsadb"), "serve"]) as cluster:
        (node,) = cluster.nodes.values()
        there = ("--servers", node.client_address)
        with BlockingClerk(cluster.servers, timeout=60) as clerk:
            for command, _ in DATA.values():
                clerk.execute(*command.split())
            balsadb("export", "dump.rdb", *there)
            clerk.execute("FLUSHALL")
            balsadb("import", "dump.rdb", *there)
            for question, (_, answer) in DATA.items():
                assert clerk.execute(*question.split()) == answer
        assert balsadb("get", "greeting", *there) == "hello\n"
        balsadb("backup", "file.balsa", *there)
        assert json.loads(balsadb("backup", "--verify", "--json", "file.balsa"))["keys"] == len(DATA)
        with urllib.request.urlopen(f"http://{node.http_address}/", timeout=10) as page:
            assert b"<!doctype html>" in page.read().lower()
        assert "event=started version=" + __version__ in node.log_path.read_text()
        cluster.stop()
        assert node.process.returncode == 0
        assert "event=stopped status=0" in node.log_tail()


@pytest.mark.long
def test_the_demo_starts_from_an_installed_package_and_leaves_with_its_parent(programs, tmp_path):
    line = [str(programs / "balsadb"), "demo", "--nodes", "1", "--dir", str(tmp_path / "demo")]
    with LocalCluster(nodes=1, directory=tmp_path / "demo") as ports:
        ports.stop()  # a directory with free ports of its own, which the demo uses again
    with subprocess.Popen(line, stdout=subprocess.PIPE, text=True, env=alone(), cwd=tmp_path) as process:
        try:
            for line in process.stdout:
                if "node 1 leads" in line:
                    break
            else:
                pytest.fail("there is no leader")
        finally:
            process.terminate()
        assert process.wait(30) == 0
