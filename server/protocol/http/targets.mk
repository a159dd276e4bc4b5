# llhttp is linked as a library where there is one. Debian 12 ships only its sources, which are compiled here.
# From version 9 on it is always strict; version 8 needs LLHTTP_STRICT_MODE.
LLHTTP_SOURCE  ?= /usr/share/llhttp
LLHTTP_INCLUDE ?= /usr/share/include/llhttp
ifeq ($(shell $(PKG_CONFIG) --exists libllhttp 2>/dev/null && echo yes),yes)
INCLUDES += $(shell $(PKG_CONFIG) --cflags libllhttp)
LIBS     += $(shell $(PKG_CONFIG) --libs libllhttp)
else
$(BUILD)/libserver.a $(BUILD)/kvd: $(patsubst %,$(BUILD)/obj/llhttp/%.o,api http llhttp)
$(gen): | $(BUILD)/gen/llhttp.h
$(BUILD)/gen/llhttp.h: | $(BUILD)/deps.ok
	@mkdir -p $(@D)
	cp $(LLHTTP_INCLUDE)/llhttp.h $@
$(BUILD)/obj/llhttp/%.o: $(LLHTTP_SOURCE)/%.c server/protocol/http/targets.mk $(BUILD)/flags/objects \
                         | $(BUILD)/gen/llhttp.h
	@mkdir -p $(@D)
	$(CC) -g $(OPT) -w -DLLHTTP_STRICT_MODE=1 -I$(BUILD)/gen -c -o $@ $<
endif
LIBS += -lwslay

# assets.c embeds these with .incbin, which the compiler's dependency files do not list.
assets_obj = $(addprefix $(BUILD)/obj/server/protocol/http/assets,.o .lto.o)
$(assets_obj): server/protocol/http/openapi.json $(wildcard server/protocol/http/dashboard/*)
$(assets_obj): override LTO =
