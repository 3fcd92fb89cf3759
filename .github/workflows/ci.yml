# The checks of .ci/run and the packages, as parallel jobs. cluster/TESTING.md describes them.
# For a tag, the workflow also drafts a release: see deploy/manual/reference/BUILDING.md.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        make:
          - lint
          - test
          - test-unit test-mutants
          - test-timed test-race
          - test-clusters FOLDERS=./cluster
          - test-clusters FOLDERS=./cluster/shards
          - test-clusters FOLDERS=./cmd/internal/test/e2e/backups
          - test-clusters FOLDERS=./cmd/internal/test/e2e/clients
          - test-clusters FOLDERS=./cmd/internal/test/e2e/documents
          - test-clusters FOLDERS=./cmd/internal/test/e2e/guides
          - test-clusters FOLDERS=./cmd/internal/test/e2e/nodes
          - test-clusters FOLDERS=./cmd/internal/test/e2e/shards
          - test-clusters FOLDERS=./cmd/internal/test/e2e/smoke
          - test-clusters FOLDERS=./cmd/internal/test/e2e/upgrade
          - test-clusters FOLDERS=./cmd/internal/test/reach
          - test-clusters FOLDERS=./cmd/internal/test/compare/grown
          - test-faults
          - package
    # Debian 12 has RocksDB 7.8, and Ubuntu doesn't. The container is privileged because tests mount file systems and
    # create network namespaces. Its init process reaps the orphans of the processes that tests kill.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # the upgrade test builds the last release
          persist-credentials: false

      - name: Let root use the checkout, which belongs to the runner's user
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          git config --global --add safe.directory "$GITHUB_WORKSPACE/.git"

      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 26
          package-manager-cache: false

      # The next step and .ci/install-servers need it.
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none

      - name: Install Python, because Debian's is too old
        run: |
          micromamba create -y -p /opt/python -c conda-forge "python=$(cat .python-version)" pip
          echo /opt/python/bin >>"$GITHUB_PATH"

      # Modules, compiled packages, and the tools of the client tests. No test result is taken from a cache.
      - uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        with:
          path: |
            /go/pkg/mod
            ~/.cache
          key: gate-${{ hashFiles('go.sum', 'Makefile', '.ci/lint', 'httpapi/*/*/requirements-dev.txt', 'httpapi/clients/typescript/package-lock.json') }}
          restore-keys: gate-

      # Debian's mirrors may have dropped the source of the image's glibc, which a release must offer.
      - name: Install the current glibc for a release
        if: matrix.make == 'package' && github.ref_type == 'tag'
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends libc6-dev

      - name: make ${{ matrix.make }}
        run: bash .ci/run ${{ matrix.make }}

      - name: Keep the output of the tests
        if: failure()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: test-output-${{ strategy.job-index }}
          path: bin/test/*.json

      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        if: matrix.make == 'package'
        with:
          name: packages
          path: bin/packages
          if-no-files-found: error

      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        if: matrix.make == 'package'
        with:
          name: wheel
          path: bin/wheel
          if-no-files-found: error

      - name: Pack the sources that a release must offer
        if: matrix.make == 'package' && github.ref_type == 'tag'
        run: make source

      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        if: matrix.make == 'package' && github.ref_type == 'tag'
        with:
          name: source
          path: bin/source
          if-no-files-found: error

  # The gate has no container engine, and the runner has one.
  docker:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      COMPOSE_FILE: deploy/compose.yaml
      SNIPCTL_ENDPOINTS: http://127.0.0.1:8001,http://127.0.0.1:8002,http://127.0.0.1:8003
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false

      - name: Start three nodes, and find a document by its meaning in new containers
        run: |
          docker compose up --wait
          docker build -f deploy/Dockerfile --target programs --output bin .
          echo 'Refunds are paid within five days.' | bin/snipctl doc put faq billing
          bin/snipctl wait faq
          docker compose down
          docker compose up --wait
          bin/snipctl search faq 'how do I get my money back?' | grep Refunds

      - name: Show the logs of the nodes
        if: failure()
        run: docker compose logs

  # Only this job may write to the repository. So it checks nothing out, and runs no action and no program of the project.
  release:
    if: github.ref_type == 'tag'
    needs: [gate, docker]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      actions: read # for the artifacts
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - name: Attach the packages, the wheel, the sources and their checksums to a draft release
        run: |
          for artifact in packages wheel source; do
            gh run download "$GITHUB_RUN_ID" --name "$artifact" --dir assets
          done
          (cd assets && sha256sum -- *) >SHA256SUMS
          manual=$GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/deploy/manual
          # GitHub allows several drafts for one tag, so a repeated job must reuse the draft that it has made.
          is_draft=$(gh release list --limit 1000 --json tagName,isDraft \
            --jq '.[] | select(.tagName == env.GITHUB_REF_NAME) | .isDraft')
          if [ -z "$is_draft" ]; then
            gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "snipdb $GITHUB_REF_NAME" \
              --notes "The manual says how to [install]($manual/INSTALL.md) and [upgrade]($manual/UPGRADE.md)."
          elif [ "$is_draft" != true ]; then
            echo "$GITHUB_REF_NAME is published, or has several drafts, so no file is replaced" >&2
            exit 1
          fi
          gh release upload "$GITHUB_REF_NAME" --clobber assets/* SHA256SUMS
