# Runs the suites on a lab of containers. sage-cluster-lab is on no package index: set the repository variable
# SAGE_CLUSTER_LAB to what pip installs, a git URL (git+https://HOST/sage-cluster-lab@COMMIT) or the path of a wheel.
name: cluster

on:
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  suites:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
      - name: Install
        env:
          SOURCE: ${{ vars.SAGE_CLUSTER_LAB }}
        run: |
          python3 -m venv .venv
          .venv/bin/pip install "${SOURCE:?set the repository variable SAGE_CLUSTER_LAB}"
          packages=(tini nftables iproute2 iputils-ping)
          # Docker's containerd.io has a runc of its own, and conflicts with the package.
          command -v runc || packages+=(runc)
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends "${packages[@]}"
          # Only the lab's nodes run an SSH server: this installs it without starting it here.
          sudo bash .venv/lib/python3*/site-packages/sage_cli/shipped/provision/controller/install-servers.sh openssh-server
      - run: sudo timeout --signal=INT --kill-after=5m 30m .venv/bin/sage-test run robot
      - if: always()
        run: sudo chown -R "$USER" .
      - name: Show the verdict
        if: always() && hashFiles('results/output.xml') != ''
        run: .venv/bin/sage-test verdict results/output.xml --markdown "$GITHUB_STEP_SUMMARY"
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: results
          path: results
