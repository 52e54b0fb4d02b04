"""Machines that are Docker containers with systemd, on a network that leads nowhere else."""

import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import TypeVar

REPOSITORY = Path(__file__).resolve().parents[2]
LOGS = REPOSITORY / "target/deploy-logs"

# The name of the network and the prefix of the containers. `check` removes all that has this label.
LABEL = "vsr-check"

# Docker drops the packets of an internal network that leave its subnet, so that includes the pods and the Services.
SUBNET = "10.213.0.0/16"
MACHINES = "10.213.0.0/24"
SERVICES = "10.213.64.0/24"
PODS = "10.213.128.0/17"

# What a machine needs to run containers and to mount loop devices. `--privileged` fails on a host that lacks any capability.
CAPABILITIES = ["SYS_ADMIN", "NET_ADMIN", "SYS_PTRACE", "SYS_NICE", "DAC_READ_SEARCH", "LINUX_IMMUTABLE", "SYSLOG"]
PRIVILEGES = [
    *(f"--cap-add={capability}" for capability in CAPABILITIES),
    *(f"--security-opt={profile}=unconfined" for profile in ["seccomp", "apparmor", "systempaths"]),
    "--device=/dev/loop-control",
    "--device-cgroup-rule=b 7:* rwm",
]

Result = TypeVar("Result")


def run(*command: str | Path, stdin: str = "", timeout: float = 900) -> str:
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=timeout)
    if done.returncode != 0:
        raise AssertionError(f"{command[-1]}\nexited with {done.returncode}:\n{done.stdout[-3000:]}{done.stderr[-3000:]}")
    return done.stdout


def until(condition: Callable[[], Result], patience: float = 180) -> Result:
    """Returns the first true result. An AssertionError counts as false."""
    deadline = time.monotonic() + patience
    while True:
        try:
            result = condition()
            assert result, f"the condition is still false after {patience} s"
            return result
        except AssertionError:
            if time.monotonic() > deadline:
                raise
        time.sleep(1)


class Machine:
    def __init__(self, name: str, options: list[str]) -> None:
        self.name = name
        self.container = f"{LABEL}-{name}"

        # Overlay file systems cannot be stacked, so the containers of the machine need a volume.
        flags = f"""--name {self.container} --hostname {name} --label {LABEL} --network {LABEL} --network-alias {name}
            --dns 127.0.0.1 --cgroupns private --tmpfs /run:exec --tmpfs /tmp --volume /var --pull never"""
        run("docker", "run", "--detach", *flags.split(), *PRIVILEGES, *options, "vsr-check/machine")

        until(lambda: self.shell("systemctl is-system-running --wait"))
        self.shell("ip route flush default; mount --make-rshared /")
        self.address = self.shell("hostname --ip-address").strip()
        self.copy_in(Path(__file__).parent / "machine", "/opt/check")

    def shell(self, script: str, stdin: str = "") -> str:
        return run("docker", "exec", "--interactive", self.container, "bash", "-euo", "pipefail", "-c", script, stdin=stdin)

    def write(self, path: str, text: str) -> None:
        self.shell(f"mkdir -p $(dirname {path}); cat >{path}", stdin=text)

    def replace_in(self, path: str, old: str, new: str) -> None:
        """Edits a file, as the manual tells its reader to."""
        text = self.shell(f"cat {path}")
        assert old in text, f"{path} does not have {old}"
        self.write(path, text.replace(old, new))

    def copy_in(self, source: Path, target: str) -> None:
        run("docker", "cp", source, f"{self.container}:{target}")

    def copy_examples(self) -> None:
        """Copies the deployment files to /examples, without the secrets of a developer's own trials."""
        listing = "git ls-files -z --cached --others --exclude-standard 'examples/*/deploy/*'"
        self.receive(f"cd '{REPOSITORY}' && {listing} | tar -c --null -T -", "tar -x -C /")

    def copy_program(self, image: str) -> None:
        """Installs the binary of an image as `orders`."""
        read = f"docker run --rm --label {LABEL} --network none --entrypoint cat vsr-check/{image} /usr/local/bin/orders"
        self.receive(read, "install /dev/stdin /opt/check/orders")

    def receive(self, producer: str, consumer: str) -> None:
        """Pipes the output of a command on the host into a command on this machine."""
        run("bash", "-o", "pipefail", "-c", f"{producer} | docker exec --interactive {self.container} {consumer}")

    def start(self, unit: str, command: str) -> None:
        """Runs a service, which systemd restarts until what it depends on is up."""
        properties = "-p Restart=on-failure -p RestartSec=1 -p StartLimitIntervalSec=0 -p Delegate=yes -p TimeoutStopSec=600"
        self.shell(f"systemd-run --unit {unit} {properties} {' '.join(command.split())}")

    def switch_off(self) -> None:
        run("docker", "kill", self.container)

    def remove(self) -> None:
        run("docker", "rm", "--force", "--volumes", self.container)

    def save_logs(self, directory: Path) -> None:
        script = "journalctl --no-pager; tail -v -n 5000 /var/log/pods/*/*/*.log /var/lib/docker/containers/*/*.log"
        with open(directory / f"{self.name}.log", "w") as file:
            subprocess.run(["docker", "exec", self.container, "sh", "-c", script], stdout=file, stderr=file)


class Site(ExitStack):
    """A network with its machines. On exit, it saves their logs and removes them."""

    def __init__(self, name: str) -> None:
        super().__init__()
        self.logs = LOGS / name
        self.logs.mkdir(parents=True, exist_ok=True)

        run("docker", "network", "create", "--internal", "--label", LABEL, "--subnet", SUBNET, "--ip-range", MACHINES, LABEL)
        self.callback(run, "docker", "network", "rm", LABEL)

    def add_machine(self, name: str, *options: str) -> Machine:
        machine = Machine(name, list(options))
        self.callback(machine.remove)
        self.callback(machine.save_logs, self.logs)
        return machine

    def add_volume(self) -> str:
        volume = run("docker", "volume", "create", "--label", LABEL).strip()
        self.callback(run, "docker", "volume", "rm", volume)
        return volume
