"""Makes a ``.vagrant`` directory agree with libvirt after an interruption, or after it was deleted or copied."""

from __future__ import annotations

import shutil
from pathlib import Path

from sage_lab import state
from sage_lab.progress import ProgressCallback
from sage_lab.providers.vagrant import libvirt, networks
from sage_lab.vagrant_project import VagrantProject


def reconcile(project: VagrantProject, report: ProgressCallback) -> None:
    """Restore the records of the project's machines, and remove what is half created or half destroyed.

    If no machine is left, the networks and settings are removed too. No other Vagrant command may be creating or
    destroying the project's machines meanwhile. Raises LabError.
    """
    claims, id_by_domain = networks.read_claims(), libvirt.read_domain_ids()
    _forget_missing_and_copied_machines(project, claims, id_by_domain)
    if lab := _find_own_lab(project, claims, id_by_domain):
        if lab in claims and project.read_settings().get("name") != lab:
            state.write_json_atomically(_make_parent(project.settings_path), claims[lab].settings)
        _reconcile_machines(project, lab, id_by_domain, report)
        if not project.read_machine_ids():
            networks.remove_networks(lab)
        elif lab in claims and Path(claims[lab].directory) != project.state_directory.resolve():  # it was moved
            settings = claims[lab].settings
            networks.claim_networks(project, settings, [settings[role] for role in networks.ROLES])
    if "head" not in project.read_machine_ids():
        for name in state.names():
            directory = (state.read_lab_description(state.get_lab_directory(name)) or {}).get("adopted")
            if directory and Path(directory).resolve() == project.state_directory.resolve():
                state.sweep(name)
    if not project.read_machine_ids():
        project.settings_path.unlink(missing_ok=True)


def power_off_machines_without_address(project: VagrantProject, report: ProgressCallback) -> None:
    """Power off the machines that Vagrant could not reach, so that ``vagrant up`` boots them. Raises LabError."""
    if not (settings := project.read_settings()):
        return
    # If leases last, a running machine without one is still booting.
    stuck_states = {"paused", "running"} if networks.has_expiring_leases(settings["name"]) else {"paused"}
    for machine in settings["machines"]:
        domain = libvirt.Domain(settings["name"], machine["name"], machine["link"])
        if domain.read_state() in stuck_states and not domain.get_dhcp_address(settings["control"]):
            report(f"{machine['name']} has no DHCP lease, so it is powered off for a new boot")
            domain.power_off()


def _forget_missing_and_copied_machines(
    project: VagrantProject, claims: dict[str, networks.Claim], id_by_domain: dict[str, str]
) -> None:
    own_ids = set(id_by_domain.values())
    claim = claims.get(project.lab_name)
    if claim and Path(claim.directory) != project.state_directory.resolve():
        # The directory was moved here, or copied. The machines stay with the original of a copy.
        try:
            Path(claim.directory, "machines").stat()  # reading the IDs would hide a lack of permission
            own_ids -= set(VagrantProject(Path(claim.directory)).read_machine_ids().values())
        except PermissionError:
            own_ids = set()
        except FileNotFoundError:
            pass
    for name, machine_id in project.read_machine_ids().items():
        if machine_id not in own_ids:
            shutil.rmtree(project.get_machine_id_path(name).parent)


def _find_own_lab(project: VagrantProject, claims: dict[str, networks.Claim], id_by_domain: dict[str, str]) -> str:
    """Return the name of the lab that provably belongs to the project, or an empty string."""
    recorded_ids = project.read_machine_ids().values()
    candidates = [
        *(domain.partition("_")[0] for domain, domain_id in id_by_domain.items() if domain_id in recorded_ids),
        *(lab for lab, claim in claims.items() if claim.is_held_by(project)),
        *({project.default_lab_name} - claims.keys()),  # earlier releases made no claim
    ]
    return next(iter(candidates), "")


def _reconcile_machines(
    project: VagrantProject, lab: str, id_by_domain: dict[str, str], report: ProgressCallback
) -> None:
    prefix = libvirt.make_domain_or_network_name(lab, "")
    domains = {*id_by_domain, *libvirt.list_domains_with_volumes()}
    names = {domain.removeprefix(prefix) for domain in domains if domain.startswith(prefix)}
    if lab != project.default_lab_name:  # somebody else's machine may begin with a name that a person chose
        names &= {machine["name"] for machine in project.read_settings().get("machines", ())}
    for name in sorted(names):
        domain, id_path = libvirt.make_domain_or_network_name(lab, name), project.get_machine_id_path(name)
        # The plugin creates the disks, then the machine, then its interfaces, and never repeats one of these steps.
        if domain not in id_by_domain or libvirt.count_interfaces(domain) < len(networks.ROLES):
            report(f"removing what an interrupted command left of {name}")
            libvirt.remove_domain(domain)
            id_path.unlink(missing_ok=True)
        elif not id_path.exists():
            report(f"found the machine {name}, of which Vagrant had no record")
            _make_parent(id_path).write_text(id_by_domain[domain], encoding="utf-8")


def _make_parent(path: Path) -> Path:
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    return path
