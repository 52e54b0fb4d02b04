"""Reads the shell blocks of the manual, so that the check runs what a user would paste."""

import re
import shlex

from machines import LOGS, REPOSITORY, Machine


def blocks(page: str, heading: str) -> list[str]:
    """Returns the shell blocks between a heading and the next one."""
    sections = re.split(r"^##+ (.*)\n", (REPOSITORY / page).read_text(), flags=re.MULTILINE)
    section = sections[sections.index(heading) + 1]
    return re.findall(r"```sh\n(.*?)```", section, re.DOTALL)


class Operator:
    """A shell in one directory of a machine, with the functions that the manual defines."""

    def __init__(self, machine: Machine, directory: str, functions: str = "") -> None:
        self.machine = machine
        self.directory = directory
        self.functions = functions

    def run(self, script: str, **variables: str) -> str:
        assignments = "".join(f"{name}={shlex.quote(value)}\n" for name, value in variables.items())
        output = self.machine.shell(f"cd {self.directory}\n{self.functions}\n{assignments}{script}")

        with open(LOGS / "operator.txt", "a") as transcript:
            transcript.write(f"$ {assignments}{script.strip()}\n{output[:3000]}\n")
        return output

    def edit(self, file: str, old: str, new: str) -> None:
        self.machine.replace_in(f"{self.directory}/{file}", old, new)
