"""A new Debian system in a container, and the terminal of its ordinary user.

The system has only what the README asks for. It shares this machine's network, and gets its
settings for package mirrors, proxies and CAs.
"""

import os
import re
import select
import shlex
import shutil
import ssl
import subprocess
import time
from pathlib import Path

from support import REPOSITORY, program_of_system, run

STOCK = Path(os.environ["CORACLE_STOCK_SYSTEM"])
# It is on disk, because the builds do not fit in memory. A failed test leaves it for inspection.
WORK = Path(os.environ["CORACLE_STOCK_WORK"])
# The user's home directory, which outlasts each system.
HOME = WORK / "home"
CLONE = HOME / "coracle"
USER = "alice"
USER_ID = 1000
PASSWORD = "open-sesame"
PROMPT = f"[sudo] password for {USER}:"
# This only stops a command that hangs.
SILENCE_SECONDS = 1800
CA_BUNDLE = "/etc/ssl/certs/ca-certificates.crt"
INHERITED = re.compile(r"(https?|no|all)_proxy|RUSTUP_DIST_SERVER|PIP_INDEX_URL", re.IGNORECASE)
# Of earlier commands, only Cargo's builds remain. A new rustup has no target for WebAssembly.
FORGET_DOWNLOADS = (
    "rm -rf .cache && rustup target list --installed | grep wasm | xargs -r rustup target remove"
)


def create_home() -> None:
    """Gives the user a clone of HEAD, and rustup with a copy of the pinned toolchain."""
    shutil.rmtree(WORK, ignore_errors=True)
    programs, toolchains = HOME / ".cargo/bin", HOME / ".rustup/toolchains"
    for directory in programs, toolchains:
        directory.mkdir(parents=True)
    run("git", "clone", "--quiet", "--no-local", REPOSITORY, CLONE)

    shutil.copy(shutil.which("rustup") or "rustup", programs)
    for proxy in "cargo", "cargo-clippy", "cargo-fmt", "rustc", "rustdoc", "rustfmt":
        (programs / proxy).symlink_to("rustup")
    toolchain = toolchains / output_of("rustup", "show", "active-toolchain").split()[0]
    run("cp", "-a", Path(output_of("rustc", "--print", "sysroot")).resolve(), toolchain)

    cargo_config = Path(os.environ.get("CARGO_HOME", Path.home() / ".cargo")) / "config.toml"
    if cargo_config.exists():
        shutil.copy(cargo_config, programs.parent)
    exports = [f"export {name}={shlex.quote(value)}\n" for name, value in settings().items()]
    (HOME / ".profile").write_text('PATH="$HOME/.cargo/bin:$PATH"\n' + "".join(exports))
    run("chown", "-R", "--no-dereference", f"{USER_ID}:{USER_ID}", HOME)


def output_of(*command: str) -> str:
    """The standard output of a command on this machine, which is empty if a setting is unset."""
    ended = subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True, check=False)
    return ended.stdout.strip()


def settings() -> dict[str, str]:
    """The environment variables of the user, which select this machine's mirrors."""
    found = {
        "NPM_CONFIG_REGISTRY": output_of("npm", "config", "get", "registry"),
        "PIP_INDEX_URL": output_of("python3", "-m", "pip", "config", "get", "global.index-url"),
        "RUSTUP_TERM_PROGRESS_WHEN": "never",
        # Node and pip otherwise use their own lists of CAs.
        "NODE_EXTRA_CA_CERTS": CA_BUNDLE,
        "PIP_CERT": CA_BUNDLE,
        **{name: value for name, value in os.environ.items() if INHERITED.fullmatch(name)},
    }
    return {name: value for name, value in found.items() if value}


