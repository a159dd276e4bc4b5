# kvd: `make help` lists the targets. Objects go to $(BUILD); nothing is written elsewhere.
BUILD    ?= build
OPT      ?= -O2
SANITIZE ?=
DEFINES  ?=
PREFIX   ?= /usr/local
JOBS     ?= 2
PKG_CONFIG ?= pkg-config
OBJCOPY  ?= $(shell $(CC) -print-prog-name=objcopy)
PROTOC   ?= $(if $(shell command -v protoc),protoc,protoc-c)
ifeq ($(origin CC),default)
CC := $(or $(shell sh tools/deps compiler),cc)
endif

compiler := $(shell $(CC) --version 2>/dev/null | head -n 1)
is_clang := $(findstring clang,$(compiler))
# An initializer must clear all of a union, not only its first member. clang always does.
DIALECT = -std=c23 -D_GNU_SOURCE $(if $(is_clang),,-fzero-init-padding-bits=all)
# Enums name plain numbers here, which clang would not mix with others.
WARN   = -Wall -Wextra -Wpedantic -Wconversion -Wshadow $(if $(WERROR),-Werror) \
         $(if $(is_clang),-Wno-enum-float-conversion -Wno-enum-enum-conversion)
# Replicas must compute alike on every processor: `char` is signed and multiply-add is not fused, as on x86.
ARCH_FLAGS := $(if $(filter x86_64%,$(shell $(CC) -dumpmachine 2>/dev/null)),,-fsigned-char -ffp-contract=off)
# Where the libraries are, if not in the compiler's own directories.
modules    = $$(PKG_CONFIG='$(PKG_CONFIG)' sh tools/deps modules $(1))
pkg_libs   = $(shell $(PKG_CONFIG) --libs-only-l $(1) 2>/dev/null)
PKG_PATHS := $(shell $(PKG_CONFIG) --cflags-only-I --libs-only-L $(call modules) 2>/dev/null)
INCLUDES   = $(patsubst -I%,-isystem %,$(filter-out %/editline,$(filter -I%,$(PKG_PATHS)))) $(CPPFLAGS)
# These flow warnings guess wrong once the sanitizers have rewritten the code, and at -O0. Other builds keep them.
NO_FLOW_WARNINGS = $(if $(is_clang),,-Wno-maybe-uninitialized -Wno-format-truncation)
# gcc for x86 clears structures by `rep stos`, which takes 10 ns to begin, and a write clears five of them: memset() needs half of that.
MEMSET := $(shell $(CC) -mmemset-strategy=libcall:-1:noalign -E -x c /dev/null >/dev/null 2>&1 && echo -mmemset-strategy=libcall:-1:noalign)
# Only kvd is optimized across files, because a write passes through a hundred small functions. It has objects of its
# own for that, which hold no machine code and compile quickly. With LTO= it links the objects that all programs share.
LTO_FLAGS = $(if $(is_clang),-flto=thin,-flto --param=max-inline-insns-auto=60 --param=inline-unit-growth=80)
LTO_JOBS  = $(if $(is_clang),-flto-jobs=$(JOBS),-flto=$(JOBS))
can_link  = echo 'int main(void) { return 0; }' | $(CC) -Werror $(1) -o /dev/null -x c - 2>/dev/null
LTO := $(if $(SANITIZE)$(DEFINES)$(COVERAGE),,$(shell $(call can_link,$(LTO_FLAGS)) && echo $(LTO_FLAGS)))
# An ignored `enum kv_err` is a warning, except in the files that are older than that check and still ignore one.
ignore_errors := $(shell grep -v '^\#' tools/linters/ignored-errors.txt)
NODISCARD = $(if $(filter $<,$(ignore_errors)),,-DKV_ERR_NODISCARD)
CFLAGS = $(DIALECT) -g $(OPT) $(MEMSET) $(WARN) $(NODISCARD) $(DEFINES) -I. -isystem $(BUILD)/gen \
         $(ARCH_FLAGS) $(INCLUDES) \
         $(if $(SANITIZE),-fsanitize=$(SANITIZE) -fno-sanitize-recover=undefined -fno-omit-frame-pointer) \
         $(if $(SANITIZE)$(filter -O0,$(OPT)),$(NO_FLOW_WARNINGS))
# The target stays a variable, so the list of headers holds however BUILD is spelled. It omits the generated ones.
track_headers = -MMD -MP -MT '$$(BUILD)/obj/$*$(1)'
LDFLAGS = -g -pthread $(if $(SANITIZE),-fsanitize=$(SANITIZE))
# Empty until the libraries are installed; `make run` and `make test` build in a second make for that reason.
LIBS   := $(call pkg_libs,$(call modules,node)) -lm

