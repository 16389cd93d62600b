"""What a machine by User Mode Linux is made of, as far as it can be told without starting one."""

from __future__ import annotations

import shlex
import subprocess
from pathlib import Path

import pytest

from sage_cli.data import get_bundled_path
from sage_lab import LabError, Topology
from sage_lab.errors import CommandTimeoutError, NodeNotReadyError
from sage_lab.progress import discard_progress
from sage_lab.providers.uml.kernel import try_booting_kernel
from sage_lab.providers.uml.provider import UmlProvider
from sage_lab.providers.uml.runtime import RootlessRuntime, build_container_command
from sage_lab.topology import MIB
from tests.support.programs import make_program


@pytest.fixture
def provider(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> UmlProvider:
    monkeypatch.setenv("SAGE_BOX_DIRECTORY", str(tmp_path / "box"))
    return UmlProvider("t-uml", tmp_path / "lab", Topology.of(workers=1))


def test_without_a_kernel_and_a_disk_nothing_is_made_and_the_command_that_makes_them_is_reported(
    provider: UmlProvider, tmp_path: Path
) -> None:
    with pytest.raises(LabError, match=r"there is no linux\.uml and no sage-lab\.raw") as raised:
        provider.build(discard_progress)
    assert "'sage-lab up --provider uml' builds" in raised.value.fix
    assert not (tmp_path / "lab").exists()


def test_a_kernel_sees_its_disks_and_no_file_of_this_machine_and_has_no_right_of_root(
    provider: UmlProvider, tmp_path: Path
) -> None:
    node = provider.machines[1]
    spec = provider.build_oci_spec(node, {})
    assert spec["process"]["user"]["uid"] > 0
    assert spec["process"]["noNewPrivileges"]
    assert not spec["process"]["capabilities"]
    bound = {mount["source"]: mount["options"] for mount in spec["mounts"] if mount["type"] == "bind"}
    assert bound == {
        str(tmp_path / "lab" / "machines" / "worker-1"): ["bind"],
        str(tmp_path / "box" / "sage-lab.raw"): ["bind", "ro", "nosuid", "nodev"],
        str(tmp_path / "box" / "uml" / "usr" / "bin" / "linux.uml"): ["bind", "ro", "nosuid", "nodev"],
    }
    assert spec["root"] == {"path": str(tmp_path / "box" / "uml"), "readonly": True}
    assert [device["path"] for device in spec["linux"]["devices"]] == ["/dev/net/tun"]


def test_a_box_that_is_named_from_here_is_found_by_a_container_that_starts_elsewhere(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SAGE_BOX_DIRECTORY", "box")
    provider = UmlProvider("t-uml", tmp_path / "lab", Topology.of(workers=1))
    assert (provider.kernel_directory, provider.base_disk_path) == (
        tmp_path / "box" / "uml",
        tmp_path / "box" / "sage-lab.raw",
    )


def test_another_kernel_takes_the_place_of_that_of_the_box_with_the_modules_beside_it(
    provider: UmlProvider, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    package = tmp_path / "other" / "usr"
    (package / "lib" / "uml" / "modules").mkdir(parents=True)
    monkeypatch.setenv("SAGE_UML_KERNEL", str(package / "bin" / "linux"))
    mounts = {
        mount["destination"]: mount["source"] for mount in provider.build_oci_spec(provider.machines[1], {})["mounts"]
    }
    assert mounts["/usr/bin/linux.uml"] == str(package / "bin" / "linux")
    assert mounts["/usr/lib/uml/modules"] == str(package / "lib" / "uml" / "modules")


def test_a_program_that_is_no_kernel_is_refused_with_what_to_do(
    provider: UmlProvider, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "box" / "uml").mkdir(parents=True)
    (tmp_path / "box" / "sage-lab.raw").touch()
    monkeypatch.setenv("SAGE_UML_KERNEL", "/bin/true")
    with pytest.raises(LabError, match="/bin/true does not boot") as raised:
        provider.build(discard_progress)
    assert raised.value.fix.startswith("set SAGE_UML_KERNEL to a kernel")


def test_a_kernel_that_hangs_does_not_boot(provider: UmlProvider, monkeypatch: pytest.MonkeyPatch) -> None:
    """So the doctor goes on, and 'sage-lab up --provider vm' takes other machines."""
    provider.kernel_directory.mkdir(parents=True)
    monkeypatch.setenv("SAGE_UML_KERNEL", "/bin/true")

    def hang(*_: object, **__: object) -> None:
        raise CommandTimeoutError("did not end")

    monkeypatch.setattr("sage_lab.machine.commands.run_unchecked", hang)
    assert try_booting_kernel() == (False, "/bin/true does not boot: it hung for 60 s")


def test_many_machines_have_longer_to_boot(provider: UmlProvider, tmp_path: Path) -> None:
    many = UmlProvider("t-uml", tmp_path / "lab", Topology.of(workers=29))
    assert (provider.lab_boot_timeout, many.lab_boot_timeout) == (180, 450)


def test_another_user_can_run_the_kernel_whatever_the_umask_of_who_made_its_directory(tmp_path: Path) -> None:
    out, own = tmp_path / "box", tmp_path / "programs"
    out.mkdir()
    (out / "sage-lab.raw").touch()
    programs = {
        "mmdebstrap": 'for root; do :; done\ninstall -D /dev/null "$root/usr/bin/linux.uml"\n'
        'install -D /dev/null "$root/usr/bin/tini"\n',
        "mount": "",
        "unshare": 'while [ "${1#--}" != "$1" ]; do shift; done\nexec "$@"\n',
    }
    for name, text in programs.items():
        make_program(own / name, f"#!/bin/sh\n{text}")
    environment = {"PATH": f"{own}:/usr/bin:/bin", "SAGE_BOX_DIRECTORY": str(out)}
    subprocess.run(
        [get_bundled_path() / "provision" / "uml" / "prepare.sh"], env=environment, umask=0o077, check=True, timeout=60
    )
    assert (out / "uml" / "box").stat().st_mode & 0o777 == 0o755


def test_a_kernel_has_the_memory_of_the_topology_and_both_links(provider: UmlProvider) -> None:
    command = " ".join(provider.build_oci_spec(provider.machines[1], {})["process"]["args"])
    assert f"mem={provider.topology.memory // MIB}M" in command
    assert "vec0:transport=tap,ifname=control-11," in command
    assert "vec1:transport=tap,ifname=cluster-11," in command


def test_there_is_room_for_all_of_a_kernel_s_memory_on_a_machine_with_less_than_twice_as_much(
    provider: UmlProvider,
) -> None:
    mounts = {mount["destination"]: mount for mount in provider.build_oci_spec(provider.machines[1], {})["mounts"]}
    sizes = [option.removeprefix("size=") for option in mounts["/tmp"]["options"] if option.startswith("size=")]
    assert [int(size) > provider.topology.memory for size in sizes] == [True]


def test_a_machine_that_does_not_boot_is_reported_with_its_console_which_goes_with_the_lab(
    provider: UmlProvider, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = provider.machines[1]
    console = provider.layers.get_bundle_directory(node.name) / "console.log"
    console.parent.mkdir(parents=True)
    console.write_text("Kernel panic\n")

    def wait(*_: object, **__: object) -> None:
        raise NodeNotReadyError("no SSH", where=f"{node.name}, {node.control_address}:22")

    monkeypatch.setattr("sage_lab.providers.sshd.wait_until_reachable", wait)
    with pytest.raises(NodeNotReadyError) as raised:
        provider._wait_for_all_machines()
    assert raised.value.__notes__ == ["the end of its console:\nKernel panic\n"]


def test_a_user_s_kernel_has_the_same_container_without_runc_and_is_not_root_in_it(
    provider: UmlProvider, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sage_lab.machine.user_namespace.is_real_root", lambda: False)
    assert isinstance(UmlProvider("t-uml", provider.directory, provider.topology).runtime, RootlessRuntime)
    spec = provider.build_oci_spec(provider.machines[1], {})
    *begin, script = build_container_command(spec)
    assert begin[:2] == ["nsenter", f"--net={provider.network.bridge_namespace_path}"]
    for mount in spec["mounts"]:
        assert f"{mount['source']} {provider.kernel_directory}{mount['destination']} && " in script
    words = shlex.split(script)
    program = words[words.index("exec") :]
    assert {"--user", f"--map-user={spec['process']['user']['uid']}", f"--root={provider.kernel_directory}"} < set(
        program
    )
    assert program[-len(spec["process"]["args"]) :] == spec["process"]["args"]


def test_the_console_is_kept_over_power_cuts(provider: UmlProvider, monkeypatch: pytest.MonkeyPatch) -> None:
    node = provider.machines[0]
    last = provider.layers.get_bundle_directory(node.name) / "console.log"
    last.parent.mkdir(parents=True)
    last.write_text("Kernel panic\n")
    monkeypatch.setattr(type(node), "delete_container", lambda _: None)
    monkeypatch.setattr(provider, "start", lambda _: last.write_text("Linux version\n"))
    node._start_container()
    assert node.console() == "Kernel panic\nLinux version\n"
