# Bare `make` lists the targets. TAGS and VERSION decide what the binaries are, so
# everything that builds them uses these. With netgo and osusergo, the programs look up hosts
# and users without the C library, so that they can be linked statically; and a build without
# cgo, as that of snipctl, uses the same compiled packages as the others. nomsgpack leaves out
# gin's MessagePack codec, which is unused and slow to compile.
# With -trimpath, binaries are reproducible and all checkouts share the build cache.

SHELL       := /bin/bash
TAGS        := netgo,osusergo,nomsgpack
VERSION     ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)
LDFLAGS     := -X main.version=$(VERSION)
STATIC       = -linkmode external -extldflags "-static$(if $(LIBC), -B$(abspath $(LIBC))/)"
GOFLAGS_ALL := -trimpath -tags=$(TAGS) -buildvcs=false
FUZZ_TIME   ?= 10s

# If the installed Go is later than the tested series, the go command downloads the toolchain in go.mod. A toolchain
# that the user has chosen stays.
TOOLCHAIN          := $(dir $(lastword $(MAKEFILE_LIST)))deploy/toolchain.sh
SELECTED_TOOLCHAIN := $(shell GOTOOLCHAIN='$(GOTOOLCHAIN)' $(TOOLCHAIN) select)
ifneq ($(SELECTED_TOOLCHAIN),)
export GOTOOLCHAIN := $(SELECTED_TOOLCHAIN)
endif

# LIBC is a folder with another build of glibc to link the server with, which the LGPL entitles its users to.
LIBC   :=
PYTHON := python3

# Unless RocksDB 7.8 is installed, every command gets the flags for the libraries that `setup` unpacks.
LIBRARIES := $(dir $(lastword $(MAKEFILE_LIST)))deploy/libraries.sh
libraries  = $(shell CXX='$(CXX)' $(LIBRARIES) $1)
# UNPACKED holds the preprocessor flags for the unpacked libraries. make computes it before `setup` runs, so it must
# already be empty if `setup` is about to install RocksDB with apt. Otherwise the first and the second build would have
# different flags, and Go would compile everything twice.
UNPACKED  := $(shell export CXX='$(CXX)'; $(dir $(LIBRARIES))setup.sh installs-rocksdb || $(LIBRARIES) --print CGO_CPPFLAGS)
ifneq ($(UNPACKED),)
export CGO_LDFLAGS  := $(call libraries,--print CGO_LDFLAGS)
export CGO_CPPFLAGS := $(UNPACKED)
endif

# ARM64 runs a command with the cross compiler. CROSS is ARCH if that isn't this machine's architecture. ARCH counts
# only on make's command line, because other tools set it in the environment.
ARM64 := $(LIBRARIES) --arm64
ARCH  :=
CROSS := $(if $(ARCH),$(filter-out $(shell go env GOHOSTARCH),$(ARCH)))

# The last released version: the newest tag, or this commit as long as there is no tag. A cluster must be able to
# upgrade from it, and its golden files must not change. An unchanged checkout of a tag is itself that release, so its
# own tags don't count.
OWN_TAGS      = $(shell git diff --quiet HEAD 2>/dev/null && git tag --points-at HEAD)
LAST_RELEASE ?= $(or $(shell git describe --tags --abbrev=0 $(addprefix --exclude=,$(OWN_TAGS)) 2>/dev/null),9011f32)

# In the gate all seeds are fixed, so that a failure is due to the change. This is the seed of the property tests; the
# other tests have a constant default. `make chaos`, `soak`, `crash-matrix` and `power-cut` pick a random SEED.
export RAPID_SEED ?= 1
RANDOM_SEED = $(or $(SEED),$$RANDOM)

# Pinned, because a new linter is a change like any other.
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
GOVULNCHECK := golang.org/x/vuln/cmd/govulncheck@v1.11.0
PROTOC_GEN  := google.golang.org/protobuf/cmd/protoc-gen-go@v1.36.12

.DEFAULT_GOAL := help

# A line that begins with ##@ is the heading of the targets below it.
help:
	@awk -F ':.*## ' '/^##@ / { printf "%s%s\n", groups++ ? "\n" : "", substr($$0, 5) } \
		/^[a-z0-9-]+:.*## / { printf "  make %-15s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

##@ Build and run

setup: ## check the tools, and download RocksDB if it is missing; build does this too
	@deploy/setup.sh

BUILD_SNIPCTL = CGO_ENABLED=0 go build $(GOFLAGS_ALL) -ldflags '$(LDFLAGS)' -o bin/snipctl ./cmd/snipctl

