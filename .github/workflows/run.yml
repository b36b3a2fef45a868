name: Run a step

on:
  workflow_call:
    inputs:
      step:
        description: the name of a step of .ci/run
        type: string
        required: true

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 330
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # test/upgrades builds the previous release from its commit
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
      - run: sudo apt-get update -qq && sudo apt-get install -qq -y --no-install-recommends docker-compose
      # The tests create networks and control groups, so they need root.
      - run: sudo git config --global --add safe.directory "$PWD" && sudo env "PATH=$PATH" bash .ci/run "$STEP"
        env:
          STEP: ${{ inputs.step }}
      - if: always()
        run: sudo chown -R "$USER" .
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ inputs.step }}
          if-no-files-found: ignore
          path: bin/test-*
