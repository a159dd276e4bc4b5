# libkv as it is installed. The client layers are linked into one object in which only kv_* stays global, so neither
# library can clash with a program's own names. kv__* is protobuf-c's generated code.
SONAME     = libkv.so.0
LIBKV_LIBS = -luv -lprotobuf-c -lsodium -lxxhash -lm -pthread

# The programs link the same objects as the shared library.
PIC       = -fPIC -fno-semantic-interposition
libkv_obj = $(call obj,$(foreach l,$(needs_client),$(src_$(l)))) $(pb_wire:%=$(BUILD)/obj/gen/%.pb-c.o)
$(libkv_obj): CFLAGS += $(PIC)
$(BUILD)/obj/libkv.o: $(libkv_obj)
	$(CC) -r -nostdlib -o $@ $^
	$(OBJCOPY) --wildcard --keep-global-symbol='kv_[!_]*' $@
$(BUILD)/libkv.a: $(BUILD)/obj/libkv.o
	$(AR) rcs $@ $<
$(BUILD)/libkv.so: $(BUILD)/obj/libkv.o
	$(CC) $(LDFLAGS) $(filter -L%,$(PKG_PATHS)) -shared -Wl,-soname,$(SONAME) -o $@ $< $(LIBKV_LIBS)
	ln -sf libkv.so $(BUILD)/$(SONAME)
