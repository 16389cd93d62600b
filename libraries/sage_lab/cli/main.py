"""The command ``sage-lab``, which creates and manages a lab of real nodes."""

from __future__ import annotations

import os
import sys
from dataclasses import asdict
from typing import NoReturn

import click

from sage_cli import json_option, log_options, print_json, wants_json
from sage_cli.remote import PASSTHROUGH_CONTEXT_SETTINGS, build_remote_command
from sage_lab.cli.faults import faults
from sage_lab.cli.options import complete_node_names, name_option, topology_option
from sage_lab.cli.plugins import PluginCommandGroup
from sage_lab.cli.up import lab_to_json, up

EXIT_COMMAND_NOT_FOUND, EXIT_NOT_EXECUTABLE = 127, 126
"""The exit statuses that a shell uses for commands that it cannot run."""
HELP_SECTIONS = {
    "Setup": ("doctor", "completion"),
    "Lifecycle": ("up", "down", "sweep", "save", "rollback"),
    "Inspection": ("status", "watch", "ssh", "exec"),
    "Testing": ("faults", "vocabulary"),
}


@click.group("sage-lab", cls=PluginCommandGroup, sections=HELP_SECTIONS)
@log_options("sage_lab", "paramiko")
def main() -> None:
    """Create and manage a test lab: a head, workers and spare nodes, each with its own SSH server.

    \b
    Examples:
      sage-lab doctor                                      check this machine
      sage-lab up --workers 2                              create a lab
      sage-lab exec -- sage-cluster start                  start Ray on its nodes
      sage-lab faults inject isolated worker-1 --for 10s   cut a worker off
      sage-lab down                                        remove the lab
    """


main.add_command(faults)
main.add_command(up)


@main.command("status")
@name_option
@json_option()
def status(name: str | None) -> None:
    """Show the state, links, memory and disk of each node.

    \b
    Examples:
      sage-lab status
      sage-lab status --json
    """
    from sage_lab.cli.tables import print_health
    from sage_lab.lab import Lab

    lab = Lab.attach(name)
    node_healths = lab.status()
    if wants_json():
        print_json({**lab_to_json(lab), "nodes": [asdict(node) for node in node_healths]})
    else:
        click.echo(f"lab {lab.name}")
        print_health(node_healths)


@main.command("ssh", context_settings=PASSTHROUGH_CONTEXT_SETTINGS)
@name_option
@click.argument("node", shell_complete=complete_node_names)
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
def ssh(name: str | None, node: str, command: tuple[str, ...]) -> None:
    """Log in to a node, or run a command on it.

    Connects as user sage over the control link. Exits with the command's status, or 255 if the node is unreachable.

    \b
    Examples:
      sage-lab ssh head
      sage-lab ssh worker-1 uptime
      sage-lab ssh worker-1 'ps aux | grep raylet'
    """
    from sage_lab.lab import Lab

    lab = Lab.attach(name)
    node_name = lab.node(node).name
    lab.enter()
    _exec_command(["ssh", "-F", str(lab.ssh_config_path), node_name, *build_remote_command(command)])


@main.command("exec", context_settings=PASSTHROUGH_CONTEXT_SETTINGS)
@name_option
@click.option("--with-index", is_flag=True, help="Let sage-cluster fetch packages through this machine's network.")
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
def execute(name: str | None, with_index: bool, command: tuple[str, ...]) -> None:
    """Run a local command inside the lab's network, where node names resolve.

    Sets SAGE_CONFIG to the lab's cluster configuration and SAGE_LAB to its name, and puts this Python environment first
    on PATH.

    \b
    Examples:
      sage-lab exec -- sage-cluster start
      sage-lab exec --with-index -- sage-cluster deploy
      sage-lab exec -- ssh-keyscan head
      sage-lab exec -- pytest tests/integration
    """
    from sage_lab.lab import Lab
    from sage_lab.own_variables import make_proxy_exceptions

    lab = Lab.attach(name)
    if with_index:
        import shlex

        from sage_lab.machine.namespaces import call_on_host
        from sage_lab.machine.relay import Relay

        relay = Relay()
        relay.serve_in_child(call_on_host)
        os.environ["SAGE_FETCH_PREFIX"] = shlex.join(relay.command)
    lab.enter()
    if lab.provider != "static":
        os.environ.update(make_proxy_exceptions(lab.nodes))
    os.environ["SAGE_LAB"] = lab.name
    os.environ["SAGE_CONFIG"] = str(lab.config_path)
    os.environ["PATH"] = f"{sys.prefix}/bin:{os.environ.get('PATH', os.defpath)}"
    _exec_command(list(command))


