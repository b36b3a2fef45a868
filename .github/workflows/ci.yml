name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    strategy:
      fail-fast: false
      matrix:
        step: [build, test, load, kubernetes, lint, govulncheck, fuzz, race, generate]
    uses: ./.github/workflows/run.yml
    with:
      step: ${{ matrix.step }}
