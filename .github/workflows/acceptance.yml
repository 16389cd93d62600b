# Pull requests: lint, types, unit tests, and the lifecycle suite on containers. Nightly: `make nightly`, the newest versions of
# all packages, the lifecycle suite under Docker Compose and on machines by User Mode Linux, and four suites on KVM by a
# self-hosted runner (docs/vms.md). The report, the JUnit files and the coverage are artifacts, the verdict is on
# the job's page, and a failed night opens an issue.
name: acceptance

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  # A night lasts hours: pushes do not wait for it, nor take its place.
  group: acceptance-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

# A runner cannot end what root runs: `timeout` does, before the job's own limit, and suites still leave their results.
jobs:
  unit:
    name: lint, types and unit tests
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
      - run: make lint
      - run: .venv/bin/pytest --numprocesses auto --dist loadgroup --junitxml results/unit.xml tests/unit
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: unit
          retention-days: 14
          path: results/unit.xml
          if-no-files-found: warn

  containers:
    name: lifecycle on containers
    if: github.event_name == 'pull_request' || github.event_name == 'push'
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
      - run: sudo timeout --signal=INT --kill-after=5m 30m make lifecycle
      - name: Summary
        if: always()
        run: |
          sudo chown -R "$USER" results
          scripts/summary.sh results/lifecycle
      - name: Sweep
        if: always()
        run: sudo .venv/bin/sage-lab sweep --all
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: lifecycle
          retention-days: 14
          path: |
            results
            !results/box
            !results/engines
            !results/vm

  nightly:
    name: the managers' suites, a row of each application and the day's slice
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 200
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the upgrade tests run the code of earlier releases
      - run: sudo timeout --signal=INT --kill-after=5m 180m make nightly
      - name: Summary
        if: always()
        run: |
          sudo chown -R "$USER" results
          scripts/summary.sh results
      - name: Sweep
        if: always()
        run: sudo .venv/bin/sage-lab sweep --all
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: nightly
          retention-days: 14
          path: |
            results
            !results/box
            !results/engines
            !results/vm

  newest:
    name: the newest versions of all packages
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    steps:
      - uses: actions/checkout@v6
      - run: sudo timeout --signal=INT --kill-after=5m 60m make test TIER=ci NEWEST=1
      - run: sudo timeout --signal=INT --kill-after=1m 8m .venv/bin/pytest --numprocesses auto --dist loadgroup -m nightly tests/unit
      - name: Summary
        if: always()
        run: |
          sudo chown -R "$USER" results
          .venv/bin/pip freeze --exclude-editable >results/versions.txt
          scripts/summary.sh results
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: newest
          retention-days: 14
          path: |
            results
            !results/box
            !results/engines
            !results/vm

  fresh:
    name: the README's commands on bare systems
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v6
      - run: sudo timeout --signal=INT --kill-after=5m 285m make fresh
      - name: Summary
        if: always()
        run: |
          sudo chown -R "$USER" results
          cat results/fresh/table.md >>"$GITHUB_STEP_SUMMARY"
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: fresh
          retention-days: 14
          path: results/fresh

  compose:
    name: lifecycle under Docker Compose
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
      - run: sudo timeout --signal=INT --kill-after=5m 30m make lifecycle-compose
      - name: Summary
        if: always()
        run: |
          sudo chown -R "$USER" results
          scripts/summary.sh results/lifecycle-compose
      - name: Sweep
        if: always()
        run: sudo .venv/bin/sage-lab sweep --all
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: lifecycle-compose
          retention-days: 14
          path: |
            results
            !results/box
            !results/engines
            !results/vm

  full-machines:
    name: lifecycle on full machines without a hypervisor
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
      - run: sudo timeout --signal=INT --kill-after=5m 45m make lifecycle-uml
      - name: Summary
        if: always()
        run: |
          sudo chown -R "$USER" results
          scripts/summary.sh results/lifecycle-uml
      - name: Sweep
        if: always()
        run: sudo .venv/bin/sage-lab sweep --all
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: lifecycle-uml
          retention-days: 14
          path: results/lifecycle-uml

  kvm:
    name: lifecycle, machines, failure and scaling on KVM
    # Without a runner, the job would wait for a day and then fail the night.
    if: vars.SAGE_KVM_RUNNER == 'true' && (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch')
    runs-on: [self-hosted, linux, x64, kvm]
    timeout-minutes: 180
    # One at a time on a runner, whatever branch it is for: the machines share its libvirt.
    concurrency:
      group: acceptance-kvm
      cancel-in-progress: false
    env:
      SAGE_ACCELERATION: kvm # fails where KVM does not work, instead of emulating
    steps:
      - uses: actions/checkout@v6
      - name: Keep the box and Vagrant's records outside of the checkout, which each run cleans
        run: |
          {
              echo "SAGE_BOX_DIRECTORY=$HOME/.cache/sage-lab/box"
              echo "VAGRANT_DOTFILE_PATH=$HOME/.cache/sage-lab/vagrant-$GITHUB_REPOSITORY_ID"
              echo "SAGE_CONSOLE=$PWD/results/kvm/console"
              echo "TREND_DIRECTORY=$HOME/.cache/sage-lab/trend-$GITHUB_REPOSITORY_ID"
          } >>"$GITHUB_ENV"
          echo "$PWD/.venv/bin" >>"$GITHUB_PATH"
      - run: provision/controller/install.sh vm
      - name: Remove the machines of a run that was killed
        run: vagrant destroy -f
      - name: Fetch the earlier runs, for the report's trend
        run: |
          mkdir -p results/kvm "$TREND_DIRECTORY"
          cp -a "$TREND_DIRECTORY/." results/kvm/
      - run: sage-lab doctor --workers 3
      - shell: bash # with pipefail
        timeout-minutes: 40
        run: |
          mkdir -p results/kvm
          { vagrant up --no-tty && vagrant up --no-tty new-worker; } 2>&1 | tee results/kvm/vagrant.log
      # exec lets a cancellation reach robot. Without --foreground, robot gets each signal twice and skips its teardowns.
      - run: >-
          exec timeout --foreground --signal=INT --kill-after=5m 120m
          robot --outputdir results/kvm --exclude slow --variable FULL_RAY:true
          robot/lifecycle.robot robot/machines.robot robot/failure.robot robot/scaling.robot
      - name: Summary
        if: always()
        run: scripts/summary.sh results/kvm
      - name: Keep this run for the next trend
        if: always() && hashFiles('results/kvm/history.jsonl') != ''
        run: find results/kvm -maxdepth 1 \( -name history.jsonl -o -name last-green.json -o -name baselines \) -exec cp -a -t "$TREND_DIRECTORY" {} +
      - name: Sweep
        if: always()
        run: vagrant destroy -f
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: kvm
          retention-days: 14
          path: results/kvm

  notify:
    name: report a failed night
    needs: [unit, nightly, newest, fresh, compose, full-machines, kvm]
    # A job that runs into its time limit counts as cancelled, not as failed.
    if: >-
      always() && github.event_name == 'schedule' &&
      (contains(needs.*.result, 'failure') || contains(needs.*.result, 'cancelled'))
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      issues: write
    steps:
      - env:
          GH_TOKEN: ${{ github.token }}
          RUN: ${{ github.server_url }}/${{ github.repository }}/actions/runs/${{ github.run_id }}
        run: |
          open="$(gh issue list --repo "$GITHUB_REPOSITORY" --search 'in:title "The nightly acceptance run failed"' \
              --state open --json number --jq '.[0].number')"
          if [ -n "$open" ]; then
              gh issue comment "$open" --repo "$GITHUB_REPOSITORY" --body "Failed again: $RUN"
          else
              gh issue create --repo "$GITHUB_REPOSITORY" --title 'The nightly acceptance run failed' --body "$RUN"
          fi
