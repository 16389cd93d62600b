"""After any sequence of operations and faults, each node has the code, environment and settings that it should."""

import pytest

from tests.support.random_operations import check_random_operations


@pytest.mark.no_cover
@pytest.mark.parametrize("seed", range(100, 120))
def test_nodes_follow_the_model_through_random_operations(tmp_path, seed):
    check_random_operations(tmp_path, seed)
