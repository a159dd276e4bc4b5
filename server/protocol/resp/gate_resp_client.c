#include "client/base/text.h"
#include "server/protocol/gateway/host.h"
#include "server/protocol/resp/client_list.h"
#include "server/protocol/resp/gate_resp.h"
#include "server/protocol/resp/gate_resp_blocking.h"
#include "server/protocol/resp/gate_resp_listener.h"
#include <stdio.h>
#include <stdlib.h>

/* CLIENT: the subcommands about the connection itself. */

/* Printable and without spaces, so that CLIENT LIST stays one line of words; too long counts
 * as not allowed. */
bool resp_name_set(char name[RESP_NAME_BYTES], struct kv_slice text)
{
    if (text.size >= RESP_NAME_BYTES) return false;
    for (size_t i = 0; i < text.size; i++)
        if (text.data[i] < '!' || text.data[i] > '~') return false;
    if (text.size > 0) memcpy(name, text.data, text.size);
    name[text.size] = '\0';
    return true;
}

static void client_setinfo(struct resp_conn *c, const struct kv_slice *a, struct kv_buf *out)
{
    char *field = resp_word(a[0], "LIB-NAME")  ? c->lib_name
                  : resp_word(a[0], "LIB-VER") ? c->lib_version
                                               : NULL;
    if (field == NULL) {
        resp_put_error(out, "ERR Unrecognized option, use LIB-NAME or LIB-VER");
    } else if (!resp_name_set(field, a[1])) {
        resp_put_error(out, "ERR %s cannot contain spaces, newlines or special characters.",
                       field == c->lib_name ? "lib-name" : "lib-ver");
    } else {
        resp_put_status(out, "OK");
    }
}

static void client_reply(struct resp_conn *c, struct kv_slice word, struct kv_buf *out)
{
    if (resp_word(word, "ON"))
        c->mode = RESP_REPLY_ON;
    else if (resp_word(word, "OFF"))
        c->mode = RESP_REPLY_OFF;
    else if (resp_word(word, "SKIP"))
        c->mode = c->mode == RESP_REPLY_OFF ? RESP_REPLY_OFF : RESP_REPLY_SKIP;
    else {
        resp_put_error(out, "ERR syntax error");
        return;
    }
    resp_put_status(out, "OK"); /* heard only after ON */
}

static const char *const help[] = {"CACHING (YES|NO)",
                                   "    Track the keys of the next command in OPTIN mode, or not in OPTOUT mode.",
                                   "GETREDIR",
                                   "    Return the id of REDIRECT, 0 without one, or -1 if tracking is off.",
                                   "GETNAME",
                                   "    Return the name of the current connection.",
                                   "ID",
                                   "    Return the ID of the current connection.",
                                   "INFO",
                                   "    Return information about the current client connection.",
                                   "KILL <ip:port>",
                                   "    Kill connection made from <ip:port>.",
                                   "KILL <option> <value> [<option> <value> [...]]",
                                   "    Kill connections. Options are: ADDR, LADDR, TYPE, USER, SKIPME, ID.",
                                   "LIST [TYPE (NORMAL|MASTER|REPLICA|PUBSUB)] [ID <client-id> [<client-id> ...]]",
                                   "    Return information about client connections.",
                                   "NO-EVICT (ON|OFF)",
                                   "    Accepted: connections are never evicted for memory.",
                                   "NO-TOUCH (ON|OFF)",
                                   "    Accepted: no command records when a key was used.",
                                   "REPLY (ON|OFF|SKIP)",
                                   "    Control the replies sent to the current connection.",
                                   "SETINFO (LIB-NAME|LIB-VER) <value>",
                                   "    Tell which library is at the other end.",
                                   "SETNAME <name>",
                                   "    Assign the name <name> to the current connection.",
                                   "TRACKING (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> ...] [OPTIN] [OPTOUT] "
                                   "[NOLOOP]",
                                   "    Send invalidations to this RESP3 connection, or to another one.",
                                   "TRACKINGINFO",
                                   "    Return how this connection tracks keys.",
                                   "UNBLOCK <client-id> [TIMEOUT|ERROR]",
                                   "    End the blocking command of a connection to this node.",
                                   NULL};

