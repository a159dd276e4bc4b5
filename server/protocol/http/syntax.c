#include "server/protocol/http/syntax.h"

#include <arpa/inet.h>
#include <ctype.h>

#include "server/protocol/http/exchange.h"

/* llhttp has checked the digits, but takes RTSP and ICE too. */
static bool ends_with_http_version(uint64_t recent)
{
    static const char name[] = "HTTP/";
    for (int i = 0; name[i] != '\0'; i++)
        if ((uint8_t)(recent >> (56 - 8 * i)) != (uint8_t)name[i]) return false;
    return true;
}

const char *http_lines_check(struct http_lines *l, struct kv_slice bytes)
{
    for (size_t i = 0; i < bytes.size; i++) {
        uint8_t byte = bytes.data[i], last = (uint8_t)l->recent;
        if ((last == '\r') != (byte == '\n')) return "a line must end with CR LF, and hold neither";       /* 2.2 */
        if (last == '\n' && (byte == ' ' || byte == '\t')) return "a line must not begin with whitespace"; /* 5.2 */
        if (byte == '\r' && !l->is_past_request_line) {
            if (!ends_with_http_version(l->recent)) return "the request line must end with HTTP/1.1 or HTTP/1.0";
            l->is_past_request_line = true;
        }
        l->recent = l->recent << 8 | byte;
    }
    return NULL;
}

static bool is_ipv6(struct kv_slice host)
{
    char text[INET6_ADDRSTRLEN] = "";
    struct in6_addr address;
    if (host.size >= sizeof text) return false;
    memcpy(text, host.data, host.size);
    return inet_pton(AF_INET6, text, &address) == 1;
}

/* RFC 3986, 3.2.2. Returns the size of the host that `text` begins with. */
static size_t host_size(struct kv_slice text)
{
    static const char marks[] = "-._~!$&'()*+,;=";
    const uint8_t *s = text.data;
    size_t at = 0;
    if (text.size > 0 && s[0] == '[') {
        const uint8_t *end = memchr(s, ']', text.size);
        return end != NULL && is_ipv6(kv_slice(s + 1, (size_t)(end - s) - 1)) ? (size_t)(end - s) + 1 : 0;
    }
    for (; at < text.size; at++) {
        bool is_escape = s[at] == '%' && text.size - at > 2 && isxdigit(s[at + 1]) && isxdigit(s[at + 2]);
        if (!is_escape && !isalnum(s[at]) && memchr(marks, s[at], sizeof marks - 1) == NULL) break;
    }
    return at;
}

bool http_authority_is_valid(struct kv_slice text)
{
    size_t at = host_size(text);
    if (at == text.size) return true;
    if (at == 0 || text.data[at++] != ':') return false;
    while (at < text.size && isdigit(text.data[at])) at++;
    return at == text.size;
}

const char *http_target_parse(struct kv_slice text, struct http_target *out)
{
    *out = (struct http_target){.query = text};
    out->path = http_split(&out->query, '?');
    if (out->path.size == 0) return "the URL has no path";
    if (memchr(text.data, '#', text.size) != NULL) return "the URL has a fragment; write # as %23";
    if (out->path.data[0] == '/' || kv_slice_eq(text, kv_str("*"))) return NULL;

    struct kv_slice rest = out->path; /* the absolute form, 3.2.2 */
    out->scheme = http_split(&rest, ':');
    bool is_http = http_equals_nocase(out->scheme, "http") || http_equals_nocase(out->scheme, "https");
    if (!is_http || rest.size < 2 || memcmp(rest.data, "//", 2) != 0) return "the URL must begin with / or http://";
    rest = kv_slice(rest.data + 2, rest.size - 2);
    const uint8_t *slash = memchr(rest.data, '/', rest.size);
    out->authority = kv_slice(rest.data, slash == NULL ? rest.size : (size_t)(slash - rest.data));
    out->path = slash == NULL ? kv_str("/") : kv_slice(slash, rest.size - out->authority.size);
    return out->authority.size > 0 && http_authority_is_valid(out->authority) ? NULL : "the URL has no valid host";
}
