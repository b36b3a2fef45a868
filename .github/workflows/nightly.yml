name: Full tier

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    strategy:
      fail-fast: false
      matrix:
        step: [full, mutants, soak, hunt]
    uses: ./.github/workflows/run.yml
    with:
      step: ${{ matrix.step }}
