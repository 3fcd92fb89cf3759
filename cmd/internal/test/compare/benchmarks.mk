# The part of the Makefile that runs the benchmarks. Run its targets at the top of the repository.

COZO   := $(HARNESSES)/compare/postgres/cozo
SEARCH := $(HARNESSES)/compare/search
GROWN  := $(HARNESSES)/compare/grown

##@ Benchmarks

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

bench-search: $(if $(WITH),,build) ## compare searches with Chroma and three libraries; DATA=folder RUNS=1 SIZE=1000000
	@python=$$(httpapi/clients/python/venv.sh $(SEARCH)/requirements.txt) && \
		OMP_NUM_THREADS=1 OPENBLAS_NUM_THREADS=1 RAYON_NUM_THREADS=1 QDRANT__TELEMETRY_DISABLED=1 \
		TMPDIR="$${TMPDIR:-/var/tmp}" $$python $(SEARCH)/speed.py '$(MEASURED)' '$(DATA_SETS)' $(if $(RUNS),--runs '$(RUNS)') \
		$(if $(SIZE),--size '$(SIZE)')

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

bench-flood: setup ## what other owners get beside one owner's load: LOAD=slow_disk FLOOD_TIME=30s; or WITH=path/to/snipdb
	SNIPDB_COMPARE_FLOOD='$(if $(WITH),$(abspath $(WITH)),snipdb)' SNIPDB_COMPARE_FLOOD_TIME='$(or $(FLOOD_TIME),30s)' \
		$(COMPARE) -bench '^BenchmarkFlood$$/$(LOAD)'

.PHONY: bench-postgres bench-cozo bench-search bench-weaviate bench-quality bench-models bench-grown bench-compare
.PHONY: bench-illness bench-flood
