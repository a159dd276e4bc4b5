# libkv as it is installed. The client layers are linked into one object in which only kv_* stays global, so neither
# library can clash with a program's own names. kv__* is protobuf-c's generated code.
SONAME     = libkv.so.0
LIBKV_LIBS = -luv -lprotobuf-c -lsodium -lxxhash -lm -pthread
OBJCOPY   ?= $(shell $(CC) -print-prog-name=objcopy)

libkv_src = $(foreach l,$(needs_client),$(src_$(l)))
libkv_obj = $(libkv_src:%.c=$(BUILD)/obj/%.pic.o) $(pb_wire:%=$(BUILD)/obj/gen/%.pb-c.pic.o)

$(BUILD)/obj/gen/%.pic.o: $(BUILD)/gen/%.c
	@mkdir -p $(@D)
	$(CC) $(CFLAGS) -w -fPIC -c -o $@ $<
$(BUILD)/obj/%.pic.o: %.c $(gen)
	@mkdir -p $(@D)
	$(CC) $(CFLAGS) $(call track_headers,.pic.o) -fPIC -fno-semantic-interposition -c -o $@ $<
$(BUILD)/obj/libkv.o: $(libkv_obj)
	$(CC) -r -nostdlib -o $@ $^
	$(OBJCOPY) --wildcard --keep-global-symbol='kv_[!_]*' $@
$(BUILD)/libkv.a: $(BUILD)/obj/libkv.o
	$(AR) rcs $@ $<
$(BUILD)/libkv.so: $(BUILD)/obj/libkv.o
	$(CC) $(LDFLAGS) $(filter -L%,$(PKG_PATHS)) -shared -Wl,-soname,$(SONAME) -o $@ $< $(LIBKV_LIBS)
	ln -sf libkv.so $(BUILD)/$(SONAME)
