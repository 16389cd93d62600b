"""The requirement's three cases, with only their fixtures added; scripts/wheel.sh runs them in an empty project."""

import time


def test_cluster_lifecycle(cluster_manager):
    result = cluster_manager.start_cluster()
    assert result.success

    status = cluster_manager.status_cluster()
    assert status.head_running
    assert len(status.active_workers) > 0

    result = cluster_manager.stop_cluster()
    assert result.success

    status = cluster_manager.status_cluster()
    assert not status.head_running
    assert len(status.active_workers) == 0


def test_worker_failure_recovery(cluster_manager, worker_manager):
    cluster_manager.start_cluster()

    worker_manager.simulate_failure("worker-1")

    time.sleep(30)  # as the requirement has it
    status = cluster_manager.status_cluster()
    assert "worker-1" in status.active_workers


def test_dynamic_configuration(cluster_manager, config_manager, running_cluster):
    config_manager.add_worker_ssh_host("new-worker", 22)

    result = cluster_manager.scale_cluster("add", "new-worker:22")
    assert result.success

    status = cluster_manager.status_cluster()
    assert "new-worker" in status.active_workers
