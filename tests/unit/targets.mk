# Unit tests mirror the tree: tests/unit/FOLDER/test_NAME.c links the layer of FOLDER and what is below it.
# The tests of a layer share one program, in which the main() of test_NAME.c is called main_test_NAME and all its other
# symbols are local. $(BUILD)/unit/FOLDER/test_NAME is a link to that program, which runs the test of that name.
unit_dirs = client/base client/env client/wire client raft storage server tools/check tools sim
unit_src := $(sort $(shell find tests/unit -name 'test_*.c'))
unit_path = $(patsubst tests/unit/%.c,$(BUILD)/unit/%,$(1))
unit_bin  = $(call unit_path,$(unit_src))
unit_layer = $(notdir $(firstword $(foreach d,$(unit_dirs),$(if $(filter tests/unit/$(d)/%,$(1)),$(d)))))

# These tests take arguments, or replace a function of the product or the C library. Each has a program of its own.
unit_separate = $(addprefix tests/unit/,raft/test_script.c sim/faults/test_failed_disk.c sim/test_ap_repair.c \
                  storage/checkpoint/test_checkpoint_lmdb.c storage/checkpoint/test_lmdb_ahead.c)
$(BUILD)/unit/sim/faults/test_failed_disk: private LDFLAGS += -Wl,--wrap=memtable_put
$(BUILD)/unit/sim/test_ap_repair: private LDFLAGS += -Wl,--wrap=quorum_receive
$(BUILD)/unit/sim_tests: $(call obj,tests/sim/stand_ins.c)

# Debug information takes half of the tests' build time, so they have it only with OPT=-O0 or a sanitizer.
unit_cflags = $(if $(SANITIZE)$(filter -O0,$(OPT)),,-O1 -g0)
# A scenario in the simulator spends its time in the nodes, so optimizing its own code would cost more than it saves.
unit_sim_cflags = -O0 $(NO_FLOW_WARNINGS)
unit_ldflags := $(call pkg_libs,check)
$(BUILD)/obj/tests/unit/%.o: private CFLAGS += $(unit_cflags)
$(BUILD)/obj/tests/unit/sim/%.o: private CFLAGS += $(unit_sim_cflags)
$(call obj,$(unit_src)): $(BUILD)/flags/unit

# clang names the section groups of a sanitized object after its global symbols, so all tests would have the same ones.
$(BUILD)/obj/tests/unit/%.member.o: $(BUILD)/obj/tests/unit/%.o
	$(OBJCOPY) --redefine-sym main=main_$(*F) --keep-global-symbol main_$(*F) --remove-section .group $< $@

define unit_layer_rule
$$(BUILD)/unit/$(1)_tests: $$(call obj,tests/unit/main.c) $$(call libs,$(1))
	@mkdir -p $$(@D)
	$$(link) $$(unit_ldflags) -Wl,--export-dynamic-symbol='main_test_*'
endef
define unit_member_rule
$$(BUILD)/unit/$(2)_tests: $(1:%.c=$$(BUILD)/obj/%.member.o)
$$(call unit_path,$(1)): $$(BUILD)/unit/$(2)_tests
	@mkdir -p $$(@D) && ln -sfr $$< $$@
endef
define unit_separate_rule
$$(call unit_path,$(1)): $$(call obj,$(1)) $$(call libs,$(2))
	@mkdir -p $$(@D)
	$$(link) $$(unit_ldflags)
endef
$(foreach d,$(unit_dirs),$(eval $(call unit_layer_rule,$(notdir $(d)))))
$(foreach f,$(filter-out $(unit_separate),$(unit_src)),$(eval $(call unit_member_rule,$(f),$(call unit_layer,$(f)))))
$(foreach f,$(unit_separate),$(eval $(call unit_separate_rule,$(f),$(call unit_layer,$(f)))))
