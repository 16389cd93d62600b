# Runs the suites on a lab of containers. sage-cluster-lab is on no package index: set SAGE_CLUSTER_LAB to what pip
# installs, a git URL (git+https://HOST/sage-cluster-lab@COMMIT) or the path of a wheel. Make it a repository secret if
# the URL has a token, because the log shows variables. Otherwise a repository variable will do.
#
# On a runner of your own, whoever can start this workflow is root on that machine. A fork's pull request can edit this
# file, including the condition below. So use a private repository, or a runner group that admits only trusted workflows.
name: cluster

on:
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  suites:
    # A fork's pull request gets neither variables nor secrets, and so could not install the tools.
    if: github.event_name != 'pull_request' || github.event.pull_request.head.repo.full_name == github.repository
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    # A newer commit replaces the run of its pull request. A host of your own needs one runner, for one lab at a time.
    concurrency:
      group: cluster-lab-${{ github.ref }}
      cancel-in-progress: true
    steps:
      - name: Take back the files of a run that was killed
        run: sudo chown -R "$USER" .
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Install
        env:
          SOURCE: ${{ secrets.SAGE_CLUSTER_LAB || vars.SAGE_CLUSTER_LAB }}
        run: |
          python3 -m venv .venv
          .venv/bin/pip install "${SOURCE:?set the repository variable or secret SAGE_CLUSTER_LAB}"
          packages=(tini nftables iproute2 iputils-ping)
          # Docker's containerd.io has a runc of its own, and conflicts with the package.
          command -v runc || packages+=(runc)
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends "${packages[@]}"
          # Only the lab's nodes run an SSH server: this installs it without starting it here.
          sudo bash .venv/lib/python3*/site-packages/sage_cli/shipped/provision/controller/install-servers.sh openssh-server
      - name: Remove the lab of a run that was killed
        run: sudo .venv/bin/sage-lab sweep
      - run: sudo timeout --signal=INT --kill-after=5m 30m .venv/bin/sage-test run robot incidents.xlsx
      - name: Remove the lab
        if: always()
        run: '[ ! -x .venv/bin/sage-lab ] || sudo .venv/bin/sage-lab sweep'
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
          retention-days: 14