@main.command("down")
@name_option
@json_option()
def down(name: str | None) -> None:
    """Remove the lab and everything it created.

    Does nothing if the lab does not exist.

    \b
    Examples:
      sage-lab down
      sage-lab down --name lab-3fa2c1
    """
    from sage_lab.state import default_name, find_vagrant_project

    name = name or default_name()
    _print_removed_resources({name: _sweep_named_lab(name)})
    if find_vagrant_project(name):
        click.echo("the machines of 'vagrant up' stay; 'vagrant destroy -f' removes them", err=True)


@main.command("sweep")
@name_option
@click.option("--all", "everything", is_flag=True, help="Sweep every unfinished lab on this machine.")
@json_option()
def sweep_command(name: str | None, everything: bool) -> None:
    """Remove a lab and its leftovers, for example after a crash.

    Nothing else is touched. With --all, removes every unfinished lab that no process is working on. Labs that are up
    may be in use, so --all keeps them; remove one with `sage-lab down --name NAME`.

    \b
    Examples:
      sage-lab sweep
      sage-lab sweep --all --json
    """
    from sage_lab.errors import LabError, SweepError
    from sage_lab.state import default_name, list_abandoned_labs, sweep

    if everything and name is not None:
        raise click.UsageError("--all and --name are mutually exclusive")
    if not everything:
        _print_removed_resources({name or default_name(): _sweep_named_lab(name)})
        return
    swept_resources_by_lab: dict[str, list[str]] = {}
    errors: list[LabError] = []
    for lab in list_abandoned_labs():
        try:
            swept_resources_by_lab[lab] = sweep(lab, unfinished=True)
        except LabError as error:  # still sweep the other labs
            errors.append(error)
    if not errors or (swept_resources_by_lab and not wants_json()):  # with --json, print only one document
        _print_removed_resources(swept_resources_by_lab)
    if errors:
        raise SweepError("\n".join(str(error) for error in errors))


@main.command("save")
@click.argument("snapshot")
@name_option
def save(snapshot: str, name: str | None) -> None:
    """Take a snapshot of all nodes (virtual machines only).

    The snapshot includes memory and disks. `sage-lab rollback` restores it.

    \b
    Examples:
      sage-lab save fresh
    """
    from sage_lab.lab import Lab
    from sage_lab.progress import report_step

    lab = Lab.attach(name)
    with report_step(click.echo, f"{len(lab.nodes)} nodes saved as {snapshot}"):
        lab.save(snapshot)


@main.command("rollback")
@click.argument("snapshot")
@name_option
def rollback(snapshot: str, name: str | None) -> None:
    """Restore all nodes from a snapshot.

    SNAPSHOT is a name given to `sage-lab save`. The nodes' clocks are set to the current time.

    \b
    Examples:
      sage-lab rollback fresh
    """
    from sage_lab.lab import Lab
    from sage_lab.progress import report_step

    lab = Lab.attach(name)
    with report_step(click.echo, f"{len(lab.nodes)} nodes back to {snapshot}"):
        lab.rollback(snapshot)


