# Test, lint and benchmark targets other than `make test`.
FIRST_RELEASE = 49b23b1
LAST_RELEASE  = 8d863b46
CLANG = clang-22
SEEDS ?= 1..20
FUZZ_SECONDS ?= 60

# Every tests/e2e/NAME.c is a helper program, and every tests/shim/NAME.c but tsan_shim a library to preload.
tsan_shim    = tests/shim/tsan_openat.c
e2e_programs = $(patsubst tests/e2e/%.c,$(BUILD)/%,$(filter-out %/jepsen_disk.c,$(wildcard tests/e2e/*.c)))
e2e_shims    = $(patsubst tests/shim/%.c,$(BUILD)/%.so,$(filter-out $(tsan_shim),$(wildcard tests/shim/*.c)))
e2e-built: all $(BUILD)/cpu_time $(e2e_programs) $(e2e_shims)
tests-built: e2e-built $(unit_bin)

unit: ## all unit tests
	+@$(call run_tests,soak,unit)
soak: ## the long tests with fresh seeds, in about three hours; SIZE=full takes many more, PARTS="seeds fuzz" selects
	@sh tools/deps soak
	@bash tests/soak.sh $(PARTS)
last-release: deps-test
	@JOBS=$(JOBS) sh tests/release.sh $(LAST_RELEASE) >/dev/null
compat: last-release ## a rolling upgrade from the last release, built from git history, with its clients
	+@$(call run_tests,compat,$(T))
apps: deps-test ## Redis libraries and job queues on three nodes, also through kills, pauses, cuts and restarts
	+@$(call run_tests,soak,apps)
	+@$(call run_tests,soak,applications)
# These tests need no helper programs. They cover the embedded files, the wrapped function of Lua, and libkv.
clang_tests = e2e/rights e2e/http_api e2e/make_install
check: layers ## layers, and the build of a bare Debian: clang with ThinLTO, no warning, and some tests
	+@$(submake) BUILD=$(BUILD)/clang CC=$(CLANG) WERROR=1 e2e-built
	@grep -qx LTO $(BUILD)/clang/flags/kvd || { echo "$(CLANG) has linked kvd without ThinLTO" >&2 && exit 1; }
	@BUILD=$(BUILD)/clang CC=$(CLANG) JOBS=$(JOBS) bash tests/run.sh $(clang_tests)
layers: ## fail if a file reaches above its layer
	@tools/layers.sh

# The slack covers shadow memory, red zones and the quarantine. Sanitized nodes are busy, so fewer tests run at once.
# clang builds this, so that CI needs only two builds to use both compilers.
asan_make = SANITIZED=address RSS_SLACK_MB=300 E2E_JOBS=$$(($(JOBS) + 1)) ASAN_OPTIONS=quarantine_size_mb=32 \
            TEST_SECONDS=$${TEST_SECONDS:-900} SANITIZED_CC='$(CLANG) -fsanitize=address,undefined' \
            SANITIZED_CXX='$(CLANG) --driver-mode=g++ -fsanitize=address,undefined' \
            LSAN_OPTIONS=suppressions=$(CURDIR)/tests/lsan.supp:print_suppressions=0 \
            $(submake) BUILD=$(BUILD)/asan CC=$(CLANG) SANITIZE=address,undefined OPT='-O1 -g1'
asan_test = $(asan_make) test
sanitize: deps-dev ## `make test`, built by clang, under ASan and UBSan; MODE=soak adds the long tests
	+@$(asan_test) MODE=$(MODE)
sanitize-sim: deps-dev ## `make sim` under ASan and UBSan
	+@$(asan_make) sim
clang-built: ## compile every C file with clang, for `make sanitize`
	+@$(asan_make) tests-built fuzz-compiled
CROSS_PATH_SECONDS ?= 1200
cross-path: deps-dev ## the cross-path test under ASan and UBSan for CROSS_PATH_SECONDS
	+@export CROSS_PATH_SECONDS=$(CROSS_PATH_SECONDS) TEST_SECONDS=$$(($(CROSS_PATH_SECONDS) + 600)) && \
	    $(asan_test) MODE=soak T=cross_path
MIXED_SECONDS ?= 3600
mixed: ## job queues, sessions, an AP keyspace, a feed and backups under faults, for MIXED_SECONDS
	+@export MIXED_SECONDS=$(MIXED_SECONDS) BUILD=$(BUILD) && $(submake) all && sh tests/e2e/mixed.sh
# A map of 1 TiB does not fit between the shadows of every address layout. rot.sh sends a node SIGSEGV.
# Each cluster gets two cores: with one, its nodes miss the default deadlines.
# Huge pages spare most of the page faults in the shadow of a large value.
tsan_env = SANITIZED=thread RSS_SLACK_MB=1000 E2E_JOBS=$$((($(JOBS) + 1) / 2)) TEST_SECONDS=600 KVD_STORAGE_MAP=4GiB \
           TSAN_OPTIONS=history_size=4:handle_segv=0:no_huge_pages_for_shadow=0
ifeq ($(SANITIZE),thread)
$(BUILD)/kvd $(BUILD)/kvctl: $(call obj,$(tsan_shim))
endif
tsan: deps-test ## the end-to-end tests under ThreadSanitizer; T=name runs one, MODE=soak the long ones too
	+@$(submake) BUILD=$(BUILD)/tsan SANITIZE=thread OPT='-O1 -g1' e2e-built
	@BUILD=$(BUILD)/tsan $(tsan_env) bash tests/run.sh --mode $(MODE) $(or $(T),e2e)
coverage: ## what the tests reach of raft, storage and server; MODE=soak adds the long ones
	@sh tools/deps dev
	+@targets=$$($(runner) --mode $(MODE) --targets $(T)) && \
	    $(submake) BUILD=$(BUILD)/coverage CC=$(CLANG) OPT='-O1 -g1' COVERAGE=1 all \
	    $$(echo "$$targets" | sed 's|^$(BUILD)/|&coverage/|')
	@JOBS=$(JOBS) sh tests/coverage.sh $(BUILD)/coverage --mode $(MODE) $(T)
# The counters live in a mapped file, so those of a node that is killed count too.
ifdef COVERAGE
$(BUILD)/obj/raft/%.o $(BUILD)/obj/storage/%.o $(BUILD)/obj/server/%.o: CFLAGS += \
    -fprofile-instr-generate -fcoverage-mapping -mllvm -runtime-counter-relocation
LDFLAGS += -fprofile-instr-generate
endif
bench: ## ratios against Valkey and etcd, then bench-bounds; ROW=name ROUNDS=n for one row
	@$(MAKE) --no-print-directory -s deps-dev
	@$(MAKE) --no-print-directory -s -j$(JOBS) all $(BUILD)/splits $(BUILD)/archive_extend
	@status=0; BUILD=$(BUILD) tools/bench/bench.py $(ROW) || status=$$?; \
	    $(if $(ROW),,$(submake) bench-bounds &&) exit $$status
bench-all: deps-dev ## the sections of docs/dev/benchmarks.md, in over two hours; SECTIONS="apps ap" selects
	@$(MAKE) --no-print-directory -s -j$(JOBS) e2e-built
	@BUILD=$(BUILD) tools/bench/bench.py all $(SECTIONS)
bench-failover: deps-test all ## an application's pause and losses at a kill, a pause and a cut, beside Valkey; ROUNDS=n
	@BUILD=$(BUILD) tools/bench/bench.py failover
bench-bounds: deps-test ## the tests that bound a rate or a latency, one at a time; T=name runs one
	+@$(call run_tests,bench,$(T))
lint: $(gen) ## the linters; clang-tidy only on files changed since the last release
	@BUILD=$(BUILD) JOBS=$(JOBS) bash tools/lint --since $(LAST_RELEASE)
tidy: $(gen) ## the linters; clang-tidy on all files but the unit tests of the first release
	@BUILD=$(BUILD) JOBS=$(JOBS) bash tools/lint --all $(FIRST_RELEASE)

fuzz_src = $(wildcard tests/fuzz/fuzz_*.c)
fuzz_bin = $(patsubst tests/fuzz/%.c,$(BUILD)/fuzz/bin/%,$(fuzz_src))
fuzz: ## every fuzzer for FUZZ_SECONDS, with the stored corpus
	@$(MAKE) --no-print-directory -s -j$(JOBS) BUILD=$(BUILD)/fuzz CC=$(CLANG) OPT=-O1 SANITIZE=fuzzer-no-link,address,undefined fuzz-built
	@JOBS=$(JOBS) sh tests/fuzz/run.sh $(BUILD)/fuzz $(FUZZ_SECONDS)
fuzz-compiled: $(call obj,$(fuzz_src))
fuzz-built: $(patsubst tests/fuzz/%.c,$(BUILD)/bin/%,$(fuzz_src))
$(BUILD)/bin/fuzz_%: $(BUILD)/obj/tests/fuzz/fuzz_%.o $(call libs,sim)
	@mkdir -p $(@D)
	$(CC) -g -pthread -fsanitize=fuzzer,address,undefined -o $@ $(filter %.o,$^) $(filter %.a,$^) $(LIBS)

sim: $(BUILD)/kvsim ## SEED=n replays one seed, SEEDS=a..b sweeps; SIM_SECONDS=n for another length
	@$(BUILD)/kvsim $(SIM_SECONDS:%=--seconds %) $(if $(SEED),--seed $(SEED),--seeds $(SEEDS) --jobs $(JOBS))
mutants: ## fail unless every planted bug is found; NAMES="a b" for some, SEEDS=n to try at most so many seeds
	+@$(submake) BUILD=$(BUILD)/mutants DEFINES='-include tests/sim/mutant.h' \
	    $$(sh tests/sim/mutants.sh --targets $(BUILD)/mutants)
	@$(if $(filter command environment,$(origin SEEDS)),SEEDS=$(SEEDS)) JOBS=$(JOBS) \
	    sh tests/sim/mutants.sh $(BUILD)/mutants $(NAMES)

$(BUILD)/differential $(BUILD)/cross_path_helper: $(call obj,tests/sim/commands/grammar.c tests/sim/commands/grammar_table.c)
$(BUILD)/dest_check $(BUILD)/archive_extend: $(call obj,$(call src,tools/recovery/dest))
$(BUILD)/dest_check $(BUILD)/archive_extend: LIBS += $(call pkg_libs,expat) -ldl
$(e2e_programs): $(BUILD)/%: $(BUILD)/obj/tests/e2e/%.o $(call libs,tools)
	$(link)
# Loaded into any build, so never instrumented itself.
$(e2e_shims): $(BUILD)/%.so: tests/shim/%.c $(BUILD)/flags/objects
	@mkdir -p $(@D)
	$(CC) $(DIALECT) -g -O2 $(WARN) -fPIC -shared -o $@ $<
# The runner starts every test with this program, so it is not instrumented either.
$(BUILD)/cpu_time: tests/cpu_time.c $(BUILD)/flags/objects
	$(CC) $(DIALECT) -g -O2 $(WARN) -o $@ $<

.PHONY: e2e-built tests-built unit soak compat check layers sanitize tsan bench bench-bounds
.PHONY: last-release sanitize-sim clang-built fuzz-compiled
.PHONY: apps bench-all bench-failover coverage cross-path lint tidy fuzz fuzz-built sim mixed mutants
