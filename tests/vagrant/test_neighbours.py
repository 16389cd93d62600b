"""Labs that share a libvirtd leave each other alone."""

import filecmp
import re
import shutil

from tests.support.vagrant import POOL, Checkout, list_leftovers, virsh


def test_two_checkouts_start_at_once_from_one_box(checkout, make_checkout, box_image):
    other = make_checkout("other")
    checkout.start("up")
    other.up()
    checkout.finish_up()
    assert len({one.project.read_settings()[role] for one in (checkout, other) for role in ("control", "cluster")}) == 4
    assert filecmp.cmp(*POOL.glob("blank_*"), box_image, shallow=False)
    others = [name for name in list_leftovers() if name.startswith(other.project.lab_name)]
    checkout.run("destroy", "-f")
    assert list_leftovers() == others


def test_a_second_command_in_a_checkout_waits_for_the_first(checkout, make_checkout, monkeypatch):
    checkout.start("up")
    checkout.wait_until(list_leftovers)
    monkeypatch.setenv("VAGRANT_CWD", str(checkout.root))
    second = make_checkout("terminal")
    second.start("destroy", "-f")
    second.wait_until(lambda: "waiting for another Vagrant command" in second.output)
    checkout.wait_until(checkout.project.read_machine_ids)
    checkout.kill()
    assert second.process.wait(180) == 0, second.output
    assert list_leftovers() == []


def test_a_lab_stays_with_its_directory_when_that_is_copied_or_moved(checkout, make_checkout, monkeypatch):
    monkeypatch.setenv("SAGE_LAB", "mine")
    checkout.up()
    virsh("vol-create-as default mine_db.img 1M")
    before, copy = list_leftovers(), make_checkout("copy")
    shutil.copytree(checkout.project.state_directory, copy.project.state_directory)
    copy.run("destroy", "-f")
    assert f"belongs to {checkout.project.state_directory}" in copy.run("up", status=1)
    monkeypatch.delenv("SAGE_LAB")
    monkeypatch.setenv("SAGE_NETWORKS", f"{checkout.project.read_settings()['control']} 198.18.99")
    assert "but the network mine_control has" in copy.run("up", status=1)
    assert list_leftovers() == before
    Checkout(checkout.root.rename(checkout.root.with_name("moved"))).run("destroy", "-f")
    assert list_leftovers() == ["mine_db.img"]


def test_a_lab_of_an_earlier_release_without_records_is_cured_by_destroy(checkout, tmp_path):
    checkout.up()
    for name in virsh("net-list --name").split():
        xml = re.sub(r"<metadata.*</metadata>", "", virsh(f"net-dumpxml {name} --inactive"), flags=re.DOTALL)
        (tmp_path / "network.xml").write_text(xml)
        virsh(f"net-define {tmp_path}/network.xml")
    checkout.delete_records()
    assert "-> vagrant destroy -f" in checkout.run("up", status=1)
    checkout.run("destroy", "-f")
    assert list_leftovers() == []
