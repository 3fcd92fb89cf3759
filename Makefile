# Bare `make` lists the targets. TAGS and VERSION decide what the binaries are, so
# everything that builds them uses these. With the tags, the programs look up hosts and
# users without the C library, so that they can be linked statically; and a build without
# cgo, as that of snipctl, uses the same compiled packages as the others.
# With -trimpath, binaries are reproducible and all checkouts share the build cache.

SHELL       := /bin/bash
TAGS        := netgo,osusergo
VERSION     ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)
LDFLAGS     := -X main.version=$(VERSION)
STATIC      := -linkmode external -extldflags "-static"
GOFLAGS_ALL := -trimpath -tags=$(TAGS) -buildvcs=false
TEST_TIME   := 18m
FUZZ_TIME   ?= 10s

# What random tests try. It is fixed, so that a test that fails is due to the change.
export RAPID_SEED ?= 1

# Pinned, because a new linter is a change like any other.
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
GOVULNCHECK := golang.org/x/vuln/cmd/govulncheck@v1.9.0
PROTOC_GEN  := google.golang.org/protobuf/cmd/protoc-gen-go@v1.36.12

.DEFAULT_GOAL := help

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-15s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

setup: ## install missing Debian packages; build does this too
	@deploy/setup.sh

build: setup ## build bin/snipdb and bin/snipctl
	@[ -e bin/snipdb ] || echo "Compiling snipdb with the packages that it needs. The first time, this takes some minutes."
	go build $(GOFLAGS_ALL) -ldflags '$(LDFLAGS) $(STATIC)' -o bin/snipdb ./cmd/snipdb
	CGO_ENABLED=0 go build $(GOFLAGS_ALL) -ldflags '$(LDFLAGS)' -o bin/snipctl ./cmd/snipctl

package: build ## make a .deb, an .rpm, a tarball and a container image in bin/packages
	@deploy/package/build.sh '$(VERSION)'

run: build ## start three nodes with some data; DIR=dir keeps it
	@deploy/run.sh $${DIR:+"$$DIR"}

# These tests run with -v, because of what they print. The console, the Python and TypeScript clients,
# those generated from openapi.json, and Julep's SDK, need registries: else it says why the test was
# skipped. The other is a benchmark: what a write costs.
PRINTING := ^(TestConsole|TestGenerated|TestPython|TestTypeScript|TestProcessorTimeOfAWrite)

# Tests with real clusters have timers, and two packages of them at once on two cores
# would measure the machine instead of the code. The others run in pairs.
test: setup ## run all tests
	go build $(GOFLAGS_ALL) ./...
	@status=0; set -x; \
	go test $(GOFLAGS_ALL) -p 2 -timeout $(TEST_TIME) -skip '$(PRINTING)' ./fsm/... ./httpapi/... ./storage/... || status=1; \
	go test $(GOFLAGS_ALL) -p 1 -timeout $(TEST_TIME) -skip '$(PRINTING)' ./cluster/... ./cmd/... || status=1; \
	go test $(GOFLAGS_ALL) -p 1 -timeout $(TEST_TIME) -v -run '$(PRINTING)' ./httpapi ./cmd/internal/test/{e2e,compare} || status=1; \
	exit $$status

# Servers of their own: package proctest builds them with the detector, and a
# node that had a race fails its test. RocksDB is C++, and is not looked at.
race: export GORACE = suppressions=$(CURDIR)/cluster/testdata/races.txt
race: setup ## run the tests with the race detector
	go test $(GOFLAGS_ALL) -race -short -timeout 30m ./...
	PROCTEST_RACE=1 go test $(GOFLAGS_ALL) -race -count 1 -p 1 -timeout 30m ./cmd/internal/test/proctest ./cmd/internal/test/e2e
	PROCTEST_RACE=1 SNIPDB_CHAOS_SEED=$(SEED) SNIPDB_CHAOS_DURATION=60s \
		go test $(GOFLAGS_ALL) -race -count 1 -timeout 30m -v -run '^TestChaos$$' ./cmd/internal/test/chaos

lint: setup lint-format lint-vet lint-static lint-vuln lint-python lint-typescript ## check Go, Python and TypeScript

lint-format:
	@files=$$(gofmt -l $$(git ls-files '*.go' | grep -v '\.pb\.go$$')); \
	if [ -n "$$files" ]; then echo "gofmt: not formatted:"; echo "$$files"; exit 1; fi
	@echo "gofmt: ok"

lint-vet:
	go vet $(GOFLAGS_ALL) ./...
	go vet -tags failpoints ./storage/failpoint

