"""The tests of released suites that fail because a wrong behaviour was corrected."""

UPGRADE_STEPS_BY_RELEASE = {
    "167372f": {
        "Deployment: Deployment Uses Each Node's Own Settings": (
            "`deploy.keep` no longer removes the release that the cluster runs"
        ),
    },
}
"""For each release's commit, maps "Suite: Test" to the first words of its upgrade step in CHANGELOG.md."""
