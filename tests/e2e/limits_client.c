/* Makes one call of libkv for limits.py. Usage: limits_client ADDRESS KEY_FILE KEYSPACE command|txn [IDEMPOTENCY_KEY]
 * Standard input has commands as a Redis client sends them. The output is the name of the result on a line, and then
 * the reply in RESP3 or the text of the error. */
#include <stdio.h>
#include <stdlib.h>

#include "client/kv_txn.h"
#include "client/wire/resp.h"

static void require(bool holds, const char *what)
{
    if (holds) return;
    (void)fprintf(stderr, "%s\n", what);
    _Exit(1);
}

static void input_read(struct kv_buf *input)
{
    char block[1 << 16];
    for (size_t size; (size = fread(block, 1, sizeof block, stdin)) > 0;) kv_buf_append(input, block, size);
    require(!input->failed, "out of memory");
}

/* Returns the number of words. The caller frees them. */
static uint32_t words_next(struct kv_slice *rest, struct kv_slice **out)
{
    struct resp_value array, word;
    require(resp_next(rest, SIZE_MAX, &array) == KV_OK && array.number > 0, "no command");
    *out = calloc((size_t)array.number, sizeof **out);
    require(*out != NULL, "out of memory");
    for (int64_t i = 0; i < array.number; i++) {
        require(resp_next(rest, SIZE_MAX, &word) == KV_OK, "no word");
        (*out)[i] = word.text;
    }
    return (uint32_t)array.number;
}

int main(int argc, char **argv)
{
    char why[KV_TEXT_BYTES];
    struct kv *kv = NULL;
    struct kv_txn *txn = NULL;
    struct kv_result r = {0};
    struct kv_buf input = {0};
    require(argc >= 5, "too few arguments");
    struct kv_options options = {.addresses = argv[1], .key_file = argv[2], .keyspace = argv[3], .timeout_ms = 60000};
    require(kv_open(&options, &kv, why) == KV_OK, why);
    input_read(&input);
    if (strcmp(argv[4], "txn") == 0) require(kv_txn_begin(kv, &txn) == KV_OK, "out of memory");
    if (txn != NULL && argc > 5) (void)kv_txn_set_idempotency_key(txn, kv_str(argv[5]), kv_str(""));
    for (struct kv_slice rest = kv_buf_slice(&input), *words; rest.size > 0; free(words)) {
        uint32_t count = words_next(&rest, &words);
        if (txn != NULL) (void)kv_txn_command(txn, kv_op_find(words[0]), words + 1, count - 1); /* the commit tells */
        else (void)kv_command(kv, kv_op_find(words[0]), words + 1, count - 1, &r);
    }
    if (txn != NULL) (void)kv_txn_commit(txn, &r);
    struct kv_slice shown = r.err == KV_OK ? r.value : kv_str(r.text);
    (void)printf("%s\n", kv_err_name(r.err));
    if (shown.size > 0) (void)fwrite(shown.data, 1, shown.size, stdout);
    kv_close(kv);
    kv_buf_free(&input);
    return 0;
}