lint-static:
	go run $(STATICCHECK) -tags '$(TAGS)' ./...
	go run $(STATICCHECK) -tags failpoints ./storage/failpoint

# The vulnerability data base is on the network. Without it nothing was
# checked, and that is said; a finding fails, no data base does not.
lint-vuln:
	@out=$$(mktemp); trap 'rm -f "$$out"' EXIT; \
	if go run $(GOVULNCHECK) -tags '$(TAGS)' ./... >"$$out" 2>&1; then echo "govulncheck: ok"; \
	elif grep -q -e 'vuln.go.dev' "$$out" && ! grep -q '^Vulnerability #' "$$out"; then \
		echo "govulncheck: NOT CHECKED: the data base at https://vuln.go.dev cannot be reached from here:"; \
		grep -m 1 'vuln.go.dev' "$$out"; \
	else cat "$$out"; exit 1; fi

lint-python:
	@set -e; for folder in $(CURDIR)/httpapi/clients/python*; do \
		cd $$folder; \
		if ! python=$$(../python/venv.sh requirements-dev.txt); then \
			echo "ruff, mypy: NOT CHECKED: $${folder##*/}: the packages can't be had, see above"; continue; fi; \
		$$python -m ruff check --no-cache --quiet .; \
		$$python -m ruff format --no-cache --quiet --check .; \
		$$python -m mypy --cache-dir=/dev/null --no-error-summary; \
		echo "ruff, mypy: ok: $${folder##*/}"; \
	done

lint-typescript:
	@cd httpapi/clients/typescript; if ! out=$$(./install.sh 2>&1); then \
		echo "eslint, tsc: NOT CHECKED: npm can't install them:"; echo "$$out" | head -n 3; exit 0; fi; \
	npm run --silent lint && echo "eslint, tsc: ok"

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

# At the end of its time go test now and then fails with "context deadline
# exceeded" and no input: that is no finding.
fuzz: setup ## run each fuzz test for FUZZ_TIME (10s)
	@failed=; out=$$(mktemp); trap 'rm -f "$$out"' EXIT; for file in $$(git grep -l '^func Fuzz' -- '*_test.go'); do \
		for name in $$(sed -n 's/^func \(Fuzz[A-Za-z0-9_]*\).*/\1/p' $$file); do \
			echo "$$name in ./$$(dirname $$file)"; \
			go test $(GOFLAGS_ALL) -run '^$$' -fuzz "^$$name$$" -fuzztime $(FUZZ_TIME) ./$$(dirname $$file) >"$$out" 2>&1 && ok=1 || ok=; \
			tail -n 20 "$$out"; \
			if [ -z "$$ok" ] && { grep -q 'Failing input' "$$out" || ! grep -q 'context deadline exceeded' "$$out"; }; then failed="$$failed $$name"; fi; \
		done; \
	done; \
	if [ -n "$$failed" ]; then echo "fuzz: failed:$$failed"; exit 1; fi; echo "fuzz: ok"

chaos: setup ## inject random faults into a cluster; SEED, DURATION, RUNS, FAULTS=kill_all,ring
	SNIPDB_CHAOS_SEED=$(SEED) SNIPDB_CHAOS_DURATION=$(DURATION) SNIPDB_CHAOS_FAULTS=$(FAULTS) SNIPDB_CHAOS_SHARDS=$(SHARDS) \
		go test $(GOFLAGS_ALL) -count $(or $(RUNS),1) -timeout 24h -v -run '^TestChaos$$' ./cmd/internal/test/chaos

soak: setup ## chaos for 30 minutes (DURATION) that also looks for leaks
	SNIPDB_CHAOS_SOAK=1 SNIPDB_CHAOS_SEED=$(SEED) SNIPDB_CHAOS_DURATION=$(DURATION) SNIPDB_CHAOS_FAULTS=$(FAULTS) \
		go test $(GOFLAGS_ALL) -count 1 -timeout 72h -v -run '^TestChaos$$' ./cmd/internal/test/chaos

disk: setup ## fill up disks; RUNS; needs root
	go test $(GOFLAGS_ALL) -count=$(or $(RUNS),1) -timeout 60m -run 'FullDisk|DisksFull|DiskIsTakenAway' ./storage ./cmd/internal/test/e2e

crash-matrix: setup ## kill a node at each failpoint; POINT=regexp, PART=2/5, SEED
	SNIPDB_CRASH_MATRIX=1 SNIPDB_CRASH_SEED=$(SEED) SNIPDB_CRASH_PART=$(PART) \
		go test $(GOFLAGS_ALL) -count 1 -v -timeout 90m -run '^TestCrashMatrix$$/$(POINT)' ./cmd/internal/test/crashmatrix