# The server is linked statically if the static C and C++ libraries are available, and dynamically otherwise. Only the
# packaging targets refuse a dynamically linked server.
STATIC_IF_POSSIBLE = $(if $(or $(LIBC),$(call libraries,--can-link-statically && echo yes)),$(STATIC))

build: setup ## build bin/snipdb and bin/snipctl
	@[ -e bin/snipdb ] || echo "Compiling snipdb with the packages that it needs. The first time, this takes some minutes."
	$(if $(LIBC),rm -f bin/snipdb # Go doesn't notice that a library has changed)
	go build $(GOFLAGS_ALL) -ldflags '$(LDFLAGS) $(STATIC_IF_POSSIBLE)' -o bin/snipdb ./cmd/snipdb
	$(BUILD_SNIPCTL)

build-snipctl: ## build only bin/snipctl, which needs no RocksDB; GOOS=darwin
	$(BUILD_SNIPCTL)

build-arm64: ## cross-compile bin/arm64/snipdb and bin/arm64/snipctl
	$(ARM64) go build $(GOFLAGS_ALL) -ldflags '$(LDFLAGS) $(STATIC)' -o bin/arm64/snipdb ./cmd/snipdb
	GOARCH=arm64 CGO_ENABLED=0 go build $(GOFLAGS_ALL) -ldflags '$(LDFLAGS)' -o bin/arm64/snipctl ./cmd/snipctl

run: build ## start three nodes with some data, which stays in deploy/data or in DIR
	@deploy/run.sh $${DIR:+"$$DIR"}

clean: ## delete bin
	rm -rf bin

##@ Package and release

PACK = BUILD_FLAGS='$(GOFLAGS_ALL)' PYTHON='$(PYTHON)' deploy/package/build.sh $@ '$(VERSION)' $(CROSS)

wheel: setup $(if $(filter arm64,$(CROSS)),build-arm64,build) ## make one wheel with the Python client and the server; ARCH=arm64
	@$(PACK)

package: build $(if $(filter arm64,$(CROSS)),build-arm64) ## make a .deb, an .rpm, a tarball, an image and the clients' packages; ARCH=arm64
	@$(PACK)

# deploy/Dockerfile makes its image from these.
image-files: build
	@$(PACK)

source: setup ## pack the sources that must be offered along with the packages; ARCH=arm64
	@$(PACK)

# deploy/package/pip_backend.py reads the version from here.
version:
	@echo '$(VERSION)'

# Package proctest reads the name of the last release from here.
last-release:
	@echo $(LAST_RELEASE)

# The golden files say what released versions read and write. No later release may change them.
GOLDEN = 'cluster/*/testdata/search/*' fsm/command/testdata fsm/snapshot/testdata fsm/testdata storage/testdata \
	$(RELEASED_DATA)
RELEASED_DATA := cmd/internal/test/e2e/testdata/released

release: ## test and tag a release: VERSION=v0.1.0
	@[[ "$(VERSION)" =~ ^v[0-9]+\.[0-9]+\.[0-9]+$$ ]] || { echo "usage: make release VERSION=v0.1.0"; exit 1; }
	@[ -z "$$(git status --porcelain)" ] || { echo "commit your changes first"; exit 1; }
	@! grep -i 'no version is tagged yet' README.md deploy/manual/UPGRADE.md || \
		{ echo "correct these lines first"; exit 1; }
	@[ -e $(RELEASED_DATA)/$(LAST_RELEASE).tar.gz ] || \
		{ echo "first add $(LAST_RELEASE) to RELEASES.md, and run make released-data"; exit 1; }
	git diff --exit-code --find-renames=100% --diff-filter=MD $(LAST_RELEASE) -- $(GOLDEN)
	@$(TOOLCHAIN) check
	.ci/run
	CI=true $(MAKE) --no-print-directory upgrade
	CI=true $(MAKE) --no-print-directory disk
	git tag --annotate --message 'snipdb $(VERSION)' $(VERSION)
	@echo "now: git push origin $(VERSION); then add it to RELEASES.md, and run make released-data FROM=$(VERSION)"

##@ Check a change

# The gate: lint, test and test-full. Each is a list of steps, which .ci/steps runs and sums up. Each step is also a
# target of its own. cluster/TESTING.md says how a test chooses its step.
LINT_STEPS := lint-format lint-vet lint-static lint-vuln lint-python lint-typescript lint-shell
TEST_STEPS := test-unit test-timed test-cluster test-smoke
FULL_STEPS := test-long test-e2e test-clients test-models test-chaos test-crash test-mutants test-race

# These steps mostly compute, and the others often wait for timers. So these run at a low priority beside the others.
COMPUTING_STEPS := $(LINT_STEPS) test-unit test-long test-models test-mutants
RUN_STEPS       := .ci/steps --background '$(COMPUTING_STEPS)'

# test-e2e includes these two steps, so that one go test keeps the machine busy with all their tests.
E2E_PARTS := test-shards test-upgrade
# The gate doesn't run test-older, whose tests compile releases from before the last, or test-arm64 and test-disk.
ALL_TEST_STEPS := $(TEST_STEPS) $(FULL_STEPS) $(E2E_PARTS) test-older

lint: setup ## check Go, Python, TypeScript and shell scripts
	@.ci/steps $(LINT_STEPS)

test: setup ## run the fast tests that a change affects, and a cluster of three real nodes
	@$(RUN_STEPS) $(TEST_STEPS)

test-full: setup ## run the other tests: long ones, end to end, shards, clients, chaos, crashes, races, upgrade
	@$(RUN_STEPS) $(FULL_STEPS)

lint-and-test: setup ## lint, test and test-full with one summary, as in CI
	@$(RUN_STEPS) $(LINT_STEPS) $(TEST_STEPS) $(FULL_STEPS)

# With GOFLAGS, whatever a linter or a test compiles uses the packages that are compiled already. With PROCTEST_BIN, all
# steps share one build of each variant of the server.
$(LINT_STEPS) $(ALL_TEST_STEPS) race: export GOFLAGS := $(GOFLAGS) $(GOFLAGS_ALL)
$(ALL_TEST_STEPS): export PROCTEST_BIN := $(CURDIR)/bin/test

# Where the linker gold is installed, it links the tests: it is quicker than the default one with RocksDB's archive.
# Package storage keeps the server's linker, because it tests functions that the linker wraps in storage/internal/rocks.
TEST_LINKER := $(if $(shell command -v ld.gold),-ldflags=-extldflags=-fuse-ld=gold -ldflags=./storage=)

# CACHED runs `go test` and reports the skipped tests. It turns vet off, because lint-vet runs vet. GOTEST is the same
# command, but always bypasses Go's test cache. CACHED bypasses the cache only in CI, or if a RAPID_* variable differs
# from our default. The property-testing library rapid reads these variables before Go starts to record a test's inputs,
# so Go would reuse a result that was cached with different settings.
OTHER_INPUTS := $(filter-out 1,$(RAPID_SEED))$(filter-out RAPID_SEED,$(filter RAPID_%,$(.VARIABLES)))
CACHED := go run ./cmd/internal/test/gotest -vet=off $(TEST_LINKER) -timeout 15m $(if $(CI)$(OTHER_INPUTS),-count 1)
GOTEST := $(CACHED) -count 1

HARNESSES := ./cmd/internal/test
E2E       := $(HARNESSES)/e2e
COZO      := $(HARNESSES)/compare/postgres/cozo
SEARCH    := $(HARNESSES)/compare/search
GROWN     := $(HARNESSES)/compare/grown

# A directive such as //test:shards assigns a test to a step: see $(HARNESSES)/steps. TESTS expands to the arguments
# that select the tests of the current target. They would fill a screen, so commands that use TESTS aren't echoed. Every
# test command needs a -run flag: without it, only the tests of the fast steps run (see storage/teststep).
# make doesn't export its variables to $(shell), so GOTOOLCHAIN is passed on.
steps = $(or $(shell GOTOOLCHAIN='$(GOTOOLCHAIN)' go run $(GOFLAGS_ALL) $(HARNESSES)/steps \
	'$(ALL_TEST_STEPS) test-arm64 test-disk' $1), $(error can't select the tests of $@))
TESTS = $(call steps,run $@)

# These unit tests have deadlines that they could miss in the background.
test-timed:
	@$(CACHED) -p 2 $(TESTS)

# test-unit and test-long run more tests at once than Go does by default on two cores, because many of their tests wait
# for a disk or a timer. The steps after them start Raft clusters, whose election timers would fire if other tests took
# too much CPU time away. So those steps run one package at a time, and only tests that mostly wait run in parallel.
test-unit:
	@$(CACHED) -p $$(($$(nproc) + 1)) -parallel 4 $(TESTS)

test-long:
	@$(GOTEST) -p $$(($$(nproc) + 1)) -parallel 4 $(TESTS)

test-cluster:
	@$(CACHED) -p 1 -parallel 6 $(TESTS)

test-e2e:
	@$(GOTEST) -timeout 30m -p 1 -parallel 4 $(call steps,run $@ $(E2E_PARTS))

test-shards:
	@$(GOTEST) -p 1 -parallel 3 $(TESTS)

test-clients:
	@$(GOTEST) -p 1 -parallel 2 $(TESTS)

test-upgrade:
	@$(GOTEST) -p 1 -parallel 2 $(TESTS)

test-older:
	@$(GOTEST) -timeout 30m -p 1 -parallel 2 $(TESTS)

test-smoke test-models test-chaos test-crash test-mutants:
	@$(GOTEST) -p 1 $(TESTS)

# test-race runs the tests of its own step under the race detector, and then the packages that are mostly about
# concurrency. The race detector needs a separate build of every dependency, so only the longer `make race` builds the
# whole server with it.
test-race race: export GORACE := suppressions=$(CURDIR)/cluster/testdata/races.txt
test-race:
	@$(GOTEST) -race -p 1 -parallel 3 $(TESTS)
	$(GOTEST) -race -p 1 -run . ./cluster/admission ./cluster/internal/...

# A linter that can't run reports "name: reason" like this. .ci/steps lists it at the end.
SKIPPED = >>"$${GATE_SKIPPED:-/dev/stderr}"

# SOURCES lists the files that match its arguments, including new ones that git doesn't track yet.
SOURCES := git ls-files --cached --others --exclude-standard

lint-format:
	@files=$$(gofmt -l $$($(SOURCES) '*.go' | grep -v '\.pb\.go$$')); \
	if [ -n "$$files" ]; then echo "gofmt: not formatted:"; echo "$$files"; exit 1; fi
	@echo "gofmt: ok"

# The analyzer cgocall opens source files by the paths in cgo's cached output, which may be those of a checkout that is
# gone. So it runs by itself, with a compiler flag that only serves to put this folder into the cache key.
lint-vet:
	go vet -cgocall=false ./...
	go vet -cgocall -gcflags='-D=$(CURDIR)' $$(go list -f '{{if .CgoFiles}}{{.ImportPath}}{{end}}' ./...)
	go vet -tags '$(TAGS),failpoints' ./storage/failpoint
	go vet -tags '$(TAGS),race' $(HARNESSES)/proctest

lint-static:
	go run $(STATICCHECK) -tags '$(TAGS)' ./...
	go run $(STATICCHECK) -tags '$(TAGS),failpoints' ./storage/failpoint

# The vulnerability database is on the internet. A finding fails; an unreachable database is a skip. govulncheck would
# notice that only after it has analysed all packages, but its -version names the database's date only if it is reached.
lint-vuln:
	@version=$$(go run $(GOVULNCHECK) -version) || exit 1; \
	if [[ $$version != *'DB updated'* ]]; then \
		echo "govulncheck: its database at https://vuln.go.dev can't be reached" $(SKIPPED); exit 0; fi; \
	go run $(GOVULNCHECK) -tags '$(TAGS)' ./...

# mypy's cache is kept in the virtual environment, which has the libraries that take it longest to read.
lint-python:
	@set -e; for folder in $(abspath httpapi/clients/python* httpapi/internal/qdrant/tests $(COZO) $(SEARCH) $(GROWN)); do \
		cd $$folder; \
		tools=requirements-dev.txt; [ -e $$tools ] || tools=$(CURDIR)/httpapi/clients/python/$$tools; \
		if ! python=$$($(CURDIR)/httpapi/clients/python/venv.sh $$tools); then \
			echo "ruff and mypy for $${folder##*/}: pip can't install them" $(SKIPPED); continue; fi; \
		$$python -m ruff check --no-cache --quiet .; \
		$$python -m ruff format --no-cache --quiet --check .; \
		$$python -m mypy --cache-dir="$${python%/bin/python}/mypy-cache" --no-error-summary; \
		echo "ruff, mypy: ok: $${folder##*/}"; \
	done

lint-typescript:
	@cd httpapi/clients/typescript; if ! out=$$(./install.sh 2>&1); then \
		echo "$$out" | head -n 3; echo "eslint and tsc: npm can't install them" $(SKIPPED); exit 0; fi; \
	npm run --silent lint && echo "eslint, tsc: ok"

# SC1091 is excluded because the suites of `make test-host` source other scripts by their paths inside the virtual
# machine, which shellcheck can't follow.
lint-shell:
	@if ! command -v shellcheck >/dev/null; then echo "shellcheck: it isn't installed" $(SKIPPED); exit 0; fi; \
	shellcheck --exclude SC1091 $$($(SOURCES) '*.sh' '.ci/*') && echo "shellcheck: ok"

##@ Generate files

manual: setup ## regenerate the manual's pages on commands, alerts and RocksDB's options
	go test $(GOFLAGS_ALL) -count 1 -run . $(HARNESSES)/manual -update

proto: ## regenerate *.pb.go
	@command -v protoc >/dev/null || { echo "protoc is missing: apt-get install protobuf-compiler"; exit 1; }
	@dir=$$(mktemp -d); trap 'rm -rf "$$dir"' EXIT; GOBIN=$$dir go install $(PROTOC_GEN); \
	for file in $$(git ls-files '*.proto'); do \
		echo "protoc $$file"; \
		PATH=$$dir:$$PATH protoc --go_out=. --go_opt=paths=source_relative $$file || exit 1; \
	done

golden: setup ## write the golden files of format level LEVEL anew, which no release has yet
	rm -f {storage,fsm,fsm/command}/testdata/*-v$(LEVEL)[-.]*
	go test $(GOFLAGS_ALL) -count 1 -run GoldenFile ./storage ./fsm ./fsm/command -args -update

# A test skips a release that the history lacks. So the targets that take FROM check the release first.
FROM_RELEASE = $(or $(FROM),$(LAST_RELEASE))
REQUIRE_RELEASE = git rev-parse --quiet --verify '$(FROM_RELEASE)^{commit}' >/dev/null || \
	{ echo "there is no tag or commit $(FROM_RELEASE): check the name, or fetch the whole history"; exit 1; }

released-data: setup ## store a data directory of the last release or FROM=v0.1.0, which every later release must open
	@$(REQUIRE_RELEASE)
	@[ ! -e $(RELEASED_DATA)/$(FROM_RELEASE).tar.gz ] || { echo "the data of $(FROM_RELEASE) is stored already"; exit 1; }
	LAST_RELEASE=$(FROM_RELEASE) go test $(GOFLAGS_ALL) -count 1 -timeout 30m \
		-run '^TestUpgradeOfAKilledNode$$/^last$$' $(E2E) -args -store-release $(FROM_RELEASE)

##@ Longer tests

# With PROCTEST_RACE, package proctest builds the server with the race detector, and a node that reports a race fails
# its test. The detector doesn't see into RocksDB, which is C++. The first command leaves out the end-to-end tests,
# because under the detector each of them needs the whole machine. The second runs them one at a time, and skips those
# of clients, of older releases and of large disks.
race: setup ## run the Go tests with the race detector, also against servers built with it
	go test -race -count 1 -short -timeout 30m -run . $$(go list ./... | grep -vxF $$(go list $(E2E)))
	PROCTEST_RACE=1 go test -race -count 1 -p 1 -parallel 1 -timeout 2h -run . -skip '$(call steps,skip test-clients test-older test-disk)' \
		$(HARNESSES)/proctest $(E2E)
	PROCTEST_RACE=1 SNIPDB_CHAOS_SEED=$(RANDOM_SEED) SNIPDB_CHAOS_DURATION=60s \
		go test -race -count 1 -timeout 30m -v -run '^TestChaos$$' $(HARNESSES)/chaos

# When the fuzzing time runs out, go test sometimes fails with "context deadline exceeded" and no failing input. This
# target doesn't count that as a failure.
fuzz: setup ## run each fuzz test for FUZZ_TIME (10s)
	@failed=; out=$$(mktemp); trap 'rm -f "$$out"' EXIT; for file in $$(git grep -l '^func Fuzz' -- '*_test.go'); do \
		for name in $$(sed -n 's/^func \(Fuzz[A-Za-z0-9_]*\).*/\1/p' $$file); do \
			echo "$$name in ./$$(dirname $$file)"; \
			go test $(GOFLAGS_ALL) -count 1 -run '^$$' -fuzz "^$$name$$" -fuzztime $(FUZZ_TIME) ./$$(dirname $$file) >"$$out" 2>&1 && ok=1 || ok=; \
			tail -n 20 "$$out"; \
			if [ -z "$$ok" ] && { grep -q 'Failing input' "$$out" || ! grep -q 'context deadline exceeded' "$$out"; }; then failed="$$failed $$name"; fi; \
		done; \
	done; \
	if [ -n "$$failed" ]; then echo "fuzz: failed:$$failed"; exit 1; fi; echo "fuzz: ok"

chaos: setup ## inject random faults into a cluster; SEED, DURATION, RUNS, SHARDS, FAULTS=kill_all,ring
	SNIPDB_CHAOS_SEED=$(RANDOM_SEED) SNIPDB_CHAOS_DURATION=$(DURATION) SNIPDB_CHAOS_FAULTS=$(FAULTS) SNIPDB_CHAOS_SHARDS=$(SHARDS) \
		go test $(GOFLAGS_ALL) -count $(or $(RUNS),1) -timeout 24h -v -run '^$(if $(SHARDS),TestChaosWithShards,TestChaos)$$' $(HARNESSES)/chaos

soak: setup ## chaos for 30 minutes (DURATION) that also looks for leaks
	SNIPDB_CHAOS_SOAK=1 SNIPDB_CHAOS_SEED=$(RANDOM_SEED) SNIPDB_CHAOS_DURATION=$(DURATION) SNIPDB_CHAOS_FAULTS=$(FAULTS) \
		go test $(GOFLAGS_ALL) -count 1 -timeout 72h -v -run '^TestChaos$$' $(HARNESSES)/chaos

illness: setup ## make one node at a time ill, while no call may fail; DURATION (10m), SEED, FAULTS=frozen,far, WORKFLOWS=1
	SNIPDB_CHAOS_SEED=$(RANDOM_SEED) SNIPDB_CHAOS_DURATION=$(or $(DURATION),10m) SNIPDB_CHAOS_FAULTS=$(FAULTS) \
		SNIPDB_CHAOS_WORKFLOWS=$(WORKFLOWS) \
		go test $(GOFLAGS_ALL) -count 1 -timeout 24h -v -run '^TestOneIllNode$$' $(HARNESSES)/chaos

disk: setup ## fill up disks; RUNS, DISKS="700 700 700" (MiB), PROFILE=small; needs root
	SNIPDB_DISK_SIZES='$(DISKS)' SNIPDB_DISK_PROFILE=$(PROFILE) \
		go test $(GOFLAGS_ALL) -count=$(or $(RUNS),1) -timeout 3h -run 'FullDisk|DisksFull|DiskFillsAtOnce' $(E2E)

# This step has the tests that only `make disk` runs, because they fill gigabytes.
test-disk: disk

crash-matrix: setup ## kill a node at each failpoint; POINT=regexp, PART=2/5, SEED
	SNIPDB_CRASH_MATRIX=1 SNIPDB_CRASH_SEED=$(RANDOM_SEED) SNIPDB_CRASH_PART=$(PART) \
		go test $(GOFLAGS_ALL) -count 1 -v -timeout 90m -run '^TestCrashMatrix$$/$(POINT)' $(HARNESSES)/crashmatrix

power-cut: setup ## the same with a power failure, which loses unsynced data; needs root
	SNIPDB_POWER_CUT=1 SNIPDB_CRASH_SEED=$(RANDOM_SEED) SNIPDB_CRASH_PART=$(PART) \
		go test $(GOFLAGS_ALL) -count 1 -v -timeout 30m -run '^TestPowerCut$$/$(POINT)' $(HARNESSES)/crashmatrix

mutants: setup ## check that the tests find deliberate bugs; MUTANT=name, SEED; needs root
	SNIPDB_MUTANTS=1 SNIPDB_MUTANTS_SEED=$(SEED) \
		go test $(GOFLAGS_ALL) -count 1 -v -timeout 90m -run '^TestMutants$$/$(if $(MUTANT),^$(MUTANT)$$)' $(HARNESSES)/mutants

upgrade: setup ## upgrade a cluster under load, from the last release or FROM=v0.1.0; and test with older releases
	@$(REQUIRE_RELEASE)
	LAST_RELEASE=$(FROM_RELEASE) \
		go test $(GOFLAGS_ALL) -count 1 -v -timeout 30m -run '^TestUpgradeFromTheLastRelease$$' $(E2E)
	@.ci/steps test-older

# The emulator is too slow for the published models, and for the vector tests that only measure recall.
test-arm64: setup build-arm64 ## test the arm64 kernels, and a cluster of both architectures, under qemu-user
	@command -v qemu-aarch64 >/dev/null || { echo "qemu-aarch64 is missing: apt-get install qemu-user"; exit 1; }
	$(ARM64) go test $(GOFLAGS_ALL) -count 1 -timeout 60m -ldflags '$(STATIC)' -exec qemu-aarch64 \
		-run . -skip '$(call steps,skip test-models)|^TestRecall$$|MemoryMap$$' \
		./storage/search/internal/portable ./storage/search/vector ./cluster/embedder/bert
	SNIPDB_ARM64=$(CURDIR)/bin/arm64/snipdb go test $(GOFLAGS_ALL) -count 1 -v -timeout 30m $(TESTS)

SUITES ?= service docker kubernetes

test-host: package ## run the packages under systemd, Docker and Kubernetes in an emulator; SUITES=docker; needs root
	@failed=; for suite in $(SUITES); do \
		GOFLAGS='$(GOFLAGS_ALL)' LAST_RELEASE=$(LAST_RELEASE) $(HARNESSES)/host/run.sh $$suite || failed="$$failed $$suite"; \
	done; \
	if [ -n "$$failed" ]; then echo "test-host: failed:$$failed"; exit 1; fi; echo "test-host: ok"

embed-workflows: setup ## embed from 1,000 clients, with a failing model and a killed leader
	SNIPDB_EMBED_WORKFLOWS=1 go test $(GOFLAGS_ALL) -count 1 -v -timeout 20m -run '^TestEmbedWorkflows$$' $(E2E)

##@ Benchmarks

bench: setup ## run each Go benchmark once
	go test $(GOFLAGS_ALL) -count 1 -run '^$$' -bench . -benchtime 1x -timeout 30m ./...

COMPARE = go test $(GOFLAGS_ALL) -count 1 -v -timeout 60m -run '^$$' -benchtime 1x $(HARNESSES)/compare

# MEASURED is the server that a benchmark measures: bin/snipdb by default, or the program given as WITH=path/to/snipdb.
MEASURED = $(abspath $(or $(WITH),bin/snipdb))

# bench-postgres and bench-cozo need Postgres 17 or newer with pgvector, and say how to install them. They keep their
# data in /var/tmp, because /tmp may be in memory, where an fsync costs nothing. cmd/internal/test/compare/README.md
# explains the variables.
COMPARE_POSTGRES = SNIPDB_COMPARE_PROGRAMS='$(abspath $(POSTGRES))' SNIPDB_COMPARE_TEXTS='$(abspath $(TEXTS))' \
	SNIPDB_COMPARE_SCALE='$(SCALE)' PROCTEST_SNIPDB='$(MEASURED)' TMPDIR="$${TMPDIR:-/var/tmp}" \
	$(COMPARE)/postgres

bench-postgres: $(if $(WITH),setup,build) ## compare with Postgres 17+ and pgvector, which it needs; NODES=3 SCALE=0.1 LOADS=agent
	SNIPDB_COMPARE_POSTGRES=1 SNIPDB_COMPARE_NODES='$(NODES)' SNIPDB_COMPARE_LOADS='$(LOADS)' \
		$(COMPARE_POSTGRES) -bench '^BenchmarkPostgres$$'

bench-cozo: $(if $(WITH),setup,build) ## 16 workers store documents in CozoDB, Postgres and snipdb; needs Postgres too; SCALE=0.1
	python=$$(httpapi/clients/python/venv.sh $(COZO)/requirements.txt) && \
		SNIPDB_COMPARE_COZO=$$python $(COMPARE_POSTGRES) -bench '^BenchmarkCozo$$'

# DATA is a folder with public data sets. If a file is missing there, the programs say where it comes from.
DATA_SETS = $(or $(DATA),$(error $@ needs DATA=folder. cmd/internal/test/compare/README.md says where to get the data sets))

bench-search: $(if $(WITH),,build) ## compare searches of 100,000 texts with Chroma and three libraries; DATA=folder RUNS=1
	@python=$$(httpapi/clients/python/venv.sh $(SEARCH)/requirements.txt) && \
		OMP_NUM_THREADS=1 OPENBLAS_NUM_THREADS=1 RAYON_NUM_THREADS=1 QDRANT__TELEMETRY_DISABLED=1 \
		TMPDIR="$${TMPDIR:-/var/tmp}" $$python $(SEARCH)/speed.py '$(MEASURED)' '$(DATA_SETS)' $(if $(RUNS),--runs '$(RUNS)')

# Weaviate runs only in a new network namespace. The benchmark refuses to start anywhere else.
bench-weaviate: $(if $(WITH),,build) ## compare with a Weaviate server that you have; WEAVIATE=path DATA=folder PARTS=whole SCALE=0.1
	@python=$$(httpapi/clients/python/venv.sh $(SEARCH)/beside_weaviate/requirements.txt) && \
		OPENBLAS_NUM_THREADS=1 PYTHONPATH=$(SEARCH) TMPDIR="$${TMPDIR:-/var/tmp}" PATH="$$PATH:/usr/sbin:/sbin" \
		unshare --map-root-user --net $$python -B -m beside_weaviate '$(MEASURED)' \
		'$(or $(WEAVIATE),$(error $@ needs WEAVIATE=path/to/weaviate))' '$(DATA_SETS)' \
		$(if $(PARTS),--parts $(PARTS)) $(if $(SCALE),--scale '$(SCALE)')

bench-quality: $(if $(WITH),,build) ## how well searches rank public data sets; DATA=folder SETS="xquad locomo" MODELS=name
	@$(PYTHON) $(SEARCH)/quality.py '$(MEASURED)' '$(DATA_SETS)' $(if $(SETS),--sets $(SETS)) $(if $(MODELS),--models $(MODELS))

bench-models: $(if $(WITH),,build) ## the memory that a node takes with each model; with QUOTA=0.3, how soon an import is embedded
	@python=$(if $(QUOTA),$$(httpapi/clients/python/venv.sh $(SEARCH)/requirements.txt),$(PYTHON)) && \
		$$python $(SEARCH)/models.py '$(MEASURED)' $(if $(QUOTA),--quota '$(QUOTA)')

# MEASURED_SNIPCTL is the snipctl in the same folder as the server that WITH names. If there is none, the variable is
# empty, and bench-grown uses bin/snipctl.
MEASURED_SNIPCTL = $(if $(WITH),$(wildcard $(dir $(MEASURED))snipctl))

bench-grown: $(if $(WITH),$(if $(MEASURED_SNIPCTL),,build-snipctl),build) ## what operating a large node costs; SIZE=1000000 STEPS="small purge"
	@TMPDIR="$${TMPDIR:-/var/tmp}" $(PYTHON) -B $(GROWN)/grown.py '$(MEASURED)' '$(or $(MEASURED_SNIPCTL),bin/snipctl)' \
		$(or $(SIZE),100000) $(STEPS) --flags='$(FLAGS)' $(if $(TEXTS),--texts='$(TEXTS)') $(if $(KEEP),--keep='$(KEEP)') \
		$(if $(MEMORY),--small-memory='$(MEMORY)')

bench-compare: setup ## compare writes and reads with etcd from the PATH, or WITH="other builds of snipdb"
	SNIPDB_COMPARE='$(or $(WITH),etcd)' $(COMPARE) -bench '^BenchmarkCompareWrites$$'

bench-illness: $(if $(WITH),setup,build) ## what a killed, frozen, slow or far node costs, beside etcd from the PATH; SCENARIO=blip
	SNIPDB_COMPARE_ILLNESS=1 PROCTEST_SNIPDB='$(MEASURED)' $(COMPARE) -bench '^BenchmarkIllNode$$/$(SCENARIO)'

bench-feed: setup ## what 1,000 waiting consumers of the change feed cost, and how soon a change reaches one
	SNIPDB_COMPARE_FEED=1 $(COMPARE) -bench '^BenchmarkWaitingConsumers$$'

bench-flood: setup ## what other owners get beside one owner's load: LOAD=slow_disk FLOOD_TIME=30s; or WITH=path/to/snipdb
	SNIPDB_COMPARE_FLOOD='$(if $(WITH),$(abspath $(WITH)),snipdb)' SNIPDB_COMPARE_FLOOD_TIME='$(or $(FLOOD_TIME),30s)' \
		$(COMPARE) -bench '^BenchmarkFlood$$/$(LOAD)'

bench-shards: setup ## compare one, two or more shards: SHARDS="1 2" DOCUMENTS=2000
	SNIPDB_COMPARE_SHARDS='$(or $(SHARDS),1 2)' SNIPDB_COMPARE_FLAGS='$(FLAGS)' \
		SNIPDB_COMPARE_DOCUMENTS='$(or $(DOCUMENTS),2000)' $(COMPARE) -bench '^BenchmarkCompareShards$$/$(LOAD)'

.PHONY: help setup build wheel package source version run lint test test-full lint-and-test $(LINT_STEPS) $(ALL_TEST_STEPS) race
.PHONY: manual proto golden released-data fuzz chaos soak disk crash-matrix power-cut mutants upgrade last-release release embed-workflows
.PHONY: build-snipctl build-arm64 image-files test-arm64 test-disk test-host clean
.PHONY: bench bench-postgres bench-cozo bench-search bench-quality bench-models bench-compare bench-feed bench-flood bench-shards
.PHONY: bench-grown bench-weaviate bench-illness illness