enum sub {
    ID,
    SETNAME,
    GETNAME,
    SETINFO,
    INFO,
    LIST,
    KILL,
    REPLY,
    NO_EVICT,
    NO_TOUCH,
    UNBLOCK,
    TRACKING,
    TRACKINGINFO,
    CACHING,
    GETREDIR,
    HELP,
    SUBS
};

static const struct {
    const char *name;
    int arity_min, arity_max; /* behind the subcommand */
    bool reaches_others;
} subs[SUBS] = {[ID] = {"ID", 0, 0, false},
                [SETNAME] = {"SETNAME", 1, 1, false},
                [GETNAME] = {"GETNAME", 0, 0, false},
                [SETINFO] = {"SETINFO", 2, 2, false},
                [INFO] = {"INFO", 0, 0, false},
                [LIST] = {"LIST", 0, -1, true},
                [KILL] = {"KILL", 1, -1, true},
                [REPLY] = {"REPLY", 1, 1, false},
                [NO_EVICT] = {"NO-EVICT", 1, 1, false},
                [NO_TOUCH] = {"NO-TOUCH", 1, 1, false},
                [UNBLOCK] = {"UNBLOCK", 1, 2, true},
                [TRACKING] = {"TRACKING", 1, -1, false},
                [TRACKINGINFO] = {"TRACKINGINFO", 0, 0, false},
                [CACHING] = {"CACHING", 1, 1, false},
                [GETREDIR] = {"GETREDIR", 0, 0, false},
                [HELP] = {"HELP", 0, 0, false}};

static unsigned sub_find(struct kv_slice name) /* SUBS: there is none */
{
    unsigned sub = 0;
    while (sub < SUBS && !resp_word(name, subs[sub].name)) sub++;
    return sub;
}

bool resp_client_reaches_others(struct kv_slice subcommand)
{
    unsigned sub = sub_find(subcommand);
    return sub != SUBS && subs[sub].reaches_others;
}

enum resp_ran resp_run_client(struct gate *g, const struct kv_slice *a, uint32_t n,
                              struct kv_buf *out)
{
    struct resp_conn *c = resp_conn(g);
    unsigned sub = sub_find(a[0]);
    if (sub == SUBS) {
        resp_bad_subcommand(out, "CLIENT", a[0]);
        return RESP_RAN;
    }
    int arity = (int)n - 1;
    if (arity < subs[sub].arity_min || (subs[sub].arity_max >= 0 && arity > subs[sub].arity_max)) {
        resp_bad_arity(out, "CLIENT", subs[sub].name);
        return RESP_RAN;
    }
    a++;
    switch ((enum sub)sub) {
    case ID: resp_put_integer(out, (int64_t)g->id); break;
    case SETNAME:
        if (resp_name_set(c->name, a[0]))
            resp_put_status(out, "OK");
        else
            resp_put_error(
                out, "ERR Client names cannot contain spaces, newlines or special characters.");
        break;
    case GETNAME:
        if (c->name[0] == '\0')
            resp_put_null(out);
        else
            resp_put_bulk(out, kv_str(c->name));
        break;
    case SETINFO: client_setinfo(c, a, out); break;
    case INFO: {
        struct kv_buf text;
        kv_buf_init(&text, 0);
        resp_client_describe(g, &text);
        resp_put_verbatim(out, &text);
        kv_buf_free(&text);
        break;
    }
    case LIST:
    case KILL: return resp_clients_run(g, a - 1, n, out);
    case REPLY: client_reply(c, a[0], out); break;
    case NO_EVICT:
    case NO_TOUCH:
        if (resp_word(a[0], "ON") || resp_word(a[0], "OFF"))
            resp_put_status(out, "OK");
        else
            resp_put_error(out, "ERR syntax error");
        break;
    case UNBLOCK: return resp_blocking_unblock(g, a, n - 1, out);
    case TRACKING: return resp_tracking_run(g, a, n - 1, out);
    case TRACKINGINFO: resp_tracking_info(g, out); break;
    case CACHING: resp_tracking_caching(g, a[0], out); break;
    case GETREDIR: resp_put_integer(out, resp_tracking_redirect(c)); break;
    case HELP: resp_help(out, "CLIENT", help); break;
    case SUBS: break;
    }
    return RESP_RAN;
}