power-cut: setup ## the same with a power failure, which loses unsynced data; needs root
	SNIPDB_POWER_CUT=1 SNIPDB_CRASH_SEED=$(SEED) SNIPDB_CRASH_PART=$(PART) \
		go test $(GOFLAGS_ALL) -count 1 -v -timeout 30m -run '^TestPowerCut$$/$(POINT)' ./cmd/internal/test/crashmatrix

mutants: setup ## check that the tests find deliberate bugs; MUTANT=name, SEED; needs root
	SNIPDB_MUTANTS=1 SNIPDB_MUTANTS_SEED=$(SEED) \
		go test $(GOFLAGS_ALL) -count 1 -v -timeout 90m -run '^TestMutants$$/$(if $(MUTANT),^$(MUTANT)$$)' ./cmd/internal/test/mutants

upgrade: setup ## upgrade a cluster from release FROM=v0.1.0 to these sources, under load
	@dir=$$(mktemp -d); trap 'git worktree remove --force $$dir/old; rm -rf $$dir' EXIT; set -ex; \
	git worktree add --detach $$dir/old $(FROM); \
	go -C $$dir/old build $(GOFLAGS_ALL) -ldflags '-X main.version=$(FROM)' -o $$dir/from ./cmd/snipdb; \
	go build $(GOFLAGS_ALL) -ldflags '$(LDFLAGS)' -o $$dir/to ./cmd/snipdb; \
	PROCTEST_SNIPDB=$$dir/from SNIPDB_UPGRADE_TO=$$dir/to \
		go test $(GOFLAGS_ALL) -count 1 -v -run '^TestUpgrade$$' ./cmd/internal/test/e2e

# The golden files say what released versions read and write. No later release may change them.
GOLDEN = fsm/command/testdata fsm/snapshot/testdata fsm/testdata storage/testdata
LAST   = $(shell git describe --tags --abbrev=0 2>/dev/null)

release: ## test and tag a release: VERSION=v0.1.0
	@[[ "$(VERSION)" =~ ^v[0-9]+\.[0-9]+\.[0-9]+$$ ]] || { echo "usage: make release VERSION=v0.1.0"; exit 1; }
	@[ -z "$$(git status --porcelain)" ] || { echo "commit your changes first"; exit 1; }
	@! grep 'not released yet' README.md || { echo "correct this line of README.md first"; exit 1; }
	@[ -z "$(LAST)" ] || git diff --exit-code --diff-filter=MD $(LAST) -- $(GOLDEN)
	$(MAKE) lint test
	@[ -z "$(LAST)" ] || $(MAKE) upgrade FROM=$(LAST)
	git tag --annotate --message 'snipdb $(VERSION)' $(VERSION)
	@echo "now: git push origin $(VERSION)"

embed-workflows: setup ## embed from 1,000 clients, with a failing model and a killed leader
	SNIPDB_EMBED_WORKFLOWS=1 go test $(GOFLAGS_ALL) -count 1 -v -timeout 20m -run '^TestEmbedWorkflows$$' ./cmd/internal/test/e2e

bench: setup ## run each Go benchmark once
	go test $(GOFLAGS_ALL) -run '^$$' -bench . -benchtime 1x -timeout 30m ./...

bench-compare: setup ## compare writes and reads with etcd from the PATH, or WITH="other builds of snipdb"
	SNIPDB_COMPARE='$(or $(WITH),etcd)' go test $(GOFLAGS_ALL) -count 1 -v -timeout 20m -run '^TestCompareWrites$$' ./cmd/internal/test/compare

test-shards: setup ## run the longer tests of shards
	SNIPDB_ALL_OF_SHARDS=1 go test $(GOFLAGS_ALL) -count 1 -timeout 30m -run 'Shard|JointWrites' ./cmd/internal/test/e2e

bench-shards: setup ## compare one, two or more shards: SHARDS="1 2" DOCUMENTS=2000
	SNIPDB_COMPARE_SHARDS='$(or $(SHARDS),1 2)' SNIPDB_COMPARE_FLAGS='$(FLAGS)' \
		SNIPDB_COMPARE_DOCUMENTS='$(or $(DOCUMENTS),2000)' \
		go test $(GOFLAGS_ALL) -count 1 -v -timeout 60m -run '^TestCompareShards$$/$(LOAD)' ./cmd/internal/test/compare

clean: ## delete bin
	rm -rf bin

.PHONY: golden package upgrade release embed-workflows chaos disk soak power-cut mutants help setup build run test race lint lint-format lint-vet lint-static lint-vuln lint-python lint-typescript proto fuzz crash-matrix bench bench-compare test-shards bench-shards clean