# Each layer is one static library; a program links the layers at or below its own.
protos   = client/wire/kv.proto server/peer.proto storage/command.proto
gen      = $(foreach p,$(protos),$(BUILD)/gen/$(basename $(notdir $(p))).pb-c.h)
src      = $(wildcard $(addsuffix /*.c,$(1)))
obj      = $(patsubst %.c,$(BUILD)/obj/%.o,$(1))
lib      = $(BUILD)/lib$(1).a

src_base    = $(call src,client/base)
src_env     = $(call src,client/env)
src_wire    = $(call src,client/wire)
src_client  = $(call src,client)
src_raft    = $(call src,raft)
src_storage = $(call src,storage/*)
src_server  = $(call src,server/* server/*/* server/*/*/*)
src_recovery = $(call src,tools/recovery/*)
src_check   = $(call src,tools/check)
src_sim     = $(filter-out tests/sim/main.c tests/sim/stand_ins.c,$(call src,tests/sim tests/sim/*))
layers      = base env wire client raft storage server recovery check sim
pb_wire     = kv
pb_server   = peer
pb_storage  = command

# What a layer links, itself first.
needs_base    = base
needs_env     = env base
needs_wire    = wire base
needs_client  = client wire env base
needs_raft    = raft
needs_storage = storage base
needs_server  = server client wire env storage raft base
needs_check   = check base
needs_tools   = recovery server client wire env storage raft check base
needs_sim     = sim recovery server client wire env storage raft check base

.DEFAULT_GOAL := all
.DELETE_ON_ERROR:
.SECONDARY:
.SUFFIXES:

$(gen) $(gen:.h=.c): | $(BUILD)/deps.ok
$(BUILD)/deps.ok: tools/deps
	@CC='$(CC)' PKG_CONFIG='$(PKG_CONFIG)' sh tools/deps check
	@mkdir -p $(@D) && touch $@

$(BUILD)/gen/%.pb-c.c $(BUILD)/gen/%.pb-c.h: client/wire/%.proto
	@mkdir -p $(@D)
	$(PROTOC) -Iclient/wire --c_out=$(BUILD)/gen $<
$(BUILD)/gen/%.pb-c.c $(BUILD)/gen/%.pb-c.h: server/%.proto
	@mkdir -p $(@D)
	$(PROTOC) -Iserver --c_out=$(BUILD)/gen $<
$(BUILD)/gen/%.pb-c.c $(BUILD)/gen/%.pb-c.h: storage/%.proto
	@mkdir -p $(@D)
	$(PROTOC) -Istorage --c_out=$(BUILD)/gen $<
$(BUILD)/obj/gen/%.pb-c.o: $(BUILD)/gen/%.pb-c.c $(BUILD)/flags/objects
	@mkdir -p $(@D)
	$(CC) $(CFLAGS) -w -c -o $@ $<
$(BUILD)/obj/%.o: %.c $(gen) $(BUILD)/flags/objects
	@mkdir -p $(@D)
	$(CC) $(CFLAGS) $(call track_headers,.o) -c -o $@ $<
$(BUILD)/obj/%.lto.o: %.c $(gen) $(BUILD)/flags/objects $(BUILD)/flags/lto-objects
	@mkdir -p $(@D)
	$(CC) $(CFLAGS) $(call track_headers,.lto.o) $(LTO) -c -o $@ $<

define layer_rule
$$(BUILD)/lib$(1).a: $$(call obj,$$(src_$(1))) $$(foreach p,$$(pb_$(1)),$$(BUILD)/obj/gen/$$(p).pb-c.o)
	@rm -f $$@
	ar rcs $$@ $$^
endef
$(foreach l,$(layers),$(eval $(call layer_rule,$(l))))
libs = $(foreach l,$(needs_$(1)),$(BUILD)/lib$(l).a)
link = $(CC) $(LDFLAGS) $(filter -L%,$(PKG_PATHS)) -o $@ $(filter %.o,$^) $(filter %.a,$^) $(LIBS)

# Programs
programs = $(addprefix $(BUILD)/,kvd kvctl kvbench kvlog kvsim)
$(BUILD)/kvd: $(BUILD)/flags/kvd
ifeq ($(LTO),)
$(BUILD)/kvd: $(call obj,server/main.c) $(call libs,server)
	$(link)
else
$(BUILD)/kvd: $(patsubst %.c,$(BUILD)/obj/%.lto.o,server/main.c $(foreach l,$(needs_server),$(src_$(l)))) \
              $(foreach l,$(needs_server),$(pb_$(l):%=$(BUILD)/obj/gen/%.pb-c.o))
	$(link) $(OPT) $(MEMSET) $(LTO) $(LTO_JOBS)
endif
$(BUILD)/kvctl: $(call obj,$(call src,tools/kvctl tools/kvctl/*)) $(call libs,tools)
	$(link) $(call pkg_libs,libedit expat) -lcsv -ldl
$(BUILD)/kvbench: $(call obj,$(call src,tools/kvbench)) $(call libs,client)
	$(link) $(call pkg_libs,libnghttp2)
$(BUILD)/kvlog: $(call obj,$(call src,tools/kvlog) tools/kvctl/output.c) $(call libs,tools)
	$(link)
$(BUILD)/kvsim: $(call obj,tests/sim/main.c tests/sim/stand_ins.c) $(call libs,sim)
	$(link)

-include $(shell find $(BUILD)/obj -name '*.d' 2>/dev/null)

# The targets people call; `make help` prints the ## comments.
T    =
MODE = quick
submake   = $(MAKE) --no-print-directory -s $(if $(filter -j%,$(MAKEFLAGS)),,-j$(JOBS))
# Linking with LTO takes minutes. So demos and tests keep a kvd that is up to date, and otherwise link one without LTO.
quick_make = $(submake) $$($(submake) -q $(BUILD)/kvd || echo LTO=)
runner    = BUILD=$(BUILD) JOBS=$(JOBS) bash tests/run.sh
run_tests = targets=$$($(runner) --mode $(1) --targets $(2)) && \
            $(if $(filter soak bench,$(1)),$(submake),$(quick_make)) $$targets && $(runner) --mode $(1) $(2)

all: $(programs) $(BUILD)/libkv.a $(BUILD)/libkv.so ## build everything into build/
help: ## this list
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 14

deps: ## install the missing Debian packages for build and run
	@sh tools/deps build
deps-test: ## and those for the tests
	@sh tools/deps test
deps-dev: ## and those for the static checks, the fuzzers and the bench
	@sh tools/deps dev

demo-built: deps
	@echo "building kvd and kvctl (the first time takes a minute or two)"
	+@$(quick_make) $(BUILD)/kvd $(BUILD)/kvctl

run: demo-built ## build, start three nodes, load the package catalogue, kill the leader, look
	@sh tools/demo

demo-cap: demo-built ## split five nodes 2/3 under traffic, and compare CP and AP keyspaces
	@BUILD=$(BUILD) tools/demo-cap/main.py

test: deps-test ## unit tests, fixed simulator seeds, end-to-end tests; T=name runs one, MODE=soak the long ones too
	@echo "building programs and tests"
	+@$(call run_tests,$(MODE),$(T))

format: ## format new C files and the lines that differ from BASE (HEAD)
	@sh tools/format $(BASE)

# Other projects' code inside the programs, whose notices are installed: static libraries, and llhttp's sources.
compiled_in = $(patsubst -l:%,%,$(filter -l:%.a,$(LIBS))) $(if $(filter -lllhttp,$(LIBS)),,$(LLHTTP_SOURCE)/llhttp.c)
package_env = BUILD='$(BUILD)' CC='$(CC)' SONAME=$(SONAME) LIBKV_LIBS='$(LIBKV_LIBS)' PREFIX='$(PREFIX)' \
              COMPILED_IN='$(compiled_in)'
# `sudo make install` lacks the variables of the build. Unless it is given some, it installs programs whose sources have
# not changed, whatever their flags were.
ifeq ($(MAKECMDGOALS),install)
ifeq ($(filter $(addsuffix =%,CC OPT CPPFLAGS CFLAGS LDFLAGS DEFINES SANITIZE LTO),$(MAKEOVERRIDES)),)
is_built := $(shell MAKEFLAGS= $(MAKE) -s -q BUILD=$(BUILD) compared_flags=kvd all && echo yes)
endif
endif
install: $(if $(is_built),,all) ## install the programs, libkv, the manual, a systemd unit and a configuration under PREFIX
	@$(package_env) sh tools/package/install
uninstall: ## remove them; configuration and data stay
	@$(package_env) sh tools/package/install --remove
deb: ## build a Debian package into build/, with a kvd that is optimized by a profile; PGO= omits that
	@$(package_env) BUILD='$(packaged)' DEB_DIR="$${DEB_DIR:-$(BUILD)}" sh tools/package/deb
image: deb ## build an OCI image of that package into build/, without a container engine
	@sh tools/deps image && $(package_env) PROGRAMS='$(packaged)' sh tools/package/image
clean: ## remove build/
	rm -rf $(BUILD)
.PHONY: all always help deps deps-test deps-dev demo-built run demo-cap test format install uninstall deb image clean

include server/protocol/http/targets.mk
include server/txn/script/targets.mk
include tools/package/libkv.mk
include tools/package/pgo.mk
include tests/unit/targets.mk
include tests/targets.mk
include jepsen/targets.mk
include tools/docs/targets.mk

# Each file in $(BUILD)/flags records how the files that depend on it were built. It is rewritten only when that
# changes, so objects with different flags are never mixed. This comes last because the included files add flags.
flags_objects     := $(compiler) $(CC) $(filter-out $(BUILD)/gen,$(CFLAGS)) $(PIC) $(COVERAGE) $(LDFLAGS) $(LIBS)
flags_lto-objects := $(LTO)
flags_kvd         := $(if $(LTO),LTO,no LTO)
flags_unit        := $(unit_cflags) $(unit_sim_cflags) $(unit_ldflags)
compared_flags    = objects lto-objects kvd unit
define flags_rule
ifneq ($$(strip $$(file <$$(BUILD)/flags/$(1))),$$(strip $$(flags_$(1))))
$$(BUILD)/flags/$(1): $$(if $$(filter $(1),$$(compared_flags)),always)
endif
$$(BUILD)/flags/$(1):
	@mkdir -p $$(@D) && printf '%s\n' '$$(subst ','\'',$$(flags_$(1)))' >$$@
endef
$(foreach name,objects lto-objects kvd unit,$(eval $(call flags_rule,$(name))))