@main.command("doctor")
@click.option("--workers", type=click.IntRange(min=0), help="Number of workers to check for.  [default: 2]")
@topology_option
@json_option()
def doctor_command(workers: int | None, topology: str | None) -> None:
    """Check that this machine can run a lab, and print how to fix what is missing.

    For root, checks for a container lab; the requirements of virtual machines are listed separately and do not affect
    the exit status. For other users, checks for a rootless lab of User Mode Linux machines. With SAGE_ACCELERATION=kvm,
    checks only for virtual machines on KVM.

    \b
    Examples:
      sage-lab doctor
      sage-lab doctor --workers 10 --json
      sage-lab doctor --topology resources/topologies/ten-workers.yaml
    """
    from sage_lab.cli.tables import print_findings
    from sage_lab.doctor import container, packages, vm
    from sage_lab.machine.capabilities import SYS_ADMIN, list_missing_capabilities
    from sage_lab.machine.user_namespace import is_real_root
    from sage_lab.topology import Topology

    if topology is not None and workers is not None:
        raise click.UsageError("--topology already sets the number of workers and spares")
    requested_topology = Topology.load(topology) if topology else Topology.of(2 if workers is None else workers)
    if os.environ.get("SAGE_ACCELERATION") in {"kvm", "qemu"}:
        findings = vm.check_kvm_requirements(requested_topology)
    elif is_real_root() and list_missing_capabilities([SYS_ADMIN]):  # the VM checks would fail with wrong advice
        findings = container.check_requirements(requested_topology)
    else:
        findings = (
            container.check_requirements(requested_topology) + vm.check_requirements(requested_topology)
            if is_real_root()
            else vm.check_rootless_and_vagrant_requirements(requested_topology)
        )
    can_run_lab = container.can_run_lab(findings)
    install_commands = packages.build_install_commands([findings[0].group, "VM lab"])
    if wants_json():
        print_json(
            {"fit": can_run_lab, "findings": [asdict(finding) for finding in findings], "install": install_commands}
        )
    else:
        print_findings(findings, can_run_lab=can_run_lab)
        for lab_kind, command in install_commands.items():
            click.echo(f"to install what a {lab_kind} lacks:\n  {command}")
    sys.exit(0 if can_run_lab else 1)


@main.command("vagrantfile", hidden=True)
def vagrantfile_command() -> None:
    """Print the paths of the bundled Vagrantfile and of this Python interpreter as JSON.

    The Vagrantfile that `sage-test init` writes needs both paths.
    """
    from sage_cli.data import get_bundled_path

    print_json({"vagrantfile": str(get_bundled_path("Vagrantfile")), "python": sys.executable})


def _sweep_named_lab(name: str | None) -> list[str]:
    """Remove a lab. If only root has one of that name, raises LabNotUpError instead of reporting a success."""
    from sage_lab.state import get_lab_directory, reject_lab_of_root, sweep

    directory = get_lab_directory(name)
    if not os.access(directory, os.X_OK):
        reject_lab_of_root(directory.name)
    return sweep(name)


def _print_removed_resources(swept_resources_by_lab: dict[str, list[str]]) -> None:
    from sage_lab.ledger import NotCleanedUpMessage

    if wants_json():
        print_json({"removed": swept_resources_by_lab})
        return
    for lab_name, resources in swept_resources_by_lab.items():
        unremoved_resources = [resource for resource in resources if isinstance(resource, NotCleanedUpMessage)]
        removed_count = len(resources) - len(unremoved_resources)
        click.echo(
            f"lab {lab_name}: {removed_count} resources removed" if resources else f"lab {lab_name}: nothing there"
        )
        for resource in unremoved_resources:
            click.echo(f"  left as it is: {resource}")
    if not swept_resources_by_lab:
        click.echo("no unfinished lab on this machine")


def _exec_command(argv: list[str]) -> NoReturn:
    """Replace this process with the command, so that signals and the exit status need no forwarding."""
    import shutil

    executable_path = shutil.which(argv[0])
    if executable_path is None:
        non_executable_path = shutil.which(argv[0], mode=os.F_OK)
        click.echo(f"{argv[0]}: {'not executable' if non_executable_path else 'command not found'}", err=True)
        sys.exit(EXIT_NOT_EXECUTABLE if non_executable_path else EXIT_COMMAND_NOT_FOUND)
    sys.stdout.flush()
    os.execv(executable_path, argv)  # noqa: S606 - without a shell on purpose