class System:
    """A stock system with the user's home directory. `remove` discards all changes outside it."""

    def __init__(self) -> None:
        self.directory = WORK / "system"
        self.root = self.directory / "root"
        for name in "changes", "overlay", "root":
            (self.directory / name).mkdir(parents=True)
        layers = f"lowerdir={STOCK},upperdir=changes,workdir=overlay"
        run("mount", "-t", "overlay", "-o", layers, "none", "root", cwd=self.directory)

        etc = self.root / "etc"
        (etc / "resolv.conf").unlink(missing_ok=True)
        (etc / "resolv.conf").write_text(os.environ["CORACLE_RESOLV_CONF"] + "\n")
        (etc / "hosts").write_text(Path("/etc/hosts").read_text() + "\n127.0.1.1 stock\n")
        proxies = output_of("apt-config", "dump", "Acquire::http", "Acquire::https")
        (etc / "apt/apt.conf.d/90host").write_text(proxies + "\n")
        authorities = ssl.get_default_verify_paths().cafile or CA_BUNDLE
        shutil.copy(authorities, self.root / "usr/local/share/ca-certificates/host.crt")
        # Each use of sudo asks for the password, as it would after a long build.
        (etc / "sudoers.d/always-ask").write_text("Defaults timestamp_timeout=0\n")
        (etc / "sudoers.d/always-ask").chmod(0o440)
        self.as_root(
            f"update-ca-certificates && useradd -M -u {USER_ID} -s /bin/bash {USER} && "
            f"echo {USER}:{PASSWORD} | chpasswd"
        )
        if self.start(FORGET_DOWNLOADS).finish() != 0:
            raise AssertionError("the user's downloads cannot be deleted")

    def nspawn(self, *arguments: str) -> list[str | Path]:
        return [
            *program_of_system("systemd-nspawn"),
            *("--quiet", "--as-pid2", "--register=no", "--keep-unit", "--machine=stock"),
            *("--resolv-conf=off", "--timezone=off", "--link-journal=no"),
            f"--directory={self.root}",
            f"--bind={HOME}:/home/{USER}",
            *arguments,
        ]

    def as_root(self, commands: str) -> str:
        return run(*self.nspawn("--pipe", "sh", "-c", commands))

    def allow_sudo(self) -> None:
        self.as_root(f"usermod --append --groups sudo {USER}")

    def start(self, command: str) -> "Terminal":
        """Starts a command in the clone, from the user's login shell."""
        # Unlike a login, systemd-nspawn sets NOTIFY_SOCKET, to a socket that only root can use.
        login = ("env", "--unset=NOTIFY_SOCKET", "bash", "--login")
        shell = (*login, "-c", f"cd ~/coracle && {command}")
        return Terminal(self.nspawn("--console=interactive", f"--user={USER}", *shell))

    def remove(self) -> None:
        run("umount", "--recursive", self.root)
        shutil.rmtree(self.directory)


class Terminal:
    """Runs a command, copies its output to the test's, and answers each prompt of sudo."""

    def __init__(self, command: list[str | Path]) -> None:
        self.keyboard, screen = os.openpty()
        self.process = subprocess.Popen(
            command,
            stdin=screen,
            stdout=screen,
            stderr=screen,
            env={**os.environ, "TERM": "dumb"},
        )
        os.close(screen)
        self.output = ""
        self.prompts = 0
        self.started = time.monotonic()

    def _read(self) -> bool:
        """Waits for more output. Returns False at its end."""
        if not select.select([self.keyboard], [], [], SILENCE_SECONDS)[0]:
            raise TimeoutError(f"no output for {SILENCE_SECONDS} s")
        try:
            text = os.read(self.keyboard, 65536).decode(errors="replace").replace("\r", "")
        except OSError:
            # Linux reports a closed terminal as an I/O error.
            return False
        print(text, end="", flush=True)
        self.output += text
        if self.output.count(PROMPT) > self.prompts:
            self.prompts += 1
            os.write(self.keyboard, f"{PASSWORD}\n".encode())
        return True

    def wait_for(self, pattern: str) -> str:
        """Returns the first group of the pattern, once a complete line matches it."""
        while not (found := re.search(f"^{pattern}\n", self.output, re.MULTILINE)):
            if not self._read():
                raise AssertionError(f"the command has exited without printing {pattern}")
        print(f"[{pattern} after {time.monotonic() - self.started:.0f} s]", flush=True)
        return found[1]

    def interrupt(self) -> None:
        os.write(self.keyboard, b"\x03")

    def finish(self) -> int:
        """Returns the command's exit status."""
        while self._read():
            pass
        os.close(self.keyboard)
        print(f"[exit after {time.monotonic() - self.started:.0f} s]", flush=True)
        return self.process.wait()
