"""The files under test, and how the tests run commands and wait."""

import functools
import os
import re
import subprocess
import tempfile
import time
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
PACKAGES = Path(os.environ["CORACLE_PACKAGES"])
(ARCHIVE,) = PACKAGES.glob("*.oci.tar")
(CHART,) = PACKAGES.glob("coracle-chart-*.tgz")
VERSION = CHART.stem.removeprefix("coracle-chart-")
PREVIOUS_RELEASE = re.search(
    r'PREVIOUS: &str = "(\w+)"', (REPOSITORY / "xtask/src/released.rs").read_text()
)[1]
SERVICE_NAMES = [
    "coracle",
    "coracle.default",
    "coracle.default.svc",
    "coracle.default.svc.cluster.local",
]
AGE_KEY = "age1yudcqka49klralwygfhl93glsktzwtm57u4hzt5l79am0mjked5q4d7p87"
# It only ends a test that hangs.
DEADLINE_SECONDS = 240


class Failed(AssertionError):
    """A command has ended with an error."""


def run(*command, **options) -> str:
    """Returns the command's output, or raises `Failed` with it."""
    options.setdefault("input", "")
    result = subprocess.run(
        command, capture_output=True, text=True, timeout=DEADLINE_SECONDS, check=False, **options
    )
    if result.returncode != 0:
        raise Failed(f"{result.stdout}{result.stderr}exit code {result.returncode}")
    return result.stdout.strip()


def shell(script: str, **options) -> str:
    return run("bash", "-e", "-o", "pipefail", "-c", script, **options)


def eventually(what: str, condition):
    """Waits until `condition` neither fails nor returns a false value; returns its result."""
    deadline = time.monotonic() + DEADLINE_SECONDS
    last_error = None
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except (Failed, OSError) as error:
            last_error = error
        time.sleep(0.3)
    raise AssertionError(f"waited in vain for {what}") from last_error


def new_folder() -> Path:
    """A folder that every user may read, and that `run` deletes at its end."""
    folder = Path(tempfile.mkdtemp())
    folder.chmod(0o755)
    return folder


@functools.cache
def released_chart() -> Path:
    """The folder with the chart of the previous release."""
    folder = new_folder()
    archive = f"git --git-dir='{REPOSITORY}/.git' archive {PREVIOUS_RELEASE} xtask/packaging"
    shell(f"{archive} | tar -x", cwd=folder)
    return folder / "xtask/packaging/chart"


def blocks(page: str, title: str, language: str = "sh") -> list[str]:
    """The blocks of code in a section of the manual."""
    text = (REPOSITORY / "docs" / page).read_text()
    section = text.split(f"## {title}\n")[1].split("\n##")[0]
    return re.findall(f"```{language}\n(.*?)```", section, re.DOTALL)
