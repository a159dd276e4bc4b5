# Lua is linked statically, so that intern.c can stand in for one of its internal functions.
LIBS := $(patsubst -llua5.1%,-l:liblua5.1%.a,$(filter-out -llua5.1,$(LIBS))) -l:liblua5.1.a -lm -Wl,--wrap=luaS_newlstr
