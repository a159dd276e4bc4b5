# `make deb` optimizes kvd with a profile: it builds an instrumented kvd, runs train.py on it, and builds kvd again.
# Both builds use one directory, because GCC keeps the counts of each object beside it. PGO= leaves all of this out.
PGO ?= yes
pgo  = $(abspath $(BUILD))/pgo

ifeq ($(is_clang),)
pgo_generate = -fprofile-generate -fprofile-update=prefer-atomic
pgo_collect  = test -s $(pgo)/objects/obj/server/commands/exec$(if $(LTO),.lto).gcda
pgo_use      = -fprofile-use -fprofile-correction -fprofile-partial-training -Wno-missing-profile
else
pgo_generate = -fprofile-generate=$(pgo)/counts -fprofile-update=atomic
pgo_collect  = $$($(CC) -print-prog-name=llvm-profdata) merge -o $(pgo)/kvd.profdata $(pgo)/counts/*.profraw
pgo_use      = -fprofile-use=$(pgo)/kvd.profdata
endif
pgo_build = $(submake) BUILD=$(pgo)/objects OPT='$(OPT) $(1)' LDFLAGS='$(LDFLAGS) $(1)' WERROR= $(pgo)/objects/kvd

# The package takes its programs from one directory. There, all but kvd are links to those of the ordinary build.
unprofiled = $(filter-out $(BUILD)/kvd,$(programs)) $(BUILD)/libkv.a $(BUILD)/libkv.so
packaged   = $(if $(PGO),$(BUILD)/pgo,$(BUILD))

# The ordinary objects stand for kvd's sources and headers.
$(BUILD)/pgo/kvd: $(call obj,server/main.c) $(call libs,server) $(unprofiled) tools/package/pgo.mk \
                  tools/package/train.py tools/bench/shapes.py tools/bench/shapes.txt
	@rm -rf $(pgo) && mkdir -p $(pgo)/objects
	@ln -sr $(unprofiled) $(pgo) && ln -sr $(BUILD)/kvctl $(BUILD)/kvbench $(pgo)/objects
	@echo "building an instrumented kvd"
	+@$(call pgo_build,$(pgo_generate))
	@echo "training it on one node and on three"
	@env -u GCOV_PREFIX -u LLVM_PROFILE_FILE tools/package/train.py $(pgo)/objects
	@$(pgo_collect) || { echo "the training run left no profile; next: make deb PGO= builds without one" >&2 && exit 1; }
	@echo "building kvd with its profile"
	+@$(call pgo_build,$(pgo_use))
	@cp $(pgo)/objects/kvd $@

deb: $(if $(PGO),$(BUILD)/pgo/kvd,all)
