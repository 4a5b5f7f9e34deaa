name: ci
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  list:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      jobs: ${{ steps.list.outputs.jobs }}
    steps:
      - uses: actions/checkout@v7
      - id: list
        shell: bash # with pipefail
        run: |
          jobs=$(grep '^[^#]' .ci/jobs | jq -Rnc '[inputs]')
          echo "jobs=$jobs" >>"$GITHUB_OUTPUT"
  check:
    needs: list
    name: ${{ matrix.job }}
    strategy:
      fail-fast: false
      matrix:
        job: ${{ fromJSON(needs.list.outputs.jobs) }}
    runs-on: ubuntu-latest
    timeout-minutes: 60
    env:
      JOB: ${{ matrix.job }}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the API and install checks need the history
      - uses: actions/setup-go@v7
        id: go
        with:
          go-version: 1.26.x
          check-latest: true
          cache: false # all jobs would share the build cache of the first to finish
      - name: Cache the modules
        uses: actions/cache@v6
        with:
          path: ~/go/pkg/mod
          key: modules-${{ hashFiles('**/go.sum') }}
      - name: Cache what this job builds
        uses: actions/cache@v6
        with:
          path: |
            ~/.cache/go-build
            ~/.cache/staticcheck
          key: build-${{ matrix.job }}-${{ steps.go.outputs.go-version }}-${{ hashFiles('**/go.sum') }}
      - run: bash .ci/setup "$JOB"
      - run: bash ".ci/$JOB"
