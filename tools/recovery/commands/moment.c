#include <ctype.h>
#include <inttypes.h>
#include <time.h>

#include "client/base/text.h"
#include "tools/recovery/commands/archive.h"

struct moment_text moment_text(uint64_t time_ms)
{
    struct moment_text out;
    struct tm utc;
    size_t size = strftime(out.text, sizeof out.text, "%FT%T", gmtime_r(&(time_t){(time_t)(time_ms / 1000)}, &utc));
    (void)snprintf(out.text + size, sizeof out.text - size, ".%03uZ", (unsigned)(time_ms % 1000));
    return out;
}

struct moment_text duration_text(uint64_t ms)
{
    static const struct {
        uint64_t ms;
        const char *name;
    } units[] = {{86400000, "d"}, {3600000, "h"}, {60000, "m"}, {1000, "s"}, {1, "ms"}};
    struct moment_text out;
    size_t i = 0;
    while (ms % units[i].ms != 0) i++;
    (void)snprintf(out.text, sizeof out.text, "%" PRIu64 "%s", ms / units[i].ms, units[i].name);
    return out;
}

uint64_t moment_now_ms(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

static bool ago_parse(const char *text, uint64_t now_ms, uint64_t *out_ms)
{
    char duration[32];
    uint64_t ns;
    size_t size = strcspn(text, " ");
    if (size >= sizeof duration || strcmp(text + size, " ago") != 0) return false;
    (void)snprintf(duration, sizeof duration, "%.*s", (int)size, text);
    if (!kv_parse_duration(duration, &ns) || ns / 1000000 > now_ms) return false;
    *out_ms = now_ms - ns / 1000000;
    return true;
}

/* The zone is required, since a guess could restore the wrong hour. */
bool moment_parse(const char *text, uint64_t now_ms, uint64_t *out_ms)
{
    if (ago_parse(text, now_ms, out_ms)) return true;
    struct tm parts = {0}, zone = {0};
    const char *at = strptime(text, "%Y-%m-%d", &parts);
    if (at == NULL || *at == '\0' || strchr("Tt ", *at) == NULL) return false;
    at = strptime(at + 1, "%H:%M:%S", &parts);
    if (at == NULL) return false;
    uint64_t ms = 0;
    if ((*at == '.' || *at == ',') && isdigit((unsigned char)at[1]))
        for (uint64_t worth = 100; isdigit((unsigned char)*++at); worth /= 10) ms += worth * (uint64_t)(*at - '0');
    at = *at == 'z' ? at + 1 : strptime(at, "%z", &zone);
    int day = parts.tm_mday;
    time_t seconds = timegm(&parts) - zone.tm_gmtoff;
    if (at == NULL || *at != '\0' || seconds < 0 || parts.tm_mday != day) return false;
    *out_ms = (uint64_t)seconds * 1000 + ms;
    return true;
}

bool moment_range_next(const struct archive_state *s, uint32_t *at, uint64_t *from_ms, uint64_t *to_ms)
{
    while (*at < s->base_count && !archive_base_is_ready(&s->bases[*at])) ++*at;
    if (*at == s->base_count) return false;
    const struct archive_base *first = &s->bases[*at];
    *from_ms = first->from_ms;
    *to_ms = first->to_ms;
    for (; *at < s->base_count && s->bases[*at].generation == first->generation; ++*at) {
        const struct archive_base *b = &s->bases[*at];
        if (!archive_base_is_ready(b)) continue;
        if (b->from_ms > *to_ms + 1) break; /* damage has cut the earlier bases short */
        archive_clock_raise(to_ms, b->to_ms);
    }
    return true;
}
