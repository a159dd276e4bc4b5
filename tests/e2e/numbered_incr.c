/* Increments a key under a client id and sequence number that are the same in every run, and prints the reply.
 * usage: numbered_incr ADDRESS KEY_FILE KEY [KEYSPACE]. The key FLUSHDB sends that command instead. */
#include <stdio.h>
#include <string.h>

#include "client/kv.h"
#include "client/kv_client.h"

static void done(struct kv_call *call)
{
    const struct kv_result *r = &call->result;
    if (r->err == KV_OK) printf("%lld\n", (long long)r->number);
    else fprintf(stderr, "%s\n", r->text);
    *(int *)call->context = r->err != KV_OK;
}

int main(int argc, char **argv)
{
    static const uint8_t client[KV_CLIENT_BYTES] = {1};
    char why[KV_TEXT_BYTES] = "usage: numbered_incr ADDRESS KEY_FILE KEY [KEYSPACE]";
    struct kv *kv;
    if (argc < 4 || kv_open(&(struct kv_options){.addresses = argv[1], .key_file = argv[2], .keyspace = argv[4]}, &kv,
                            why) != KV_OK) {
        fprintf(stderr, "%s\n", why);
        return 2;
    }
    int code = -1;
    struct kv_slice args[] = {kv_str(argv[3]), kv_str("1")};
    struct kv_call call = {.op = KV_OP_KVINCR, .args = args, .arg_count = 2, .done = done, .context = &code};
    call.idempotency_client = client;
    call.idempotency_sequence = 1;
    if (strcmp(argv[3], "FLUSHDB") == 0) {
        call.op = KV_OP_FLUSHDB;
        call.arg_count = 0;
    }
    kv_client_call(kv_client_of(kv), &call);
    while (code < 0) kv_turn(kv);
    kv_close(kv);
    return code;
}
