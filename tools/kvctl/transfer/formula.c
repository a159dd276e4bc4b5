#include "tools/kvctl/transfer/formula.h"

#include "tools/kvctl/transfer/lines.h"

static struct kv_slice without_first(struct kv_slice cell)
{
    assert(cell.size > 0);
    return kv_slice(cell.data + 1, cell.size - 1);
}

bool formula_is(struct kv_slice cell)
{
    static const char *const signs[] = {"=", "+", "-", "@", "\uFF1D", "\uFF0B", "\uFF0D", "\uFF20"};
    while (cell.size > 0 && cell.data[0] <= ' ') cell = without_first(cell);
    for (size_t i = 0; i < sizeof signs / sizeof signs[0]; i++)
        if (lines_starts_with(cell, signs[i])) return true;
    return false;
}

bool formula_needs_escape(struct kv_slice cell)
{
    while (lines_starts_with(cell, "'")) cell = without_first(cell);
    return formula_is(cell) || lines_starts_with(cell, "\t") || lines_starts_with(cell, "\r");
}

struct kv_slice formula_unescape(struct kv_slice cell)
{
    return lines_starts_with(cell, "'") && formula_needs_escape(cell) ? without_first(cell) : cell;
}
