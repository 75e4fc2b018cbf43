"""Fixtures: an empty project, and a new virtual environment with the wheel."""

import os
import subprocess
import sysconfig
import venv
from pathlib import Path

import pytest
from project import Project


@pytest.fixture
def project(tmp_path):
    project = Project(tmp_path)
    yield project
    assert project.leftovers() == []


@pytest.fixture
def with_binary(project, tmp_path):
    """A project with `coracle` on PATH."""
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/coracle").symlink_to(os.environ["CORACLE_BIN"])
    project.add_to_path(tmp_path / "bin")
    return project


@pytest.fixture(scope="session")
def environment(tmp_path_factory):
    """It borrows pip, pytest and etcd3 from this interpreter, so it needs no registry."""
    directory = tmp_path_factory.mktemp("venv")
    venv.create(directory, symlinks=True)
    [packages] = directory.glob("lib/*/site-packages")
    (packages / "borrowed.pth").write_text(sysconfig.get_path("purelib"))
    python, wheel = directory / "bin/python", Path(os.environ["CORACLE_WHEEL"])
    pip = [python, "-m", "pip", "--disable-pip-version-check"]
    subprocess.run([*pip, "install", "--no-index", wheel], check=True)
    (directory / "bin/pytest").write_text(f'#!/bin/sh\nexec "{python}" -m pytest "$@"\n')
    (directory / "bin/pytest").chmod(0o755)
    return directory


@pytest.fixture
def with_wheel(project, environment):
    """A project in which that environment is activated."""
    project.add_to_path(environment / "bin")
    return project
