# Fault tests on real processes, see README.md here.
MATRIX  ?= sample
RUNS    ?= 24
SECONDS ?=

$(BUILD)/kvjepsen: $(call obj,$(call src,jepsen jepsen/clients jepsen/faults)) $(call libs,tools)
	$(link)
# Preloaded into nodes: no sanitizer of its own, since it must run under any program.
$(BUILD)/libkvjepsen_disk.so: jepsen/shim/disk.c jepsen/shim/shim.h $(BUILD)/flags/objects
	@mkdir -p $(@D)
	$(CC) $(DIALECT) -g -O2 -fPIC -shared -pthread $(WARN) -I. -o $@ $< -ldl
jepsen-built: all $(BUILD)/kvjepsen $(BUILD)/libkvjepsen_disk.so
$(BUILD)/jepsen_disk: $(call obj,tests/e2e/jepsen_disk.c jepsen/faults/undo.c) $(call libs,base)
	$(link)
e2e-built: $(BUILD)/kvjepsen $(BUILD)/libkvjepsen_disk.so $(BUILD)/jepsen_disk
jepsen: ## real processes, real faults: a sample, or MATRIX=full; SEED= RUNS= SECONDS= JOBS=
	@$(MAKE) --no-print-directory -s deps-dev
	+@$(quick_make) jepsen-built
	@BUILD=$(BUILD) sh jepsen/run --matrix $(MATRIX) --jobs $(JOBS) --runs $(RUNS) $(if $(SECONDS),--seconds $(SECONDS)) $(if $(SEED),--seed $(SEED))
.PHONY: jepsen jepsen-built
